//! The time of a group's current operation, and the one timer for all its sessions, delays and requests.

use core::time::Duration;

use super::clocks::Clocks;

/// The timer ends at most once in this time, because the group then visits all its members and requests.
const RESOLUTION: Duration = Duration::from_millis(10);

/// The default is the timer of a group that was read from the log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Timer {
    now: Option<Duration>,
    wall: Duration,
    ends_at: Duration,
}

impl Timer {
    pub(crate) fn new(now: Duration) -> Self {
        Self {
            now: Some(now),
            ..Self::default()
        }
    }

    /// The time of the latest operation.
    pub(crate) fn now(&self) -> Duration {
        self.now.unwrap_or_default()
    }

    /// The wall time of the latest operation.
    pub(crate) const fn wall(&self) -> Duration {
        self.wall
    }

    pub(crate) fn wall_millis(&self) -> u64 {
        u64::try_from(self.wall.as_millis()).unwrap_or(u64::MAX)
    }

    /// Whether the group was read from the log and not used since. Its delays then end at wall times.
    pub(crate) const fn is_recovered(&self) -> bool {
        self.now.is_none()
    }

    /// No session, delay or request ends before this time.
    pub(crate) const fn ends_at(&self) -> Duration {
        self.ends_at
    }

    /// An operation begins. The time never goes back.
    pub(crate) fn advance(&mut self, now: Duration, clocks: Clocks) {
        let now = self.now().max(now);
        self.now = Some(now);
        self.wall = clocks.wall_at(now);
    }

    /// All that was due is done, and the rest ends at `earliest` or later.
    pub(crate) fn restart(&mut self, earliest: Duration) {
        self.ends_at = earliest.max(self.now() + RESOLUTION);
    }

    pub(crate) fn end_by(&mut self, time: Duration) {
        self.ends_at = self.ends_at.min(time);
    }

    pub(crate) fn end_by_wall_time(&mut self, wall: Duration) {
        let wait = wall.saturating_sub(self.wall).max(RESOLUTION);
        self.end_by(self.now().saturating_add(wait));
    }

    pub(crate) const fn end_at_once(&mut self) {
        self.ends_at = Duration::ZERO;
    }
}
