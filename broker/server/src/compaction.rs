//! Compacts the shards that this broker leads, one at a time. `felix_core::Round` decides what a snapshot has.

mod backlog;
mod round;

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use felix_wire::Incarnation;
use tokio::time::sleep;

use crate::{
    shards::{memory_account::MemoryAccount, shard::ShardHandle, streams::Stream},
    subscriptions::context::SubscriptionContext,
};
use backlog::BacklogMeter;
use round::RoundError;

/// The pause after no shard has needed a round.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The pause of a shard after a round has failed. It doubles with each further failure, because each may leave parts in the log.
const FIRST_BACKOFF: Duration = Duration::from_secs(2);
const MAX_BACKOFF: Duration = Duration::from_secs(600);

/// What is remembered of a shard during one term.
struct Watched {
    shard: Arc<ShardHandle>,
    backlog: BacklogMeter,
    backoff: Duration,
    retry_at: Instant,
}

/// Never completes.
pub(crate) async fn run(context: &SubscriptionContext, memory: &MemoryAccount) {
    let mut watched = HashMap::new();
    loop {
        if !visit_shards(context, memory, &mut watched).await {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Runs at most one round for each shard, and returns whether there was any.
async fn visit_shards(
    context: &SubscriptionContext,
    memory: &MemoryAccount,
    watched: &mut HashMap<(Incarnation, usize), Watched>,
) -> bool {
    let (mut former, mut has_compacted) = (std::mem::take(watched), false);
    for stream in context.catalogue.streams().durable() {
        if stream.spec().compaction.is_none() {
            continue;
        }
        for (number, shard) in stream.shards() {
            let key = (stream.incarnation(), number);
            let same = former.remove(&key).filter(|known| !known.shard.has_ended());
            let mut one = same.unwrap_or_else(|| Watched::new(shard));
            has_compacted |= one.visit(context, memory, (&stream, number)).await;
            watched.insert(key, one);
        }
    }
    let metrics = &context.metrics.log.compaction;
    let sizes = || watched.values().map(|one| one.backlog.sizes());
    metrics
        .backlog_bytes
        .set(sizes().map(|(backlog, _)| backlog).sum::<u64>() as i64);
    metrics
        .snapshot_bytes
        .set(sizes().map(|(_, snapshot)| snapshot).sum::<u64>() as i64);
    has_compacted
}

impl Watched {
    fn new(shard: Arc<ShardHandle>) -> Self {
        Self {
            shard,
            backlog: BacklogMeter::default(),
            backoff: FIRST_BACKOFF,
            retry_at: Instant::now(),
        }
    }

    /// Returns whether the shard has got a new snapshot.
    async fn visit(
        &mut self,
        context: &SubscriptionContext,
        memory: &MemoryAccount,
        (stream, number): (&Stream, usize),
    ) -> bool {
        if !self.backlog.needs_round(context, &self.shard).await || Instant::now() < self.retry_at {
            return false;
        }
        let metrics = &context.metrics.log.compaction;
        let compaction = stream.spec().compaction.unwrap_or_default();
        let deletion_retention = compaction.deletion_retention.map(Duration::from_secs);
        match round::run(context, memory, &self.shard, deletion_retention).await {
            Ok(()) => {
                metrics.rounds.inc();
                self.backoff = FIRST_BACKOFF;
                return true;
            }
            // The next leader begins again.
            Err(_) if self.shard.has_ended() => {}
            Err(RoundError::Stopping) => {}
            Err(error) => {
                metrics.failures.inc();
                tracing::warn!(
                    stream = %stream.name(), shard = number, %error,
                    "a shard cannot be compacted; it loses no key, but its log keeps growing"
                );
            }
        }
        self.retry_at = Instant::now() + self.backoff;
        self.backoff = MAX_BACKOFF.min(2 * self.backoff);
        false
    }
}
