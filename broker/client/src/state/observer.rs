//! The task that keeps the state of an idle client true. It runs once the program has asked for the state.
//!
//! A client reconnects only when it needs a connection, and a subscription reopens its shards only while it is read. A service
//! whose failed health check keeps all work away would then never recover. So this task reconnects, and probes those shards.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use felix_wire::{Frame, MAX_FRAME_BYTES, Owner, ShardId, Start, StreamName, Subscribe};
use futures::{FutureExt, StreamExt};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::frames::FrameReader;
use crate::link::{Link, Links};
use crate::lock::lock;
use crate::reopen::OpenFailure;
use crate::route::Route;

/// The interval between two checks while nothing is lost. It leaves time for a probe within a shard's grace period.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The pause after a check that has sent something to the brokers.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Timeout for a probe. It covers a failed attempt at the leader, and one through another broker.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// Maximum number of shards that are probed at a time.
const MAX_PARALLEL_PROBES: usize = 32;

/// Owns the task.
pub(crate) struct Observer {
    /// The runtime in which the client has connected, for a program that asks from a thread without one.
    runtime: Option<Handle>,
    task: Mutex<Option<AbortOnDropHandle<()>>>,
    started: CancellationToken,
}

impl Observer {
    pub(crate) fn new() -> Self {
        Self {
            runtime: Handle::try_current().ok(),
            task: Mutex::default(),
            started: CancellationToken::new(),
        }
    }

    /// Starts the task, unless it runs.
    pub(super) fn start(links: &Arc<Links>) {
        let observer = links.observer();
        let mut task = lock(&observer.task);
        // A task that has ended before its client was dropped with its runtime.
        if links.is_closed() || task.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }
        links.ping_when_idle();
        observer.started.cancel();
        if let Some(runtime) = Handle::try_current().ok().or_else(|| observer.runtime.clone()) {
            *task = Some(AbortOnDropHandle::new(runtime.spawn(run(Arc::downgrade(links)))));
        }
    }

    /// Waits until an idle publisher that was refused should try again. That is never, unless the program asks for the state.
    pub(crate) async fn until_retry(&self) {
        self.started.cancelled().await;
        sleep(RETRY_INTERVAL).await;
    }
}

async fn run(client: Weak<Links>) {
    while let Some(links) = client.upgrade().filter(|links| !links.is_closed()) {
        let pause = check(&links).await;
        drop(links);
        sleep(pause).await;
    }
}

/// Reconnects, or probes the lost shards of subscriptions. Returns the pause before the next check.
async fn check(links: &Arc<Links>) -> Duration {
    // This starts the connecting task if there is no connection.
    if !matches!(links.get().now_or_never(), Some(Ok(_))) {
        return RETRY_INTERVAL;
    }
    let now = Instant::now();
    let mut lost = HashMap::<_, Vec<_>>::new();
    for tracked in links.shards().all() {
        if tracked.needs_probe(now) {
            let key = (tracked.stream.clone(), tracked.shard);
            lost.entry(key).or_default().push(Arc::downgrade(&tracked));
        }
    }
    if lost.is_empty() {
        return CHECK_INTERVAL;
    }
    futures::stream::iter(lost)
        .for_each_concurrent(MAX_PARALLEL_PROBES, |((stream, shard), users)| async move {
            let has_passed = probe(links, &stream, shard).await;
            for tracked in users.iter().filter_map(Weak::upgrade) {
                tracked.record_probe(has_passed);
            }
        })
        .await;
    RETRY_INTERVAL
}

/// Opens a subscription at the end of a shard, and closes it at once. Returns whether a broker has accepted it.
async fn probe(links: &Arc<Links>, stream: &StreamName, shard: ShardId) -> bool {
    let request = Frame::Subscribe(Subscribe {
        // 0 would mean no limit.
        credit: 1,
        ..Subscribe::new(stream.clone(), shard, Start::Latest)
    });
    let route = Route::to_shard(links, stream, shard);
    let opening = route.open(|link| probe_at(link, &request));
    matches!(timeout(PROBE_TIMEOUT, opening).await, Ok(Ok(_)))
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "every other frame is equally unexpected"
)]
async fn probe_at(link: Arc<Link>, request: &Frame) -> Result<((), Option<Owner>), OpenFailure> {
    let (_send, recv) = link.open(request).await?;
    match FrameReader::new(recv, MAX_FRAME_BYTES).next().await? {
        Frame::Subscribed(subscribed) => Ok(((), subscribed.owner)),
        Frame::Error(error) => Err(OpenFailure::Broker {
            code: error.code,
            message: error.message,
        }),
        _ => Err(OpenFailure::Transient),
    }
}
