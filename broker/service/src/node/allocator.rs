//! Lets glibc's allocator keep freed memory. By default it returns the memory of batches to the kernel and takes it again, which costs
//! a page fault for each 4 KiB.
#![allow(unsafe_code, reason = "no library has mallopt and malloc_trim")]

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod trimming;

use crate::{
    base::{
        memory::{self, Budget, shares},
        settings::Settings,
    },
    net::lanes,
};

/// The threads beside the lanes that get an arena of their own: those of logs, reads, peers and HTTP. Further ones share arenas.
const OTHER_THREADS: u64 = 18;
/// The most free memory that an arena keeps, in bytes. It is several times what a publisher has in flight.
const MAX_KEPT: u64 = 32 << 20;
/// Below this, large batches would be mapped one by one, and glibc's defaults are better.
const MIN_KEPT: u64 = 4 << 20;

/// Tunes the allocator of the whole process, so a program that embeds a broker does not get this. Call it before any thread starts.
pub fn tune_allocator(settings: &Settings) {
    let budget = settings
        .memory_budget
        .map_or_else(Budget::of_this_process, |budget| budget.0);
    let reserve = memory::limit().map(|limit| limit.saturating_sub(budget));
    if let Some(tuning) = Tuning::new(lanes::count(settings), reserve) {
        tuning.apply();
    }
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    trimming::start();
}

/// How much free memory the allocator keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Tuning {
    arenas: u64,
    /// Bytes at the top of each arena.
    kept: u64,
}

impl Tuning {
    /// All arenas together keep at most half of `reserve`, which is what the memory limit leaves beside the budget. `None` if that is
    /// too little.
    fn new(lanes: u8, reserve: Option<u64>) -> Option<Self> {
        let arenas = u64::from(lanes) + OTHER_THREADS;
        let kept = reserve.map_or(MAX_KEPT, |reserve| {
            MAX_KEPT.min(shares::KEPT_BY_ALLOCATOR.of(reserve) / arenas)
        });
        (kept >= MIN_KEPT).then_some(Self { arenas, kept })
    }

    /// Has no effect if the user tunes the allocator through variables.
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    fn apply(self) {
        let is_tunable = |name: &str| name == "GLIBC_TUNABLES" || name.starts_with("MALLOC_");
        if std::env::vars_os().any(|(name, _)| name.to_str().is_some_and(is_tunable)) {
            return;
        }
        for (parameter, value) in [
            (libc::M_ARENA_MAX, self.arenas),
            (libc::M_TRIM_THRESHOLD, self.kept),
            // Setting the other threshold stops glibc from raising this one. glibc itself keeps it at half of the other.
            (libc::M_MMAP_THRESHOLD, self.kept / 2),
        ] {
            // SAFETY: the call takes two integers, and changes the allocator's parameters under its lock.
            unsafe { libc::mallopt(parameter, value as libc::c_int) };
        }
    }

    #[cfg(not(all(target_os = "linux", target_env = "gnu")))]
    fn apply(self) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_arenas_keep_at_most_half_of_the_reserve() {
        for (lanes, reserve) in [(2, 256 << 20), (2, 512 << 20), (64, 1 << 30), (2, 64 << 30)] {
            let Tuning { arenas, kept } = Tuning::new(lanes, Some(reserve)).unwrap();
            assert!(arenas * kept <= reserve / 2 && kept <= MAX_KEPT, "{kept}");
        }
        assert_eq!(Tuning::new(2, Some(64 << 20)), None);
        assert_eq!(Tuning::new(2, None).unwrap().kept, MAX_KEPT);
    }
}
