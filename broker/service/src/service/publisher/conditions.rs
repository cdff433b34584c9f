//! The condition of a batch: who may set one, and the search that decides it if the shard cannot tell at once.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use felix_wire::{ErrorCode, IncomingBatch, Offset, Refusal, StreamClass};
use tokio::time::{Instant, timeout_at};

use super::ShardPublisher;
use crate::{
    auth::{policy::Action, session::Session},
    base::request_error::RequestError,
    subscriptions::latest_record::{KeyReader, Latest},
};

/// Timeout for all searches of one batch. Meanwhile the batch holds its memory, and its publisher's later batches wait.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long a condition waits for a transaction that has written its key.
const PATIENCE: Duration = Duration::from_secs(1);
/// The same, once any condition has waited for that transaction in vain. Waiting batches hold memory that all publishers need.
const LATER_PATIENCE: Duration = Duration::from_millis(20);

/// A batch whose condition needs a [search](ShardPublisher::search) before it is offered again.
#[derive(Debug)]
pub struct Undecided {
    pub(super) batch: IncomingBatch,
    /// See [`Publish::Search`](felix_core::Publish::Search).
    pub(super) until: Offset,
}

impl ShardPublisher {
    /// Checks that the client may set a condition, and counts it. That needs the right to read too, because a conflict tells
    /// something about the records.
    pub fn admit_condition(&self, session: &Session) -> Result<(), Refusal> {
        self.context.metrics.conditions.inc();
        let allowed = session.check(self.stream.name(), Action::Read);
        allowed.map_err(|_| Refusal::CONDITION_FORBIDDEN)?;
        // This shard knows nothing of the key's records in the others. Without the sync, a crash would let a second writer win too.
        if self.stream.has_kafka_partitioner() || self.stream.class() == StreamClass::PeriodicSync {
            return Err(ErrorCode::ConditionsNotAllowed.into());
        }
        Ok(())
    }

    /// Returns the batch with what the search for its key has found. Its first search began at `since`.
    pub async fn search(&self, Undecided { mut batch, until }: Undecided, since: Instant) -> IncomingBatch {
        let Some((condition, key)) = batch.condition() else {
            return batch;
        };
        let turn = &self.context.key_searches.turn_of_conditions;
        let mut reader = KeyReader::new(&self.context, &self.shard, key, turn);
        let stable = self
            .shard
            .offsets()
            .map_or(0, |shard_offsets| shard_offsets.stable.0);
        let waited_in_vain_at = &self.shard.key_spans(&self.context.key_searches).waited_in_vain_at;
        let has_waited = waited_in_vain_at.load(Relaxed) == stable;
        reader.patience = if has_waited { LATER_PATIENCE } else { PATIENCE };
        let searching = async {
            self.shard.until_synced(|core| core.tail() >= until).await?;
            reader.find(condition.version.offset).await
        };
        // A search that never waits would not notice the deadline.
        let is_in_time = since.elapsed() < TIMEOUT;
        let searched = match timeout_at(since + TIMEOUT, searching).await {
            Ok(searched) if is_in_time => finding(searched),
            Ok(_) | Err(_) => Err(ErrorCode::ConditionUndecided.into()),
        };
        if reader.awaited.is_some() {
            waited_in_vain_at.store(stable, Relaxed);
        }
        batch.add_finding(searched);
        tokio::task::consume_budget().await;
        batch
    }
}

/// The offset below which the key is unchanged, or the refusal.
fn finding(searched: Result<Latest, RequestError>) -> Result<Offset, Refusal> {
    let latest = searched.map_err(|error| {
        if error.refusal.code == ErrorCode::SearchTooLong {
            ErrorCode::VersionExpired
        } else {
            ErrorCode::ConditionUndecided
        }
    })?;
    match latest.record {
        Some(record) => Err(Refusal {
            code: ErrorCode::Conflict,
            detail: record.offset.0,
        }),
        None if latest.is_after_gap || latest.lacks_oldest || latest.lacks_tombstones => {
            Err(ErrorCode::VersionExpired.into())
        }
        None => Ok(latest.end),
    }
}
