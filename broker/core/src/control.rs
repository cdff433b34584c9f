//! State that a shard stores in control batches of its own log, and the one interface through which the shard drives it.
//!
//! A control batch holds records that the broker writes itself; subscribers never see them. Because it is an ordinary log entry, the
//! state in it is synced, replicated, recovered and moved together with the shard's records.
//!
//! To add a kind of state, implement [`ControlState`] and add a field to [`ControlStates`]. Recovery, summaries, truncation,
//! retention, leader transfer and the memory account then cover it, with no change in the log, replication or the server.

mod sizes;

use alloc::vec::Vec;

use felix_wire::{Batch, IncomingBatch, Nanos, Offset};

use crate::compaction::{PART_KEY, Snapshots};
use crate::deletion::Deletions;
use crate::fence::Fences;
use crate::groups::{Groups, has_share_group};
use crate::named_subscriptions::NamedSubscriptions;
use crate::summary::{CONTROL_SIZES, SHARE_GROUP_SIZES, write_section};
use crate::table::Table;
use crate::transactions::{MARKER_KEY, PAGE_KEY, Transactions};
use sizes::ControlSizes;
pub(crate) use sizes::bytes_in_log;

/// One kind of state that lives in control batches. `tail` is always the offset below which the log is synced.
pub(crate) trait ControlState {
    /// The key of its control records.
    fn key(&self) -> &'static [u8];

    /// Applies a control batch that was appended or recovered. It gets every control batch, also those without a record of its key.
    fn apply(&mut self, batch: &Batch, tail: Offset);

    /// The value of a control record with the changes that the log does not have yet. It is empty if there are none. If they are large,
    /// it has only some, and the others stay due.
    fn due(&self, now: Nanos) -> Vec<u8>;

    /// Appends the sections of a summary with the state that is valid if a crash truncates the log at `tail`.
    /// [`crate::summary`] lists the tags.
    fn write_summary(&self, tail: Offset, out: &mut Vec<u8>);

    /// Replaces the state by what [`Self::write_summary`] wrote, or by the empty state if the bytes cannot be decoded. It gets every
    /// section, also those with other tags.
    fn read_summary(&mut self, tag: u32, section: &[u8]);

    /// The log was truncated at `end`. What was written from there on becomes due again.
    fn truncate(&mut self, end: Offset);

    /// Retention wants to remove the log below `offset`, so what was last written there becomes due. Returns whether recovery can
    /// already do without that part of the log.
    fn prepare_removal_below(&mut self, offset: Offset, tail: Offset) -> bool;

    /// Makes the whole state due, because batches of the log are missing.
    fn mark_all_due(&mut self);

    /// Bytes of memory that the state takes.
    fn bytes(&self) -> u64;

    /// The offset after the last control batch that it has applied; 0 if there was none.
    fn written_to(&self) -> Offset;
}

/// Every kind of control state of one shard. Its methods call the [`ControlState`] method of the same name on each.
#[derive(Clone, Debug, Default)]
pub(crate) struct ControlStates {
    pub(crate) named_subscriptions: NamedSubscriptions,
    pub(crate) groups: Groups,
    pub(crate) table: Table,
    pub(crate) snapshots: Snapshots,
    pub(crate) deletions: Deletions,
    pub(crate) fences: Fences,
    pub(crate) transactions: Transactions,
    sizes: ControlSizes,
    /// The batches with groups that share consumers have used, which `sizes` leaves out. Each of their requests may cost a batch, so no
    /// allowance could cover them.
    pub(crate) share_group_sizes: ControlSizes,
}

impl ControlStates {
    fn all(&self) -> [&dyn ControlState; 7] {
        let Self {
            named_subscriptions,
            groups,
            table,
            snapshots,
            deletions,
            fences,
            transactions,
            sizes: _,
            share_group_sizes: _,
        } = self;
        [
            named_subscriptions,
            groups,
            table,
            snapshots,
            deletions,
            fences,
            transactions,
        ]
    }

    fn all_mut(&mut self) -> [&mut dyn ControlState; 7] {
        let Self {
            named_subscriptions,
            groups,
            table,
            snapshots,
            deletions,
            fences,
            transactions,
            sizes: _,
            share_group_sizes: _,
        } = self;
        [
            named_subscriptions,
            groups,
            table,
            snapshots,
            deletions,
            fences,
            transactions,
        ]
    }

