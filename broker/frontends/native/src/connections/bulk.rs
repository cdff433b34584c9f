//! Admits the connections that clients open for bulk traffic. They only gain speed, so they are declined long before any other.

use felix_broker_service::{
    memory::{Budget, Permit, Pool},
    sockets::{LARGE_STREAM_WINDOW, STREAM_WINDOW},
};
use felix_quic::Purpose;

use super::{Connections, windows::Activity};

/// With a smaller part of the memory for busy sockets, a connection would gain little from TCP.
const BUFFER_BYTES: u64 = 512 << 10;
/// Beyond this part of any limit of connections or open shards, the memory is left to other clients. A client also needs its
/// connection and its subscriptions twice while it moves.
const MAX_USED_RATIO: f64 = 0.5;

/// Has one permit for each connection for bulk.
pub(super) fn permits(budget: &Budget) -> Pool {
    Pool::new((budget.sockets.large / BUFFER_BYTES) as usize)
}

/// The permits for parking that one publisher of such a connection needs.
pub(super) fn parking_permits(purpose: Purpose) -> u64 {
    if purpose == Purpose::LargeWindows {
        (LARGE_STREAM_WINDOW / STREAM_WINDOW).into()
    } else {
        1
    }
}

impl Connections {
    /// The permit that a connection holds for its purpose, or `None` if it is declined.
    pub fn try_admit(&self, purpose: Purpose, used_ratio: f64) -> Option<Permit> {
        if !purpose.is_bulk() {
            return Some(self.bulk.empty_permit());
        }
        let lacks_windows = purpose == Purpose::LargeWindows && !self.has_room_for_large_windows();
        if used_ratio >= MAX_USED_RATIO || lacks_windows {
            return None;
        }
        self.bulk.try_acquire()
    }

    /// The connection's own window still bounds its memory, so large windows for its streams help only if that one is large too.
    fn has_room_for_large_windows(&self) -> bool {
        let registry = self.registry.lock();
        registry.receive.of(Activity::Busy) >= 2 * u64::from(STREAM_WINDOW)
            && registry.parking.has_room(parking_permits(Purpose::LargeWindows))
    }
}
