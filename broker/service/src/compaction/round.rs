//! Runs one round of compaction: reads for it, lets it work on a blocking thread, and appends what it has packed.

use std::{collections::VecDeque, io, sync::Arc, time::Duration};

use felix_core::{
    Delivery, PART_KEY, Round, RoundFailure, RoundSettings, Shard, Snapshot, UnfinishedSnapshot,
};
use felix_log::{ShardLog, SnapshotSpace, SpaceHold};
use felix_wire::{ErrorCode, Offset};
use tokio::time::{sleep, timeout};

use crate::{
    base::{memory::shares, request_error::RequestError},
    context::BrokerContext,
    shards::{
        memory_account::{HeldByWrite, MemoryAccount},
        shard::{ControlStateError, ShardHandle},
    },
    subscriptions::{cursor::ReadCredit, log_cursor::LogCursor},
};

const PART_BYTES: usize = 256 << 10;
/// Maximum number of parts that wait for their sync. A publisher's batch may have to wait behind them.
const PARTS_IN_FLIGHT: usize = 4;
const MAX_TABLE_BYTES: u64 = 128 << 20;
/// What a round holds beside its table: a read, the parts that it yields, and the copy of one.
const BUFFER_BYTES: u64 = 3 << 20;
/// Timeout for one read or sync of a round. The rounds of other shards wait meanwhile.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// A round waits this long for followers whose volumes are full.
const FULL_FOLLOWERS_TIMEOUT: Duration = Duration::from_secs(5);
/// A round waits at most this long until retention has removed what its snapshot replaces.
const RETENTION_TIMEOUT: Duration = Duration::from_secs(5);
const RETENTION_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// A round that is not due has to free this part of what it writes, and more.
const MIN_GAIN_PART: u64 = 8;

#[derive(Debug, thiserror::Error)]
pub(super) enum RoundError {
    #[error("the broker stops")]
    Stopping,
    #[error(
        "the volume lacks {missing} bytes for a snapshot of {bytes}; enlarge it, lower the retention of its largest streams, or delete keys of this one"
    )]
    NoSpace { bytes: u64, missing: u64 },
    #[error("the volumes of the other replicas are full; the logs of their brokers say how to free them")]
    FollowersLackSpace,
    /// The round was not worth running. This does not count as a failure.
    #[error("a round would free no space")]
    NothingToFree,
    #[error("the log has damage that waits for its repair")]
    Unreadable,
    #[error("a read or a sync has taken more than {STEP_TIMEOUT:?}; check the disk and the other replicas")]
    Timeout,
    #[error("{0}")]
    Read(String),
    #[error(transparent)]
    Write(#[from] ControlStateError),
    #[error(transparent)]
    Failed(#[from] RoundFailure),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<RequestError> for RoundError {
    fn from(error: RequestError) -> Self {
        if error.refusal.code == ErrorCode::ShuttingDown {
            Self::Stopping
        } else {
            Self::Read(error.message)
        }
    }
}

/// What a shard asks of its next round.
pub(super) struct RoundRequest {
    pub(super) deletion_retention: Option<Duration>,
    pub(super) keeps_deletions_from: Offset,
    /// False if the round comes early, because the volume is full.
    pub(super) is_due: bool,
    /// The last round has failed, so this one writes nothing before it has measured its snapshot.
    pub(super) must_measure: bool,
    pub(super) unfinished: Option<UnfinishedSnapshot>,
}

/// A round that has begun.
pub(super) struct RunningRound<'a> {
    context: &'a BrokerContext,
    shard: &'a ShardHandle,
    log: &'a Arc<ShardLog>,
    /// `None` while a blocking thread has it, and after that has failed.
    round: Option<Round>,
    /// The snapshot that it replaces.
    old: Arc<Snapshot>,
    cursor: LogCursor<'a>,
    /// Whether the cursor is that of a pass that collects keys.
    is_indexing: bool,
    is_due: bool,
    must_measure: bool,
    /// `None` until the round begins to write.
    space: Option<SpaceHold>,
    /// The offsets after the last parts, which may be those of a failed round.
    in_flight: VecDeque<Offset>,
    memory: &'a MemoryAccount,
    held: HeldByWrite<'a>,
}

