//! The shard's methods for control state (see [`crate::control`]): offset commits, deletions, control batches, and retention.

use alloc::sync::Arc;
use core::ops::Range;

use felix_wire::{Batch, Generation, IncomingBatch, Nanos, Offset, SubscriptionName};

use super::Shard;
use crate::compaction::Snapshot;
use crate::deletion::{Deleted, DeletionStep};
use crate::named_subscriptions::{NameRefusal, NamedSubscriptions};
use crate::table::Table;

impl Shard {
    /// The shard's named subscriptions.
    pub const fn names(&self) -> &NamedSubscriptions {
        &self.control.named_subscriptions
    }

    /// The shard's table of keys and values.
    pub const fn table(&self) -> &Table {
        &self.control.table
    }

    /// The last snapshot that is synced, if the shard is compacted and has had a round.
    pub fn snapshot(&self) -> Option<&Arc<Snapshot>> {
        self.control.snapshots.at(self.tail())
    }

    /// The records that users have deleted, as far as that is synced.
    pub const fn deleted(&self) -> Deleted {
        self.control.deletions.at(self.tail())
    }

    /// The next step towards deleting the records below an offset, which is not beyond the tail. The shard must have a log, and must
    /// not be compacted.
    pub fn prepare_deletion(&self, wanted: Deleted, now: Nanos) -> DeletionStep {
        self.control.deletions.prepare(wanted, self.tail(), now)
    }

    /// Records that the holder of a name has processed everything below `offset`. The next control batch stores that.
    pub fn commit_offset(
        &mut self,
        name: &SubscriptionName,
        generation: Generation,
        offset: Offset,
    ) -> Result<(), NameRefusal> {
        let tail = self.tail();
        self.control
            .named_subscriptions
            .commit(name, generation, offset, tail)
    }

    /// The control batch with all changes of control state that the log does not have yet; `None` if it has them all. The caller
    /// appends it periodically, and before the shard gets another leader, with no other change in between. After a batch of
    /// [`GROUPS_SPLIT_BYTES`](crate::GROUPS_SPLIT_BYTES) or more, further groups may be due.
    pub fn due_control_batch(&self, now: Nanos) -> Option<IncomingBatch> {
        self.control.due(now)
    }

    /// Makes the failures due that groups have deferred. The caller does this before the shard gets another leader, or stops.
    pub fn flush_failures(&mut self) {
        self.control.groups.flush_failures();
    }

    /// The bytes of the log from `from` on that retention does not count when it considers removing what lies before: those of
    /// control batches. They may exceed `allowance` only while a group has not acknowledged all that lies before.
    pub fn bytes_beside_records(&self, from: Offset, allowance: u64) -> u64 {
        self.control.bytes_beside_records(from, allowance)
    }

    /// The lowest offset that a group has not acknowledged, or a named subscription has not committed. `None` if the shard has neither.
    pub fn first_unfinished(&self) -> Option<Offset> {
        self.control.first_unfinished()
    }

    /// An upper limit of the bytes that groups with share consumers take in the log, from `from` on.
    pub fn share_group_bytes(&self, from: Offset) -> u64 {
        self.control.share_group_sizes.bytes_from(from)
    }

    /// A lower limit of these offsets that have no record because of share consumers. Each of their requests may
    /// take one, so a lag that counted them would not fall while a backlog is worked off.
    pub fn share_group_offsets(&self, offsets: Range<Offset>) -> u64 {
        let sizes = &self.control.share_group_sizes;
        if sizes.is_empty() {
            return 0;
        }
        let records_end = self.records_end().min(offsets.end).max(offsets.start);
        sizes.batches_in(offsets.start..records_end) + records_end.distance_to(offsets.end)
    }

    /// The offset after the last control batch. Once the log is synced up to there, no crash undoes a change that was appended.
    pub fn control_written_to(&self) -> Offset {
        self.control.written_to()
    }

    /// Bytes of memory that the control state takes.
    pub fn control_bytes(&self) -> u64 {
        self.control.bytes()
    }

    /// Whether a control batch may be appended now. One may exceed the ring's budget, so publishers cannot keep it out.
    pub const fn can_append_control(&self) -> bool {
        self.history.unsynced_bytes() <= self.config.ring_bytes
    }

    /// Appends and applies a control batch that was prepared from the current state, and returns it for the log.
    pub fn append_control(&mut self, batch: IncomingBatch, now: Nanos) -> Batch {
        let batch = self.append(batch, now);
        self.control.apply(&batch, self.tail());
        self.ids.apply_control(&batch, self.tail());
        batch
    }

    /// Retention wants to remove the log below `offset`, so the next control batch repeats the control state that is stored there.
    /// Returns whether all control state is already synced at later offsets.
    pub fn prepare_removal_below(&mut self, offset: Offset) -> bool {
        self.control.prepare_removal_below(offset, self.tail())
    }
}
