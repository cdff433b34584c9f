//! An entry of the log, apart from its bytes: what the header, the members and the ledger of a group have put into it.

use alloc::vec::Vec;
use core::{ops::Range, time::Duration};

use felix_wire::{GapReason, Generation, GroupKind, MemberId, Offset};

use crate::groups::{
    GroupConfig,
    clocks::Clocks,
    group::Group,
    header::Origin,
    ledger::{ALL_OFFSETS, LedgerEntry},
    queue::Queue,
    users::Users,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) is_whole: bool,
    pub(super) generation: Generation,
    pub(super) kind: GroupKind,
    pub(super) users: Users,
    /// The group no longer waits for the ancestors of its shard.
    pub(super) has_passed_cuts: bool,
    /// The default in a delta. The cutoff is also 0 once the group has passed it.
    pub(super) origin: Origin,
    /// The unconfirmed gaps of all members, joined into one.
    pub(super) gap: Option<(Range<Offset>, GapReason)>,
    /// With their session timeouts in milliseconds. A delta has those that have changed.
    pub(super) members: Vec<(MemberId, u32)>,
    pub(super) ledger: LedgerEntry,
}

/// The wall time of a group's latest operation, or of its last entry if it has had none since recovery.
pub(super) fn wall_time(queue: &Queue, clocks: Clocks) -> Duration {
    if queue.timer.is_recovered() {
        queue.ledger.storage().time()
    } else {
        clocks.wall_at(queue.timer.now())
    }
}

/// The wall time `time` on the clock that a group's delays use. A clock that has gone back must not prolong them.
pub(super) fn time_of_delays(queue: &Queue, clocks: Clocks, time: Duration) -> Duration {
    if queue.timer.is_recovered() {
        time.max(queue.ledger.storage().time())
    } else {
        clocks.monotonic_at(time).max(queue.timer.now())
    }
}

impl Entry {
    /// A group's next entry, at the wall time `time`.
    pub(super) fn next(queue: &Queue, clocks: Clocks, time: Duration) -> Self {
        if !queue.ledger.storage().has_base() {
            return Self::whole(queue, ALL_OFFSETS.end, clocks, time);
        }
        let ledger = LedgerEntry::delta(&queue.ledger, time, time_of_delays(queue, clocks, time));
        Self::delta(queue, queue.members.changes(), ledger)
    }

    /// The whole state that is valid in a log that ends at `end`, at the wall time `time`.
    pub(super) fn whole(queue: &Queue, end: Offset, clocks: Clocks, time: Duration) -> Self {
        let ledger = LedgerEntry::whole(&queue.ledger, end, time, time_of_delays(queue, clocks, time));
        let mut origin = *queue.header.origin();
        if origin.cutoff <= ledger.open.start {
            origin.cutoff = Offset::ZERO;
        }
        Self {
            is_whole: true,
            origin,
            ..Self::delta(queue, queue.members.to_store(), ledger)
        }
    }

    fn delta(queue: &Queue, members: Vec<(MemberId, u32)>, ledger: LedgerEntry) -> Self {
        let header = &queue.header;
        Self {
            is_whole: false,
            generation: header.config().generation,
            kind: header.config().kind,
            users: header.users(),
            has_passed_cuts: header.has_passed_cuts(),
            origin: Origin::default(),
            gap: queue.members.unconfirmed_gap(),
            members,
            ledger,
        }
    }

    /// Whether this is a delta, and a summary has given the group a later state.
    pub(super) fn is_included_in(&self, group: &Group) -> bool {
        !self.is_whole
            && self.generation == group.config().generation
            && self.ledger.is_included_in(&group.queue().ledger)
    }

    /// The group after this entry. `former` is what recovery has found for its name so far.
    pub(super) fn apply_to(self, former: Option<Group>) -> Group {
        let config = GroupConfig {
            generation: self.generation,
            kind: self.kind,
            window: None,
            start: None,
        };
        let base = former.filter(|group| {
            !self.is_whole && *group.config() == config && self.ledger.builds_on(&group.queue().ledger)
        });
        let lacks_entries = base.is_none() && !self.is_whole;
        let mut group = base.unwrap_or_else(|| Group::recovered(config));
        let queue = group.queue_mut();
        if lacks_entries {
            queue.ledger.storage_mut().note_missing_entries();
        }
        queue
            .header
            .recover(self.users, self.origin, self.has_passed_cuts);
        queue.members.recover(&self.members, self.gap);
        queue.ledger.recover(self.ledger);
        group
    }
}