impl<'a> RunningRound<'a> {
    pub(super) async fn begin(
        context: &'a BrokerContext,
        shard: &'a ShardHandle,
        request: &mut RoundRequest,
    ) -> Result<Self, RoundError> {
        let log = shard.disk_log().ok_or(ControlStateError::NotDurable)?;
        let memory = &context.memory;
        let table_bytes = shares::COMPACTION_TABLE.of(memory.budget()).min(MAX_TABLE_BYTES) as usize;
        let settings = RoundSettings {
            table_bytes,
            max_marks: table_bytes / 2 * 8,
            part_bytes: PART_BYTES,
            seed: rand::random(),
            deletion_retention: request.deletion_retention,
            keeps_deletions_from: request.keeps_deletions_from,
            now: context.clock.now(),
        };
        let old = until_synced(shard, shard.last_snapshot()).await?;
        // A record of an open transaction must not replace a committed one.
        let stable = shard.stable_offset().map_err(ControlStateError::from)?;
        if stable <= old.horizon() {
            return Err(RoundError::NothingToFree);
        }
        let mut round = Round::new(&old, stable, &settings);
        round.allow_partial(snapshot_space(context, log).await?.partial);
        if let Some(unfinished) = request.unfinished.take() {
            round.resume(unfinished);
        }
        Ok(Self {
            context,
            shard,
            log,
            memory,
            held: hold_for(&round, memory),
            cursor: LogCursor::internal(context, shard, log, round.cursor(), old.horizon()),
            is_indexing: true,
            round: Some(round),
            old,
            is_due: request.is_due,
            must_measure: request.must_measure,
            space: None,
            in_flight: VecDeque::from([shard.read_core(Shard::end); PARTS_IN_FLIGHT]),
        })
    }

    /// Reads once, and appends what that yields. Returns its [progress](Round::take), or `None` when the new snapshot is synced.
    pub(super) async fn step(&mut self) -> Result<Option<u64>, RoundError> {
        if let Some(bytes) = self.round.as_ref().and_then(Round::bytes_to_write) {
            let space = snapshot_space(self.context, self.log).await?;
            self.prepare_writing(bytes, space).await?;
        }
        let Some(from) = self.round.as_ref().and_then(Round::wanted) else {
            let snapshot = until_synced(self.shard, self.shard.last_snapshot()).await?;
            // The round waits for retention, or publishers would get credit for space that is not free yet.
            timeout(RETENTION_TIMEOUT, run_retention(self.log, snapshot.horizon()))
                .await
                .ok();
            return Ok(None);
        };
        // The next pass begins.
        if let Some(round) = &self.round
            && (from != self.cursor.next() || round.is_indexing() != self.is_indexing)
        {
            self.cursor = LogCursor::internal(self.context, self.shard, self.log, round.cursor(), from);
            self.is_indexing = round.is_indexing();
        }
        let deliveries = self.read().await?;
        let Some(mut round) = self.round.take() else {
            return Ok(None);
        };
        if let Some(repairing) = round.repairing(self.cursor.snapshots()) {
            self.held = hold_for(&repairing, self.memory);
            self.round = Some(repairing);
            self.space = None;
            return Ok(Some(0));
        }
        let held_bytes = round.memory_bytes();
        let work = move || Ok((round.take(&deliveries), round));
        let (progress, mut round) = self.context.disk_reads.run_blocking(work).await?;
        if round.memory_bytes() != held_bytes {
            self.held = hold_for(&round, self.memory);
        }
        let appended = self.append_due(&mut round).await;
        self.round = Some(round);
        appended.map(|()| Some(progress))
    }

    /// Gives the round up, and returns what the next one can continue.
    pub(super) fn into_unfinished(self) -> Option<UnfinishedSnapshot> {
        self.round?.into_unfinished()
    }

    /// The round is about to write at most `bytes`. Lets it measure first, or holds the space for a snapshot that fits.
    async fn prepare_writing(&mut self, mut bytes: u64, space: SnapshotSpace) -> Result<(), RoundError> {
        let log = self.log;
        let Some(round) = &mut self.round else {
            return Ok(());
        };
        // The estimate may be many times too high, and holding it must not make the volume refuse records.
        let has_ample_space = bytes <= space.spare / 2;
        if (self.must_measure || !self.is_due || !has_ample_space) && round.measure() {
            return Ok(());
        }
        let history_bytes = log.bytes_below(self.old.horizon());
        let frees_space = |horizon, bytes: u64| {
            log.bytes_below(horizon).saturating_sub(history_bytes) > bytes + bytes / MIN_GAIN_PART
        };
        let is_worthwhile = self.is_due || frees_space(round.horizon(), bytes);
        if (!is_worthwhile || bytes > space.whole)
            && let Some(other) = round.without_earlier_parts()
        {
            self.held = hold_for(&other, self.memory);
            *round = other;
            return Ok(());
        }
        if !is_worthwhile {
            return Err(RoundError::NothingToFree);
        }
        if bytes > space.whole {
            log.postpone_snapshot(round.horizon(), bytes);
            let missing = bytes - space.whole;
            // While retention keeps older history, a higher horizon frees nothing.
            let partial = round.partial().filter(|partial| {
                history_bytes == 0
                    && partial.bytes <= space.partial
                    && frees_space(partial.horizon, partial.bytes)
            });
            bytes = partial.ok_or(RoundError::NoSpace { bytes, missing })?.bytes;
            round.shorten();
        }
        self.space = None;
        self.space = Some(log.hold_space(bytes, bytes > space.spare));
        Ok(())
    }

