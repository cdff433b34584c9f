//! Runs one round of compaction: reads for it, lets it work on a blocking thread, and appends what it has packed.

use std::{io, sync::Arc, time::Duration};

use felix_core::{Round, RoundSettings, ShardTooLarge, SnapshotCursor};
use felix_log::ShardLog;
use felix_wire::{ErrorCode, Offset};
use tokio::time::timeout;

use crate::{
    base::request_error::RequestError,
    shards::{
        disk_reads::ReadState,
        memory_account::MemoryAccount,
        shard::{ControlStateError, ShardHandle},
    },
    subscriptions::{context::SubscriptionContext, cursor::ReadCredit, log_cursor::LogCursor},
};

/// A publisher may have to wait for the sync of one part.
const PART_BYTES: usize = 256 << 10;
/// The table of keys takes the memory budget divided by this, up to [`MAX_TABLE_BYTES`].
const TABLE_PART: u64 = 16;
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
    TooLarge(#[from] ShardTooLarge),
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

/// Completes when the new snapshot is synced.
pub(super) async fn run(
    context: &SubscriptionContext,
    memory: &MemoryAccount,
    shard: &ShardHandle,
    deletion_retention: Option<Duration>,
) -> Result<(), RoundError> {
    let log = shard.disk_log().ok_or(ControlStateError::NotDurable)?;
    let settings = RoundSettings {
        table_bytes: (memory.budget() / TABLE_PART).min(MAX_TABLE_BYTES) as usize,
        part_bytes: PART_BYTES,
        seed: rand::random(),
        deletion_retention,
        now: context.clock.now(),
    };
    let old = in_time(shard.last_snapshot()).await?;
    let tail = shard.tail();
    let _held = memory.hold(Round::table_bytes(&old, tail, &settings) as u64 + BUFFER_BYTES);
    let mut round = Round::new(&old, tail, &settings);
    let late_joiner = |from| {
        let state = ReadState::new(log, SnapshotCursor::LATE_JOINER);
        LogCursor::at(context, shard, state, from).uncounted()
    };
    let (mut cursor, mut is_measured) = (late_joiner(old.horizon()), false);
    while let Some(from) = round.wanted() {
        // The next pass begins.
        if from < cursor.next() {
            if !has_space(context, log, round.expected_bytes()).await? {
                if std::mem::replace(&mut is_measured, true) {
                    return Err(RoundError::NoSpace(round.expected_bytes()));
                }
                round.measure();
            }
            cursor = late_joiner(Offset::ZERO);
        }
        round = feed(context, round, &mut cursor).await?;
        while let Some(batch) = round.due_batch(context.clock.now())? {
            let at = in_time(shard.append_to_snapshot(&batch, context.clock.now())).await?;
            round.appended(at, batch.len());
            context
                .metrics
                .log
                .compaction
                .written_bytes
                .inc_by(batch.len() as u64);
        }
    }
    in_time(shard.last_snapshot()).await.map(drop)
}

async fn feed(
    context: &SubscriptionContext,
    mut round: Round,
    cursor: &mut LogCursor<'_>,
) -> Result<Round, RoundError> {
    let credit = ReadCredit {
        ring: 1 << 20,
        log: u64::MAX,
    };
    let mut deliveries = Vec::new();
    let _source = in_time(cursor.poll(credit, &mut deliveries)).await?;
    if deliveries.is_empty() {
        return Err(RoundError::Unreadable);
    }
    let work = move || {
        round.take(&deliveries);
        Ok(round)
    };
    Ok(context.disk_reads.search(work).await?)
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