    pub(crate) fn apply(&mut self, batch: &Batch, tail: Offset) {
        for state in self.all_mut() {
            state.apply(batch, tail);
        }
        // These batches come with records, and must not use up the allowance of the groups.
        if matches!(batch.control_key(), Some(PART_KEY | MARKER_KEY | PAGE_KEY)) {
            return;
        }
        if has_share_group(batch) {
            self.share_group_sizes.add(batch.next_offset(), batch.len());
        } else {
            self.sizes.add(batch.next_offset(), batch.len());
        }
    }

    /// Applies a batch that is synced already.
    pub(crate) fn replay(&mut self, batch: &Batch) {
        self.apply(batch, batch.base_offset());
        self.transactions.sync_to(batch.next_offset());
    }

    /// See [`Shard::bytes_beside_records`](crate::Shard::bytes_beside_records).
    pub(crate) fn bytes_beside_records(&self, from: Offset, allowance: u64) -> u64 {
        let bytes = self.bytes_in_log_from(from);
        if self.groups.protects_below(from) {
            bytes
        } else {
            bytes.min(allowance)
        }
    }

    /// See [`Shard::first_unfinished`](crate::Shard::first_unfinished).
    pub(crate) fn first_unfinished(&self) -> Option<Offset> {
        let of_names = self.named_subscriptions.lowest_committed();
        of_names.into_iter().chain(self.groups.lowest_position()).min()
    }

    /// The bytes of the control batches at `from` and after it.
    pub(crate) fn bytes_in_log_from(&self, from: Offset) -> u64 {
        let of_share_groups = self.share_group_sizes.bytes_from(from);
        self.sizes.bytes_from(from).saturating_add(of_share_groups)
    }

    /// A control batch with one record for each state that has changes due; `None` if none has.
    pub(crate) fn due(&self, now: Nanos) -> Option<IncomingBatch> {
        let values = self.all().map(|state| (state.key(), state.due(now)));
        let mut due = values.iter().filter(|(_, value)| !value.is_empty()).peekable();
        // An idle shard allocates nothing.
        due.peek()?;
        IncomingBatch::control_records(now, due.map(|(key, value)| (*key, &value[..])))
    }

    pub(crate) fn write_summary(&self, tail: Offset, out: &mut Vec<u8>) {
        for state in self.all() {
            state.write_summary(tail, out);
        }
        if !self.sizes.is_empty() {
            write_section(out, CONTROL_SIZES, |out| self.sizes.write_summary(tail, out));
        }
        if !self.share_group_sizes.is_empty() {
            write_section(out, SHARE_GROUP_SIZES, |out| {
                self.share_group_sizes.write_counted_summary(tail, out);
            });
        }
    }

    /// Reads the state whose section has this tag. An unknown tag is skipped.
    pub(crate) fn read_summary(&mut self, tag: u32, section: &[u8]) {
        for state in self.all_mut() {
            state.read_summary(tag, section);
        }
        if tag == CONTROL_SIZES {
            self.sizes.read_summary(section);
        } else if tag == SHARE_GROUP_SIZES {
            self.share_group_sizes.read_counted_summary(section);
        }
    }

    pub(crate) fn truncate(&mut self, end: Offset) {
        for state in self.all_mut() {
            state.truncate(end);
        }
        self.sizes.truncate(end);
        self.share_group_sizes.truncate(end);
    }

    pub(crate) fn prepare_removal_below(&mut self, offset: Offset, tail: Offset) -> bool {
        // Every state is told, also after the first one has said no.
        let ready = self
            .all_mut()
            .map(|state| state.prepare_removal_below(offset, tail));
        !ready.contains(&false)
    }

    pub(crate) fn mark_all_due(&mut self) {
        for state in self.all_mut() {
            state.mark_all_due();
        }
    }

    /// This is read for every stored batch, so it makes no dynamic call.
    pub(crate) fn bytes(&self) -> u64 {
        let Self {
            named_subscriptions,
            groups,
            table,
            snapshots,
            deletions,
            fences,
            transactions,
            sizes: _,
            share_group_sizes: _,
        } = self;
        named_subscriptions.bytes()
            + groups.bytes()
            + table.bytes()
            + snapshots.bytes()
            + deletions.bytes()
            + fences.bytes()
            + transactions.bytes()
    }

    pub(crate) fn written_to(&self) -> Offset {
        let ends = self.all().map(ControlState::written_to);
        ends.into_iter().fold(Offset::ZERO, Offset::max)
    }
}