    /// Gives up a round that has yet to write `bytes`, and has only `space` for them.
    fn postpone(&self, round: &Round, bytes: u64, space: u64) -> RoundError {
        self.log.postpone_snapshot(round.horizon(), bytes);
        RoundError::NoSpace {
            bytes,
            missing: bytes - space,
        }
    }

    async fn read(&mut self) -> Result<Vec<Delivery>, RoundError> {
        let credit = ReadCredit {
            ring: 1 << 20,
            log: u64::MAX,
        };
        let mut deliveries = Vec::new();
        let _source = in_time(self.cursor.poll(credit, &mut deliveries)).await?;
        if deliveries.is_empty() {
            return Err(RoundError::Unreadable);
        }
        Ok(deliveries)
    }

    /// Appends the batches that the round has ready. A log can lose only its end, and then the term is over or the log has failed. So a
    /// snapshot's list of parts is never stored without those parts.
    async fn append_due(&mut self, round: &mut Round) -> Result<(), RoundError> {
        let clock = &self.context.clock;
        let metrics = &self.context.metrics.log.compaction;
        while let Some(batch) = round.due_batch(clock.now())? {
            // If other files have taken the held space, further parts would take what is left for deletions.
            if batch.control_key() == Some(PART_KEY) {
                let bytes = self.space.as_ref().map_or(0, SpaceHold::bytes);
                let space = snapshot_space(self.context, self.log).await?.whole;
                if bytes > space {
                    return Err(self.postpone(round, bytes, space));
                }
            }
            let synced = self.in_flight.pop_front().unwrap_or_default();
            let appending = self.shard.append_to_snapshot(&batch, synced, clock.now());
            let at = match until_synced(self.shard, appending).await {
                Err(RoundError::Write(ControlStateError::Full)) => {
                    let bytes = self.space.as_ref().map_or(0, SpaceHold::bytes);
                    return Err(self.postpone(round, bytes.max(batch.len() as u64), 0));
                }
                appended => appended?,
            };
            if let Some(space) = &mut self.space {
                space.release(batch.len() as u64);
            }
            self.in_flight.push_back(at.plus(1));
            round.appended(at, batch.len());
            metrics.written_bytes.inc_by(batch.len() as u64);
        }
        Ok(())
    }
}

fn hold_for<'a>(round: &Round, memory: &'a MemoryAccount) -> HeldByWrite<'a> {
    memory.hold(round.memory_bytes() as u64 + BUFFER_BYTES)
}

/// Completes when retention has run with this horizon. A leader may have synced its snapshot only after its followers, so it asks again.
async fn run_retention(log: &Arc<ShardLog>, horizon: Offset) {
    while log.horizon_of_retention() < horizon {
        log.request_retention();
        sleep(RETENTION_POLL_INTERVAL).await;
    }
}

async fn snapshot_space(context: &BrokerContext, log: &Arc<ShardLog>) -> io::Result<SnapshotSpace> {
    let log = Arc::clone(log);
    context
        .disk_reads
        .run_blocking(move || log.snapshot_space())
        .await
}

/// Like [`in_time`], for a step that waits for a sync. Followers without space may never sync, and other shards wait for their rounds.
async fn until_synced<T>(
    shard: &ShardHandle,
    step: impl Future<Output = Result<T, ControlStateError>>,
) -> Result<T, RoundError> {
    let lack_of_space = async {
        sleep(FULL_FOLLOWERS_TIMEOUT).await;
        while !shard.followers_lack_space() {
            sleep(FULL_FOLLOWERS_TIMEOUT).await;
        }
    };
    tokio::select! {
        biased;
        done = in_time(step) => done,
        () = lack_of_space => Err(RoundError::FollowersLackSpace),
    }
}

async fn in_time<T, E: Into<RoundError>>(step: impl Future<Output = Result<T, E>>) -> Result<T, RoundError> {
    let done = timeout(STEP_TIMEOUT, step).await;
    done.map_err(|_| RoundError::Timeout)?.map_err(Into::into)
}
