//! How much memory one copy of a shard's state takes.

use crate::control::ControlStates;
use crate::known_ids::KnownIds;
use crate::producers::Producers;

/// The bytes of each kind of state that a shard holds beside its records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StateSize {
    /// Named subscriptions, groups without their postponed records, the table, the lists of a snapshot's parts, open transactions, and
    /// the index of aborted ones.
    pub control: u64,
    /// The postponed records of groups.
    pub postponed: u64,
    /// The ids of records.
    pub ids: u64,
    /// Producers without a publisher, and ended transactions. Only these can be forgotten.
    pub producers: u64,
}

impl StateSize {
    pub(crate) fn of(control: &ControlStates, ids: &KnownIds, producers: &Producers) -> Self {
        let postponed = control.groups.postponed_bytes();
        let ended = control.transactions.ended_bytes();
        Self {
            control: control.bytes() - postponed - ended,
            postponed,
            ids: ids.bytes(),
            producers: producers.absent_bytes() + ended,
        }
    }
}
