//! What a group borrows from its shard.

use alloc::vec::Vec;

use felix_wire::Offset;

use crate::{
    compaction::Snapshot, cursors::Cursors, effect::Effect, history::History, transactions::Transactions,
};

/// The parts of a shard that a group uses during one operation.
pub(crate) struct Context<'a> {
    pub(crate) history: &'a History,
    /// `None` unless the shard is compacted, and has had a round.
    pub(crate) snapshot: Option<&'a Snapshot>,
    /// Users have deleted the records below this offset.
    pub(crate) deleted_below: Offset,
    pub(crate) transactions: &'a Transactions,
    pub(crate) cursors: &'a mut Cursors,
    pub(crate) effects: &'a mut Vec<Effect>,
    /// A group's cursor was the last one that blocked publishers, and no longer does.
    pub(crate) has_unblocked: bool,
}

impl Context<'_> {
    pub(super) const fn tail(&self) -> Offset {
        self.history.tail().offset
    }

    /// New records are dispatched only below this offset.
    pub(super) fn stable_offset(&self) -> Offset {
        self.transactions.stable_offset(self.tail())
    }
}
