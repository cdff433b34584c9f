//! Keeps the broker within its memory limit when many clients use memory that they were promised earlier.
//!
//! Neither QUIC nor TCP can take back a window. So a connection whose window has shrunk may hold more than the budget counts for it, an
//! *overcommit*. Most never use it, and setting it aside would let idle clients slow down all others. So the broker watches its real
//! memory instead. When little is left, it closes connections until the remaining overcommits fit.

use std::{fs, time::Duration};

use super::{ControlGroups, shares};

/// The most bytes that a lane can receive in a millisecond.
const LANE_BYTES_PER_MILLI: u64 = 2 << 20;
/// The most bytes that the kernel can receive in a millisecond, which needs no lane. That is 100 Gbit/s.
const NETWORK_BYTES_PER_MILLI: u64 = 12 << 20;
/// The bounds of the time between two checks.
const MIN_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// The fields of `memory.stat` for what the kernel cannot reclaim. Version 1 of control groups calls the first one `total_rss`.
const UNRECLAIMABLE: [&str; 5] = ["anon", "total_rss", "shmem", "sock", "slab_unreclaimable"];

/// What one connection may hold beyond its part of the budget.
pub struct Overcommit {
    /// An upper bound of that memory.
    pub bytes: u64,
    /// Closes the connection.
    pub close: Box<dyn FnOnce()>,
}

/// The real memory of the broker's control group at one moment.
#[derive(Debug)]
pub struct MemoryPressure {
    limit: u64,
    /// Bytes that are left below the limit. The page cache counts as free.
    free: u64,
}

impl MemoryPressure {
    /// Reads the limit too, because a running pod can be resized.
    pub fn read(groups: &ControlGroups) -> Self {
        let Some((limit, group)) = groups.lowest_limit() else {
            return Self {
                limit: u64::MAX,
                free: u64::MAX,
            };
        };
        let stat = fs::read_to_string(group.join("memory.stat")).unwrap_or_default();
        let free = limit.saturating_sub(unreclaimable(&stat));
        Self { limit, free }
    }

    /// If memory is short, closes the largest overcommits until the others fit into half of what is free. Returns how many it closed.
    pub fn relieve(&self, overcommits: impl FnOnce() -> Vec<Overcommit>) -> u64 {
        if self.free >= shares::GUARD_FREE.of(self.limit) {
            return 0;
        }
        let mut overcommits = overcommits();
        overcommits.sort_unstable_by_key(|overcommit| overcommit.bytes);
        let mut sum = 0;
        let mut closed = 0;
        for overcommit in overcommits {
            sum += overcommit.bytes;
            if sum > self.free / 2 {
                (overcommit.close)();
                closed += 1;
            }
        }
        closed
    }

    /// The time until the next check, in which clients cannot fill more than half of what is free.
    pub fn pause(&self, lanes: usize, sockets_may_overcommit: bool) -> Duration {
        let mut rate = LANE_BYTES_PER_MILLI * lanes.max(1) as u64;
        if sockets_may_overcommit {
            rate = rate.max(NETWORK_BYTES_PER_MILLI);
        }
        Duration::from_millis(self.free / 2 / rate).clamp(MIN_PAUSE, MAX_PAUSE)
    }
}

fn unreclaimable(stat: &str) -> u64 {
    let fields = stat.lines().filter_map(|line| line.split_once(' '));
    fields
        .filter(|(name, _)| UNRECLAIMABLE.contains(name))
        .filter_map(|(_, bytes)| bytes.parse::<u64>().ok())
        .sum()
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// Which of these overcommits are closed at a limit of 800 bytes.
    fn closed(free: u64, overcommits: &[u64]) -> Vec<u64> {
        let (sender, closed) = mpsc::channel();
        let overcommit = |&bytes: &u64| {
            let sender = sender.clone();
            let close = Box::new(move || sender.send(bytes).unwrap());
            Overcommit { bytes, close }
        };
        MemoryPressure { limit: 800, free }.relieve(|| overcommits.iter().map(overcommit).collect());
        closed.try_iter().collect()
    }

    #[test]
    fn only_near_the_limit_the_largest_overcommits_are_closed_until_the_others_fit() {
        let overcommits = [5000, 10, 0, 30, 20];
        assert!(closed(100, &overcommits).is_empty());
        assert_eq!(closed(99, &overcommits), [30, 5000]);
        assert_eq!(closed(0, &overcommits), [10, 20, 30, 5000]);
    }

    #[test]
    fn it_follows_a_resized_pod_and_the_limit_for_throttling() {
        let root = tempfile::tempdir().unwrap();
        let write = |name, text| fs::write(root.path().join(name), text).unwrap();
        write("memory.stat", "anon 700\n");
        write("memory.max", "max\n");
        write("memory.high", "max\n");
        let groups = ControlGroups::new(root.path(), "0::/\n");
        assert_eq!(MemoryPressure::read(&groups).pause(16, true), MAX_PAUSE);
        for (name, limit, free) in [
            ("memory.max", "800", 100),
            ("memory.max", "2000", 1300),
            ("memory.high", "900", 200),
        ] {
            write(name, limit);
            assert_eq!(MemoryPressure::read(&groups).free, free);
        }
    }

    #[test]
    fn the_page_cache_counts_as_free_in_both_versions_of_control_groups() {
        let version_1 = "cache 9000\nrss 100\nrss_huge 50\nshmem 2\ntotal_rss 100\ntotal_shmem 2\n";
        let version_2 =
            "anon 100\nfile 9000\nsock 30\nanon_thp 50\nslab_reclaimable 700\nslab_unreclaimable 4\n";
        assert_eq!([version_1, version_2].map(unreclaimable), [102, 134]);
    }
}
