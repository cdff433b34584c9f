//! The records that the groups of a shard have missed or are about to, so that the broker can say who loses records.

use alloc::vec::Vec;
use core::{mem, ops::Range};

use felix_wire::{Offset, SubscriptionName};

use super::{Groups, context::Context, records::Missed};

impl Groups {
    /// False if there is certainly nothing [`Missed`] to take.
    pub fn may_have_missed(&self) -> bool {
        !self.is_empty() || !self.missed_by_deleted.is_empty()
    }

    /// See [`ClientAccess::take_missed_by_groups`](crate::ClientAccess::take_missed_by_groups).
    pub(crate) fn take_missed(&mut self, context: &Context<'_>) -> Vec<Missed> {
        let mut missed = mem::take(&mut self.missed_by_deleted);
        for (name, group) in &mut self.groups {
            group.queue_mut().take_missed(name, context, &mut missed);
        }
        missed
    }

    /// The offsets below the shard's `first` one that each group still needs. They count as [`Missed`] once a member gets their gap.
    pub fn overtaken(&self, first: Offset) -> impl Iterator<Item = (&SubscriptionName, Range<Offset>)> {
        let all = self.groups.iter();
        all.filter_map(move |(name, group)| Some((name, group.overtaken(first)?)))
    }
}
