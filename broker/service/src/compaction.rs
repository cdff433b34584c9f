//! Compacts the shards that this broker leads, one at a time, and gives their publishers credit as the round makes progress.
//! `felix_core::Round` decides what a snapshot has.

mod backlog;
mod round;
mod schedule;

use std::{
    collections::HashMap,
    mem,
    sync::Arc,
    time::{Duration, Instant},
};

use felix_core::{Backlog, LogStartOffsets, Shard, UnfinishedSnapshot};
use felix_log::ShardState;
use felix_wire::{Incarnation, Nanos, Offset};
use tokio::time::timeout;

use crate::{
    context::BrokerContext,
    shards::{
        shard::{CreditSignals, ShardHandle},
        streams::Stream,
    },
};
use backlog::BacklogMeter;
use round::{RoundError, RoundRequest, RunningRound};
use schedule::{Observed, Schedule};

/// The longest time between two measurements of all backlogs.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// From this part of its `maxBytes` on, a shard is compacted as early as on a full volume.
const EARLY_ROUND_RATIO: f64 = 0.75;

/// A shard by its stream's incarnation and its number.
type CompactedShardId = (Incarnation, usize);

/// What is remembered of a shard during one term.
struct CompactedShard {
    stream: Arc<Stream>,
    shard: Arc<ShardHandle>,
    meter: BacklogMeter,
    /// `None` while the log cannot be read.
    backlog: Option<Backlog>,
    log_start_offsets: LogStartOffsets,
    schedule: Schedule,
    unfinished: Option<UnfinishedSnapshot>,
}

struct Compactor<'a> {
    context: &'a BrokerContext,
    signals: Arc<CreditSignals>,
    shards: HashMap<CompactedShardId, CompactedShard>,
    measured_at: Instant,
    /// The free bytes of the volume at that time, and whether records have hardly any left.
    free_bytes: u64,
    is_nearly_full: bool,
}

