//! Converts between the monotonic time of a group's timers and the wall time, which is the only one that outlives a leader.

use core::time::Duration;

use felix_wire::Nanos;

/// Both clocks, read at the same moment. The wall time counts from 1970.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clocks {
    pub(crate) monotonic: Duration,
    pub(crate) wall: Duration,
}

impl Clocks {
    pub(crate) const fn wall_at(self, monotonic: Duration) -> Duration {
        self.wall.saturating_add(monotonic).saturating_sub(self.monotonic)
    }

    pub(crate) const fn monotonic_at(self, wall: Duration) -> Duration {
        self.monotonic.saturating_add(wall).saturating_sub(self.wall)
    }
}

pub(crate) const fn since_1970(time: Nanos) -> Duration {
    Duration::from_nanos(time.0)
}

pub(crate) fn to_nanos(since_1970: Duration) -> Nanos {
    Nanos(u64::try_from(since_1970.as_nanos()).unwrap_or(u64::MAX))
}
