//! A read of the leader's log for a follower that needs batches which the leader no longer has in memory.

use std::sync::Arc;

use felix_log::{End, Reader, ShardLog, ShardState};
use felix_wire::{Batch, Offset, Term};

use crate::ReplicaId;

/// A read that the broker runs on a thread that may block.
#[derive(Debug)]
pub struct LogRead {
    pub(crate) log: Arc<ShardLog>,
    pub(crate) reader: Reader,
    pub(crate) follower: ReplicaId,
    pub(crate) term: Term,
    pub(crate) index: u64,
    pub(crate) bytes: usize,
    pub(crate) is_throttled: bool,
}

/// A read with its outcome.
#[derive(Debug)]
pub struct FinishedRead {
    pub(crate) read: LogRead,
    pub(crate) outcome: ReadOutcome,
}

#[derive(Debug)]
pub(crate) enum ReadOutcome {
    Batches(Vec<Batch>),
    /// Retention has removed the batches up to this end.
    Removed(End),
    /// No replica has the batches up to this end.
    Lost(End),
    /// The batches up to this end await repair.
    Damaged(End),
    /// Nothing could be read now. A later try may succeed.
    Nothing,
}

impl LogRead {
    /// Whether the read counts towards the catch-up rate limit. It does not if a majority needs it, or if it only compensates for what
    /// was published meanwhile.
    pub const fn is_throttled(&self) -> bool {
        self.is_throttled
    }

    /// Reads the batches of one message. Blocks.
    pub fn run(mut self) -> FinishedRead {
        let outcome = match self.reader.read_from_index(self.index, self.bytes) {
            Ok(Ok(batches)) if !batches.is_empty() => ReadOutcome::Batches(batches),
            Ok(Err(end)) if end.index >= self.index => {
                let is_beyond_repair = self
                    .log
                    .lost_until(Offset(end.offset.0.saturating_sub(1)))
                    .is_some()
                    && self
                        .log
                        .awaits_repair_from(Offset::ZERO)
                        .is_none_or(|offset| offset >= end.offset);
                let is_removed = end.offset <= self.log.status().offsets.start;
                match self.log.state() {
                    ShardState::Open | ShardState::Full if is_removed => ReadOutcome::Removed(end),
                    ShardState::Open | ShardState::Full if is_beyond_repair => ReadOutcome::Lost(end),
                    ShardState::Open | ShardState::Full => ReadOutcome::Damaged(end),
                    ShardState::Opening | ShardState::Failed | ShardState::Unreadable => ReadOutcome::Nothing,
                }
            }
            Ok(_) | Err(_) => ReadOutcome::Nothing,
        };
        FinishedRead { read: self, outcome }
    }
}

impl FinishedRead {
    /// The bytes of the batches that were read.
    pub fn bytes(&self) -> u64 {
        let ReadOutcome::Batches(batches) = &self.outcome else {
            return 0;
        };
        batches.iter().map(|batch| batch.len() as u64).sum()
    }
}
