//! Starts the tasks of a member, runs its timer, and ends them all when it has left its group or failed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use felix_wire::{Generation, ShardId};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use super::job::{Job, TIMED_OUT};
use super::session::{JoinParams, Session};
use super::shared::Shared;
use crate::error::{ConnectError, SubscribeError};
use crate::route::Route;

/// Starts the member's tasks, and waits until every shard has answered its first request to join.
pub(super) async fn start(
    shared: Arc<Shared>,
    params: JoinParams,
    routes: Vec<Route>,
) -> Result<(), SubscribeError> {
    let params = Arc::new(params);
    let generation = watch::Sender::new(Generation::NEW);
    let mut sessions = JoinSet::new();
    let mut answers = Vec::new();
    for (shard, route) in (0..).map(ShardId).zip(routes) {
        let (answered, answer) = oneshot::channel();
        let session = Session::new(params.clone(), shared.clone(), shard, route, generation.clone());
        sessions.spawn(session.run(answered));
        answers.push(answer);
    }
    let supervisor = Supervisor(shared.clone());
    tokio::spawn(supervisor.run(sessions, params.settings.tick_interval()));
    for answer in answers {
        if answer.await.is_err() {
            shared.ended().await?;
            return Err(ConnectError::Closed.into());
        }
    }
    Ok(())
}

/// Ends the member when it is dropped, also with its runtime. Otherwise the program's calls would wait for ever.
struct Supervisor(Arc<Shared>);

impl Supervisor {
    async fn run(self, mut sessions: JoinSet<Result<(), SubscribeError>>, tick: Duration) {
        let mut ticks = interval(tick);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let outcome = loop {
            tokio::select! {
                _ = ticks.tick() => {
                    let now = Instant::now();
                    for started in self.0.update(|state| state.time_out_last_attempts(now)) {
                        let attempts = started.attempt;
                        Job::new(self.0.clone(), started).become_dead_letter(attempts, TIMED_OUT);
                    }
                    if let Some(outcome) = self.0.update(|state| state.tick(now)) {
                        break outcome;
                    }
                }
                ended = sessions.join_next() => match ended {
                    None => break Ok(()),
                    Some(Ok(Ok(()))) => {}
                    Some(Ok(Err(error))) => break Err(error),
                    Some(Err(_)) => break Err(ConnectError::Closed.into()),
                }
            }
        };
        self.0.end(outcome);
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.0.end(Err(ConnectError::Closed.into()));
    }
}
