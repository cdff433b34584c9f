//! Compacts the shards that this broker leads, one at a time, and gives their publishers credit as it gets on. `felix_core::Round`
//! decides what a snapshot has.

mod backlog;
mod round;

use std::{
    collections::HashMap,
    mem,
    sync::Arc,
    time::{Duration, Instant},
};

use felix_core::Backlog;
use felix_wire::Incarnation;
use tokio::{sync::Notify, time::timeout};

use crate::{
    shards::{
        memory_account::MemoryAccount,
        shard::{CreditSignals, ShardHandle},
        streams::Stream,
    },
    subscriptions::context::SubscriptionContext,
};
use backlog::BacklogMeter;
use round::{RoundError, RunningRound};

/// The longest time between two measurements of all backlogs.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The pause of a shard after a round has failed. It doubles with each further failure, because each may leave parts in the log.
const FIRST_BACKOFF: Duration = Duration::from_secs(2);
const MAX_BACKOFF: Duration = Duration::from_secs(600);

/// A shard by its stream's incarnation and its number.
type CompactedShardId = (Incarnation, usize);

/// What is remembered of a shard during one term.
struct CompactedShard {
    stream: Arc<Stream>,
    shard: Arc<ShardHandle>,
    meter: BacklogMeter,
    /// `None` while the log cannot be read.
    backlog: Option<Backlog>,
    backoff: Duration,
    retry_at: Instant,
}

struct Compactor<'a> {
    context: &'a SubscriptionContext,
    memory: &'a MemoryAccount,
    signals: Arc<CreditSignals>,
    shards: HashMap<CompactedShardId, CompactedShard>,
    measured_at: Instant,
}

/// Never completes.
pub(crate) async fn run(context: &SubscriptionContext, memory: &MemoryAccount) {
    let signals = CreditSignals {
        low: Notify::new(),
        used_up: context.metrics.log.compaction.throttled.clone(),
    };
    let mut compactor = Compactor {
        context,
        memory,
        signals: Arc::new(signals),
        shards: HashMap::new(),
        measured_at: Instant::now(),
    };
    loop {
        compactor.measure_all(None).await;
        let due = compactor.shards.iter().filter(|(_, one)| one.needs_round());
        let due = Vec::from_iter(due.map(|(id, _)| *id));
        if due.is_empty() {
            timeout(POLL_INTERVAL, compactor.signals.low.notified())
                .await
                .ok();
        }
        for id in due {
            compactor.compact(id).await;
        }
    }
}

impl Compactor<'_> {
    /// Finds the compacted shards that this broker leads, and measures them. The parts of the `running` round are in its shard's
    /// backlog, so that shard keeps its credit.
    async fn measure_all(&mut self, running: Option<CompactedShardId>) {
        let (context, mut former) = (self.context, mem::take(&mut self.shards));
        let streams = context.catalogue.streams().durable();
        for stream in streams.into_iter().filter(|stream| stream.is_compacted()) {
            for (number, shard) in stream.shards() {
                let id = (stream.incarnation(), number);
                let same = former.remove(&id).filter(|known| !known.shard.has_ended());
                let mut one = same.unwrap_or_else(|| CompactedShard::new(Arc::clone(&stream), shard));
                one.backlog = one.meter.measure(context, &one.shard).await;
                if running != Some(id) {
                    one.set_credit(&self.signals);
                }
                self.shards.insert(id, one);
            }
        }
        let sum = |bytes: fn(Backlog) -> u64| {
            let backlogs = self.shards.values().filter_map(|one| one.backlog);
            backlogs.map(bytes).sum::<u64>() as i64
        };
        let metrics = &context.metrics.log.compaction;
        metrics.backlog_bytes.set(sum(|backlog| backlog.bytes));
        metrics.snapshot_bytes.set(sum(|backlog| backlog.snapshot_bytes));
        self.measured_at = Instant::now();
    }

    /// Runs one round for a shard.
    async fn compact(&mut self, id: CompactedShardId) {
        let Some(one) = self.shards.get(&id).filter(|one| one.needs_round()) else {
            return;
        };
        let (stream, shard) = (Arc::clone(&one.stream), Arc::clone(&one.shard));
        let outcome = self.run_round(id, &stream, &shard).await;
        let metrics = &self.context.metrics.log.compaction;
        match &outcome {
            Ok(()) => {
                metrics.rounds.inc();
            }
            // The next leader begins again.
            Err(_) if shard.has_ended() => return,
            Err(RoundError::Stopping) => {}
            Err(error) => {
                metrics.failures.inc();
                tracing::warn!(
                    stream = %stream.name(), shard = id.1, %error,
                    "a shard cannot be compacted; it loses no key, but its log keeps growing"
                );
            }
        }
        if let Some(one) = self.shards.get_mut(&id) {
            one.back_off_if(outcome.is_err());
            one.backlog = one.meter.measure(self.context, &one.shard).await;
            one.set_credit(&self.signals);
        }
    }

    async fn run_round(
        &mut self,
        id: CompactedShardId,
        stream: &Stream,
        shard: &ShardHandle,
    ) -> Result<(), RoundError> {
        let compaction = stream.spec().compaction.unwrap_or_default();
        let deletion_retention = compaction.deletion_retention.map(Duration::from_secs);
        let mut round = RunningRound::begin(self.context, self.memory, shard, deletion_retention).await?;
        while let Some(progress) = round.step().await? {
            self.grant_credit(progress);
            if self.measured_at.elapsed() >= POLL_INTERVAL {
                self.measure_all(Some(id)).await;
            }
        }
        Ok(())
    }

    /// Shards that wait for their turn get credit too, so their publishers are slowed down and never stopped.
    fn grant_credit(&self, progress: u64) {
        let low = Vec::from_iter(self.shards.values().filter(|one| one.shard.has_low_credit()));
        low.iter()
            .for_each(|one| one.shard.grant_credit(progress, low.len()));
    }
}

impl Drop for Compactor<'_> {
    fn drop(&mut self) {
        self.shards
            .values()
            .for_each(|one| one.shard.follow_backlog(None, &self.signals));
    }
}

impl CompactedShard {
    fn new(stream: Arc<Stream>, shard: Arc<ShardHandle>) -> Self {
        Self {
            stream,
            shard,
            meter: BacklogMeter::default(),
            backlog: None,
            backoff: FIRST_BACKOFF,
            retry_at: Instant::now(),
        }
    }

    /// The backlog, unless the shard cannot be compacted now.
    fn backlog_to_compact(&self) -> Option<&Backlog> {
        self.backlog.as_ref().filter(|_| Instant::now() >= self.retry_at)
    }

    fn needs_round(&self) -> bool {
        self.backlog_to_compact()
            .is_some_and(|backlog| backlog.needs_round() || self.shard.has_damaged_snapshot())
    }

    /// Publishers do not wait for rounds that fail, because the remedy may be to delete keys.
    fn set_credit(&self, signals: &Arc<CreditSignals>) {
        self.shard.follow_backlog(self.backlog_to_compact(), signals);
    }

    fn back_off_if(&mut self, has_failed: bool) {
        if has_failed {
            self.retry_at = Instant::now() + self.backoff;
            self.backoff = MAX_BACKOFF.min(2 * self.backoff);
        } else {
            self.backoff = FIRST_BACKOFF;
        }
    }
}
