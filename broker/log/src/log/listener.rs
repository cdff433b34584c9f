//! [`LogListener`]: the callbacks through which a log reports to its shard, and queries it.

use felix_wire::{Batch, Offset};

use crate::{formats::end::End, log::retention::Retention};

/// The shard that a log belongs to. Its methods are called from the log's threads, and may call the log.
pub trait LogListener: Send + Sync {
    /// Recovery passes the shard's history to it, oldest first, so that the shard can rebuild its state.
    fn replay(&self, replayed: Replayed<'_>);
    /// Recovery is done. The log accepts batches from `end` on, and everything before `end` is synced.
    fn opened(&self, end: End);
    /// The log is synced up to `offset`. With a [sync interval](crate::ShardLog::sync_interval), the batches may only be released for their
    /// acks, and `offset` may be lower than one that an append has returned.
    fn synced_to(&self, offset: Offset);
    /// The log could not be opened, or accepts no more batches. Batches that were not yet synced may or may not be stored.
    fn failed(&self);
    /// Callers that got [`ReserveError::Pending`](crate::ReserveError::Pending) may try again.
    fn capacity_changed(&self);
    /// A summary of the state that the shard has built from all synced batches. A later recovery replays it in place of those
    /// batches.
    fn summary(&self) -> Vec<u8>;
    /// Whether retention may remove the batches below `offset` now. If not, the log asks again at the next tick. If the disk is
    /// too full even for a control batch, the log removes them regardless.
    fn may_remove_below(&self, offset: Offset) -> bool;
    /// Retention removes nothing from this offset on, even if the disk is full.
    fn removal_limit(&self) -> Offset {
        Offset(u64::MAX)
    }
    /// The lowest offset that a consumer has yet to finish; see [`Retention::keeps_unfinished`].
    fn first_unfinished(&self) -> Option<Offset> {
        None
    }
    /// Whether a batch has a record that is unfinished although no consumer may wait for it. Under [`Retention::keeps_unfinished`],
    /// the log asks this before the age removes a batch, and again at each tick until the answer is no. It may block.
    fn is_unfinished(&self, _batch: &Batch) -> bool {
        false
    }

    /// The offset below which users have deleted all records. The log asks at each tick, and removes the segments that have no other
    /// record, whatever their age.
    fn deleted_below(&self) -> Offset {
        Offset::ZERO
    }
    /// Whether the log is compacted. Its [`Self::removal_limit`] is then the horizon of its last snapshot. This is called under the
    /// shard's lock too.
    fn is_compacted(&self) -> bool {
        false
    }
    /// The size of a compacted log's last snapshot. The volume keeps as much free for the next one.
    fn snapshot_bytes(&self) -> u64 {
        0
    }
    /// How many bytes of the log from `from` on are no records, and do not count for [`Retention::bytes`].
    fn bytes_beside_records(&self, _from: Offset, _retention: Retention) -> u64 {
        0
    }
    /// Retention has removed the batches below `offset`.
    fn removed_below(&self, offset: Offset);
    /// Whether the log is a replica. Other brokers may then have stamped its batches, so their field `synced` says nothing about
    /// this disk.
    fn is_replicated(&self) -> bool {
        false
    }
    /// Whether Raft has committed everything before `end`, so that it will never be truncated. A state file is written only then.
    fn is_committed(&self, _end: End) -> bool {
        true
    }
    /// The hard state with this serial number is synced. It supersedes all earlier ones, which may still be reported later.
    fn hard_state_synced(&self, _serial: u64) {}
}

/// A part of a shard's history, as recovery replays it.
#[derive(Clone, Copy, Debug)]
pub enum Replayed<'a> {
    /// An earlier result of [`LogListener::summary`]. It covers all batches before the next replayed one.
    Summary(&'a [u8]),
    /// A batch of the log.
    Batch(&'a Batch),
    /// Batches are missing here, so the state that was replayed so far may be out of date.
    Hole,
}
