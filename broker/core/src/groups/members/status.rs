//! What a member is told in its statuses, and when: how many of its changes are stored, and whether records wait.

use alloc::{collections::VecDeque, vec::Vec};
use core::time::Duration;

use felix_wire::{GroupStatus, Offset};

use crate::groups::output::Frames;

/// The least time between two statuses if the backlog has come or gone. Under load it may do so with each batch.
const BACKLOG_INTERVAL: Duration = Duration::from_millis(10);
/// The least time between two statuses if only more is stored.
const STORED_INTERVAL: Duration = Duration::from_millis(100);
/// The time between two statuses if nothing has changed.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);

/// Each settle or reply frame is one *change*, and so is the member's leave.
#[derive(Clone, Debug, Default)]
pub(crate) struct Status {
    /// The number of its settle and reply frames.
    settles: u64,
    /// How many of its changes are synced.
    stored: u64,
    /// The end of a control batch that is not synced yet, and the number of its changes in that batch.
    in_write: Option<(Offset, u64)>,
    /// Its postponements whose storing is deferred: the number of frames before each, and when it ends. Both rise.
    deferred: VecDeque<(u64, Duration)>,
    /// The status as the member knows it, and when the last status frame was sent.
    told: GroupStatus,
    told_at: Option<Duration>,
    /// The longest time between two statuses, if the member needs them more often than others.
    heartbeat: Option<Duration>,
}

impl Status {
    pub(crate) const fn count_settle_frame(&mut self) {
        self.settles += 1;
    }

    pub(crate) const fn was_sent(&self) -> bool {
        self.told_at.is_some()
    }

    /// Whether the member was told that all its settle and reply frames are stored.
    pub(crate) const fn has_confirmed_all(&self) -> bool {
        self.told.stored == self.settles
    }

    /// A member with key order begins jobs only while it hears from the shard.
    pub(super) fn send_heartbeats(&mut self, session_timeout: Duration) {
        self.heartbeat = Some(BACKLOG_INTERVAL.max(session_timeout / 4));
    }

    /// The current settle frame has a postponement that a crash may undo. It does not count as stored until that has ended, so
    /// that the member would send it again.
    pub(crate) fn withhold_confirmation(&mut self, until: Duration) {
        // Whole seconds keep the list short.
        let until = Duration::from_secs(until.as_secs() + 1);
        if self.deferred.back().is_none_or(|(_, last)| *last < until) {
            self.deferred.push_back((self.settles, until));
        }
    }

    pub(crate) fn forget_ended_postponements(&mut self, now: Duration) {
        while self.deferred.pop_front_if(|(_, until)| *until <= now).is_some() {}
    }

    /// Lets the deferred postponements count as stored with the next entry, which has to have them. Returns whether there are any.
    pub(crate) fn await_deferred_postponements(&mut self) -> bool {
        let Some(&(frames, _)) = self.deferred.front() else {
            return false;
        };
        self.deferred.clear();
        self.stored = self.stored.min(frames);
        self.in_write = None;
        true
    }

    /// A control batch that ends at `end` has all changes so far.
    pub(super) fn mark_written(&mut self, end: Offset, is_leaving: bool) {
        // The member keeps waiting for an earlier batch that is not synced yet. If it always waited for the newest one, a slow disk
        // would never confirm anything.
        self.in_write
            .get_or_insert_with(|| (end, self.settles + u64::from(is_leaving)));
    }

    pub(super) fn truncate(&mut self, end: Offset) {
        self.in_write.take_if(|(written_to, _)| *written_to > end);
    }

    /// The log is synced up to `tail`. Returns whether more changes are stored now.
    pub(super) fn confirm_synced(&mut self, tail: Offset, is_all_stored: bool, is_leaving: bool) -> bool {
        let synced = self.in_write.take_if(|(end, _)| *end <= tail);
        let stored = if is_all_stored {
            self.settles + u64::from(is_leaving)
        } else {
            synced.map_or(0, |(_, changes)| changes)
        };
        let has_grown = stored > self.stored;
        self.stored = self.stored.max(stored);
        has_grown
    }

    /// The log has all of the group's state.
    pub(super) fn confirm_settle_frames(&mut self) {
        self.stored = self.stored.max(self.settles);
    }

    /// Adds a status to the frames if one is due. Returns whether the member has left, and that is stored.
    pub(super) fn add_to(
        &mut self,
        frames: &mut Frames,
        of_group: GroupStatus,
        is_all_stored: bool,
        is_leaving: bool,
    ) -> bool {
        if is_all_stored {
            self.stored = self.settles + u64::from(is_leaving);
        }
        if !frames.jobs.is_empty() || frames.fetched.is_some() {
            self.told.backlog = of_group.backlog;
        }
        if frames.fetched.as_ref().is_some_and(Vec::is_empty) {
            self.told.isolated = 0;
        }
        frames.backlog = of_group.backlog;
        let has_left = is_leaving && self.stored > self.settles;
        if has_left || self.due_at(of_group) <= frames.now {
            self.told = self.own(of_group);
            self.told_at = Some(frames.now);
            frames.status = Some(self.told);
        }
        has_left
    }

    /// The member's own status, from that of its group.
    fn own(&self, of_group: GroupStatus) -> GroupStatus {
        let frames = self.deferred.front().map_or(self.settles, |(frames, _)| *frames);
        GroupStatus {
            stored: self.stored.min(frames),
            ..of_group
        }
    }

    /// When the member has to be sent a status.
    pub(super) fn due_at(&self, of_group: GroupStatus) -> Duration {
        let status = self.own(of_group);
        let Some(last) = self.told_at else {
            return Duration::ZERO;
        };
        if (status.isolated > 0) != (self.told.isolated > 0) {
            return Duration::ZERO;
        }
        let interval = if (status.backlog > 0) != (self.told.backlog > 0) {
            BACKLOG_INTERVAL
        } else if status.stored != self.told.stored {
            STORED_INTERVAL
        } else {
            STATUS_INTERVAL
        };
        last + self
            .heartbeat
            .map_or(interval, |heartbeat| heartbeat.min(interval))
    }
}
