//! The ticks of a broker, which all its replicas share.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use felix_wire::Nanos;

use super::preferred_leader::TRANSFERS_PER_TICK;

/// Quiescent replicas get one tick in this number.
const QUIESCENT_INTERVAL: u64 = 10;

/// Decides which ticks are for quiescent replicas too. A broker has one.
#[derive(Debug, Default)]
pub struct TickSchedule {
    ticks: AtomicU64,
    peers_version: AtomicU64,
}

impl TickSchedule {
    /// The next tick. `peers_version` has to change whenever a shard gets another leader or a broker is lost.
    pub fn next(&self, now: Nanos, peers_version: u64) -> Tick {
        let is_due = self
            .ticks
            .fetch_add(1, Relaxed)
            .is_multiple_of(QUIESCENT_INTERVAL);
        Tick {
            now,
            includes_quiescent: self.peers_version.swap(peers_version, Relaxed) != peers_version || is_due,
            transfer_permits: TRANSFERS_PER_TICK,
        }
    }
}

/// One tick of a broker, which is passed from replica to replica.
#[derive(Debug)]
pub struct Tick {
    pub(super) now: Nanos,
    includes_quiescent: bool,
    /// The transfers to preferred replicas that may still start in this tick.
    pub(super) transfer_permits: u32,
}

impl Tick {
    /// Whether quiescent replicas get this tick too.
    pub const fn includes_quiescent(&self) -> bool {
        self.includes_quiescent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_among_the_peers_ticks_quiescent_replicas_at_once() {
        let schedule = TickSchedule::default();
        let for_all = (0..25).filter(|tick| schedule.next(Nanos(1), tick / 13).includes_quiescent());
        assert!(for_all.eq([0, 10, 13, 20]));
    }
}
