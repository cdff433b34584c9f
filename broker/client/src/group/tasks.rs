//! Starts the tasks of a member, runs its timer, and ends them all when it has left its group or failed.

use std::sync::Arc;
use std::time::Instant;

use felix_wire::{Generation, ShardId};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use super::session::{JoinParams, Session};
use super::shared::Shared;
use crate::error::{ConnectError, SubscribeError};
use crate::layout::Layout;
use crate::route::Route;

/// Starts the member's tasks, and waits until every shard has answered its first request to join.
pub(super) async fn start(
    shared: Arc<Shared>,
    params: JoinParams,
    routes: Vec<Route>,
) -> Result<(), SubscribeError> {
    let mut supervisor = Supervisor {
        shared: shared.clone(),
        layout: params.layout.subscribe(),
        params: Arc::new(params),
        generation: watch::Sender::new(Generation::NEW),
        sessions: JoinSet::new(),
        shards: 0,
    };
    let mut answers = Vec::new();
    for route in routes {
        let (answered, answer) = oneshot::channel();
        supervisor.start_session(route, Some(answered));
        answers.push(answer);
    }
    tokio::spawn(supervisor.run());
    for answer in answers {
        if answer.await.is_err() {
            shared.ended().await?;
            return Err(ConnectError::Closed.into());
        }
    }
    Ok(())
}

/// Ends the member when it is dropped, also with its runtime. Otherwise the program's calls would wait for ever.
struct Supervisor {
    shared: Arc<Shared>,
    params: Arc<JoinParams>,
    layout: watch::Receiver<Arc<Layout>>,
    generation: watch::Sender<Generation>,
    sessions: JoinSet<Result<(), SubscribeError>>,
    /// The number of shards whose sessions were started.
    shards: u32,
}

impl Supervisor {
    /// Starts the session of the next shard.
    fn start_session(&mut self, route: Route, answered: Option<oneshot::Sender<()>>) {
        let shard = ShardId(self.shards);
        self.shards += 1;
        let session = Session::new(
            self.params.clone(),
            self.shared.clone(),
            shard,
            route,
            self.generation.clone(),
        );
        self.sessions.spawn(session.run(answered));
    }

    fn join_added_shards(&mut self) {
        let layout = self.layout.borrow_and_update().clone();
        let routes = Route::to_shards(&self.params.links, &layout.metadata);
        for route in routes.into_iter().skip(self.shards as usize) {
            self.start_session(route, None);
        }
    }

    async fn run(mut self) {
        let mut ticks = interval(self.params.settings.tick_interval());
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let outcome = loop {
            tokio::select! {
                _ = ticks.tick() => {
                    let now = Instant::now();
                    if let Some(outcome) = self.shared.update(|state| state.tick(now)) {
                        break outcome;
                    }
                }
                Ok(()) = self.layout.changed() => self.join_added_shards(),
                ended = self.sessions.join_next() => match ended {
                    None => break Ok(()),
                    Some(Ok(Ok(()))) => {}
                    Some(Ok(Err(error))) => break Err(error),
                    Some(Err(_)) => break Err(ConnectError::Closed.into()),
                }
            }
        };
        self.shared.end(outcome);
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.shared.end(Err(ConnectError::Closed.into()));
    }
}