/// Never completes.
pub(crate) async fn run(context: &BrokerContext) {
    let mut compactor = Compactor {
        context,
        signals: Arc::clone(context.catalogue.streams().storage().credit_signals()),
        shards: HashMap::new(),
        measured_at: Instant::now(),
        free_bytes: 0,
        is_nearly_full: false,
    };
    loop {
        compactor.measure_all(None).await;
        let due = compactor
            .shards
            .iter()
            .filter(|(_, one)| compactor.needs_round(one));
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
        let context = self.context;
        let mut former = mem::take(&mut self.shards);
        let streams = context.catalogue.streams().durable();
        for stream in streams.into_iter().filter(|stream| stream.is_compacted()) {
            for (number, shard) in stream.shards() {
                let id = (stream.incarnation(), number);
                let same = former.remove(&id).filter(|known| !known.shard.has_ended());
                let mut one = same.unwrap_or_else(|| CompactedShard::new(Arc::clone(&stream), shard));
                one.measure(context).await;
                if running != Some(id) {
                    one.set_credit(&self.signals);
                }
                self.shards.insert(id, one);
            }
        }
        if !self.shards.is_empty() {
            self.measure_volume();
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

    fn measure_volume(&mut self) {
        let storage = self.context.catalogue.streams().storage();
        let space = storage.space();
        self.free_bytes = space.free;
        self.is_nearly_full = storage.is_nearly_full(space);
    }

    fn observe(&self, shard: &ShardHandle) -> Observed {
        let log = shard.disk_log();
        let is_log_full = log.is_some_and(|log| log.state() == ShardState::Full);
        let is_near_max_bytes = shard
            .max_bytes_ratio()
            .is_some_and(|ratio| ratio >= EARLY_ROUND_RATIO);
        Observed {
            now: Instant::now(),
            free_bytes: self.free_bytes,
            lacks_space: self.is_nearly_full
                || is_log_full
                || shard.followers_lack_space()
                || is_near_max_bytes,
            has_outgrown_space: is_log_full && !self.is_nearly_full,
            has_damaged_snapshot: shard.has_damaged_snapshot(),
            records_end: shard.read_core(Shard::committed_end),
            closed_bytes: log
                .zip(shard.stable_offset().ok())
                .map_or(0, |(log, stable)| log.bytes_below(stable)),
        }
    }

    fn needs_round(&self, one: &CompactedShard) -> bool {
        !one.waits_for_retention()
            && one.can_raise_horizon()
            && one
                .backlog
                .is_some_and(|backlog| one.schedule.needs_round(&backlog, &self.observe(&one.shard)))
    }

    /// Runs one round for a shard.
    async fn compact(&mut self, id: CompactedShardId) {
        if !self.shards.get(&id).is_some_and(|one| self.needs_round(one)) {
            return;
        }
        let Some(one) = self.shards.get_mut(&id) else {
            return;
        };
        let stream = Arc::clone(&one.stream);
        let shard = Arc::clone(&one.shard);
        let mut request = one.take_request(self.context.clock.now());
        let mut began = self.observe(&shard);
        let outcome = self.run_round(id, &shard, &mut request).await;
        // This broker no longer leads the shard. The next leader starts a round of its own.
        if outcome.is_err() && shard.has_ended() {
            return;
        }
        self.measure_volume();
        let ended = self.observe(&shard);
        let Some(one) = self.shards.get_mut(&id) else {
            return;
        };
        let metrics = &self.context.metrics.log.compaction;
        match &outcome {
            Ok(()) => {
                metrics.rounds.inc();
                // The records above the horizon of a partial snapshot still count as new, since the next round may free more.
                if let Ok(Some(snapshot)) = shard.snapshot() {
                    began.records_end = began.records_end.min(snapshot.horizon());
                }
            }
            Err(RoundError::Stopping | RoundError::NothingToFree) => {}
            Err(error) => {
                metrics.failures.inc();
                if one.schedule.take_warning(ended.now) {
                    tracing::warn!(
                        stream = %stream.name(), shard = id.1, %error,
                        "a shard cannot be compacted; it loses no key, but its log does not shrink"
                    );
                }
            }
        }
        // The shard may have had another term meanwhile.
        if Arc::ptr_eq(&one.shard, &shard) {
            one.unfinished = request.unfinished;
            one.schedule.round_ended(&outcome, &began, &ended);
        }
        one.measure(self.context).await;
        one.set_credit(&self.signals);
    }

    /// If the round fails, `request` gets what it has written.
    async fn run_round(
        &mut self,
        id: CompactedShardId,
        shard: &ShardHandle,
        request: &mut RoundRequest,
    ) -> Result<(), RoundError> {
        let mut round = RunningRound::begin(self.context, shard, request).await?;
        loop {
            match round.step().await {
                Ok(Some(progress)) => self.grant_credit(progress),
                Ok(None) => return Ok(()),
                Err(error) => {
                    request.unfinished = round.into_unfinished();
                    return Err(error);
                }
            }
            if self.measured_at.elapsed() >= POLL_INTERVAL {
                self.measure_all(Some(id)).await;
            }
        }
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
            log_start_offsets: LogStartOffsets::default(),
            schedule: Schedule::default(),
            unfinished: None,
        }
    }

    async fn measure(&mut self, context: &BrokerContext) {
        self.backlog = self.meter.measure(context, &self.shard).await;
        if let Some(log) = self.shard.disk_log().filter(|_| self.backlog.is_some()) {
            self.log_start_offsets
                .note(log.first_offset(), context.clock.now());
        }
    }

    /// See [`LogStartOffsets::keeps_deletions_from`]. `None` if the shard has no snapshot, or cannot be read.
    fn keeps_deletions_from(&self, retention: Duration, now: Nanos) -> Option<Offset> {
        let snapshot = self.shard.snapshot().ok()??;
        let history = self.shard.disk_log()?.retention().age;
        Some(
            self.log_start_offsets
                .keeps_deletions_from(&snapshot, retention, history, now),
        )
    }

    fn take_request(&mut self, now: Nanos) -> RoundRequest {
        // A key that has moved keeps its last value in its former shard, which only its deletion hides.
        let has_grown = self.stream.growths().last_count().is_some();
        let expiry = self.stream.spec().deletion_expiry().filter(|_| !has_grown);
        let deletion_retention = expiry.map(Duration::from_secs);
        let kept_from = deletion_retention.and_then(|retention| self.keeps_deletions_from(retention, now));
        RoundRequest {
            deletion_retention,
            keeps_deletions_from: kept_from.unwrap_or(Offset::ZERO),
            is_due: self.schedule.has_failed()
                || self.shard.has_damaged_snapshot()
                || self.backlog.is_some_and(|backlog| backlog.needs_round()),
            must_measure: self.schedule.has_failed(),
            unfinished: self.unfinished.take(),
        }
    }

    /// Whether the shard's `maxBytes` leaves no room for a round until older history is removed.
    fn waits_for_retention(&self) -> bool {
        let history = self.backlog.map_or(0, |backlog| backlog.history_bytes);
        self.shard.defers_snapshot(history) && !self.shard.has_damaged_snapshot()
    }

    /// That is not so while an open transaction begins at the horizon.
    fn can_raise_horizon(&self) -> bool {
        let (Ok(snapshot), Ok(stable)) = (self.shard.snapshot(), self.shard.stable_offset()) else {
            return false;
        };
        stable > snapshot.map_or(Offset::ZERO, |snapshot| snapshot.horizon())
    }

    fn set_credit(&self, signals: &Arc<CreditSignals>) {
        // A log that is still being opened cannot be measured, and keeps the credit with which its term has begun.
        if !self.schedule.limits_publishers() || self.waits_for_retention() {
            self.shard.follow_backlog(None, signals);
        } else if self.backlog.is_some() || self.shard.has_low_credit() {
            self.shard.follow_backlog(self.backlog.as_ref(), signals);
        }
    }
}
