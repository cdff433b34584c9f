//! Runs one round of compaction: reads for it, lets it work on a blocking thread, and appends what it has packed.

use std::{collections::VecDeque, io, sync::Arc, time::Duration};

use felix_core::{Delivery, Round, RoundFailure, RoundSettings, Snapshot};
use felix_log::ShardLog;
use felix_wire::{ErrorCode, Offset};
use tokio::time::timeout;

use crate::{
    base::request_error::RequestError,
    shards::{
        memory_account::{HeldByWrite, MemoryAccount},
        shard::{ControlStateError, ShardHandle},
    },
    subscriptions::{context::SubscriptionContext, cursor::ReadCredit, log_cursor::LogCursor},
};

const PART_BYTES: usize = 256 << 10;
/// Maximum number of parts that wait for their sync. A publisher's batch may have to wait behind them.
const PARTS_IN_FLIGHT: usize = 4;
/// The table of keys takes the rings' memory divided by this, up to [`MAX_TABLE_BYTES`]. Marks may take half as much again.
const TABLE_PART: u64 = 12;
const MAX_TABLE_BYTES: u64 = 128 << 20;
/// What a round holds beside its table: a read, the parts that it yields, and the copy of one.
const BUFFER_BYTES: u64 = 3 << 20;
/// The rounds of other shards wait meanwhile.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub(super) enum RoundError {
    #[error("the broker stops")]
    Stopping,
    #[error(
        "the volume has no space for a snapshot of about {0} bytes; enlarge it, delete keys, or shorten the retention of other streams"
    )]
    NoSpace(u64),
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

/// A round that has begun.
pub(super) struct RunningRound<'a> {
    context: &'a SubscriptionContext,
    shard: &'a ShardHandle,
    log: &'a Arc<ShardLog>,
    /// `None` while a blocking thread has it, and after that has failed.
    round: Option<Round>,
    /// The snapshot that it replaces.
    old: Arc<Snapshot>,
    cursor: LogCursor<'a>,
    /// Whether the cursor is that of a pass which notes keys.
    is_noting: bool,
    /// The offsets after the last parts.
    in_flight: VecDeque<Offset>,
    memory: &'a MemoryAccount,
    held: HeldByWrite<'a>,
}

impl<'a> RunningRound<'a> {
    pub(super) async fn begin(
        context: &'a SubscriptionContext,
        memory: &'a MemoryAccount,
        shard: &'a ShardHandle,
        deletion_retention: Option<Duration>,
    ) -> Result<Self, RoundError> {
        let log = shard.disk_log().ok_or(ControlStateError::NotDurable)?;
        let table_bytes = (memory.budget() / TABLE_PART).min(MAX_TABLE_BYTES) as usize;
        let settings = RoundSettings {
            table_bytes,
            max_marks: table_bytes / 2 * 8,
            part_bytes: PART_BYTES,
            seed: rand::random(),
            deletion_retention,
            now: context.clock.now(),
        };
        let old = in_time(shard.last_snapshot()).await?;
        let round = Round::new(&old, shard.tail(), &settings);
        Ok(Self {
            context,
            shard,
            log,
            memory,
            held: hold_for(&round, memory),
            cursor: LogCursor::internal(context, shard, log, round.cursor(), old.horizon()),
            is_noting: true,
            round: Some(round),
            old,
            in_flight: VecDeque::from([Offset::ZERO; PARTS_IN_FLIGHT]),
        })
    }

    /// Reads once, and appends what that yields. Returns its [progress](Round::take), or `None` when the new snapshot is synced.
    pub(super) async fn step(&mut self) -> Result<Option<u64>, RoundError> {
        let Some((from, mut round)) = self.round.take().and_then(|round| Some((round.wanted()?, round)))
        else {
            return in_time(self.shard.last_snapshot()).await.map(|_| None);
        };
        if let Some(bytes) = round.bytes_to_write()
            && !has_space(self.context, self.log, bytes).await?
            && !round.measure()
        {
            return Err(RoundError::NoSpace(bytes));
        }
        // The next pass begins.
        if from != self.cursor.next() || round.is_noting() != self.is_noting {
            self.cursor = LogCursor::internal(self.context, self.shard, self.log, round.cursor(), from);
            self.is_noting = round.is_noting();
        }
        let deliveries = self.read().await?;
        if let Some(repairing) = round.repairing(&self.old, self.cursor.snapshots()) {
            self.held = hold_for(&repairing, self.memory);
            self.round = Some(repairing);
            return Ok(Some(0));
        }
        let held_bytes = round.memory_bytes();
        let work = move || Ok((round.take(&deliveries), round));
        let (progress, mut round) = self.context.disk_reads.search(work).await?;
        if round.memory_bytes() != held_bytes {
            self.held = hold_for(&round, self.memory);
        }
        self.append_due(&mut round).await?;
        self.round = Some(round);
        Ok(Some(progress))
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

    /// A log loses only its end, and then the term is over or the log has failed. So no list of parts is stored without them.
    async fn append_due(&mut self, round: &mut Round) -> Result<(), RoundError> {
        let (clock, metrics) = (&self.context.clock, &self.context.metrics.log.compaction);
        while let Some(batch) = round.due_batch(clock.now())? {
            let synced = self.in_flight.pop_front().unwrap_or_default();
            let at = in_time(self.shard.append_to_snapshot(&batch, synced, clock.now())).await?;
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

/// The parts of a round that runs out of space would stay until a later one succeeds.
async fn has_space(context: &SubscriptionContext, log: &Arc<ShardLog>, bytes: u64) -> io::Result<bool> {
    let log = Arc::clone(log);
    context.disk_reads.search(move || log.has_space_for(bytes)).await
}

async fn in_time<T, E: Into<RoundError>>(step: impl Future<Output = Result<T, E>>) -> Result<T, RoundError> {
    let done = timeout(STEP_TIMEOUT, step).await;
    done.map_err(|_| RoundError::Timeout)?.map_err(Into::into)
}
