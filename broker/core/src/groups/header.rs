//! What a group is, apart from its offsets and members: its settings, its users, and where it has begun.

use core::time::Duration;

use felix_wire::{Nanos, Offset, SlowPolicy, Start};

use super::{GroupConfig, clocks::to_nanos, ledger::Storage, users::Users};

/// Where a group has begun.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Origin {
    /// The group gets the records from this time on, if its start was a time or the next record. A shard that hears of the group
    /// late begins there.
    pub(crate) begins_at: Option<Nanos>,
    /// The horizon of the snapshot with which the group has begun at offset 0; otherwise 0.
    pub(crate) first_horizon: Offset,
    /// The [cutoff](crate::ReaderStart::cutoff) with which the group has begun.
    pub(crate) cutoff: Offset,
}

/// The time of the first records that a group gets, if it takes this start at the time `wall`.
pub(crate) fn time_of(start: Start, wall: Duration) -> Option<Nanos> {
    match start {
        Start::Latest => Some(to_nanos(wall)),
        Start::Time(time) => Some(time),
        Start::Earliest | Start::Offset(_) => None,
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Header {
    config: GroupConfig,
    users: Users,
    origin: Origin,
    /// The group no longer waits for the ancestors of its shard.
    has_passed_cuts: bool,
}

impl Header {
    pub(crate) const fn new(config: GroupConfig, users: Users, origin: Origin) -> Self {
        Self {
            config,
            users,
            origin,
            has_passed_cuts: false,
        }
    }

    pub(crate) const fn config(&self) -> &GroupConfig {
        &self.config
    }

    pub(crate) const fn has_log(&self) -> bool {
        self.config.window.is_none()
    }

    /// `None` for a stream with a log.
    pub(crate) fn policy(&self) -> Option<SlowPolicy> {
        self.config.window.map(|(policy, _)| policy)
    }

    pub(crate) const fn users(&self) -> Users {
        self.users
    }

    pub(crate) const fn origin(&self) -> &Origin {
        &self.origin
    }

    pub(crate) const fn has_passed_cuts(&self) -> bool {
        self.has_passed_cuts
    }

    pub(crate) const fn pass_cuts(&mut self) {
        self.has_passed_cuts = true;
    }

    pub(crate) fn add_users(&mut self, users: Users, storage: &mut Storage) {
        let all = self.users.with(users);
        if all != self.users {
            self.users = all;
            storage.mark_due();
        }
    }

    /// Returns false if it is that low already.
    pub(crate) fn lower_first_horizon(&mut self, offset: Offset, storage: &mut Storage) -> bool {
        if self.origin.first_horizon <= offset {
            return false;
        }
        self.origin.first_horizon = offset;
        storage.write_whole();
        true
    }

    /// The group begins again.
    pub(crate) const fn reset(&mut self, origin: Origin) {
        self.config.start = None;
        self.origin = origin;
        self.has_passed_cuts = false;
    }

    /// Applies an entry of the log. That of a delta has the default origin, which changes nothing.
    pub(crate) fn recover(&mut self, users: Users, origin: Origin, has_passed_cuts: bool) {
        self.users = users;
        self.has_passed_cuts |= has_passed_cuts;
        self.origin = Origin {
            begins_at: origin.begins_at.or(self.origin.begins_at),
            first_horizon: origin.first_horizon.max(self.origin.first_horizon),
            cutoff: origin.cutoff.max(self.origin.cutoff),
        };
    }
}
