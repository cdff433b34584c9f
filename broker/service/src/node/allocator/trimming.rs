//! Returns the free memory in the middle of glibc's arenas to the kernel. glibc itself returns only that at their ends.
//!
//! A batch lives in the arena of the lane that has received it, and new connections go to other lanes. So without this, the arena of
//! each lane would grow to the size of all rings.

use std::{fs, thread, time::Duration};

const INTERVAL: Duration = Duration::from_secs(5);
/// Trimming locks each arena, so most checks only trim if the process has grown by this many KiB.
const MIN_GROWTH_KIB: u64 = 32 << 10;
/// One check a minute trims in any case. Otherwise slow growth would stay, and so would the memory of a load that has ended.
const CHECKS_A_MINUTE: u64 = 60 / INTERVAL.as_secs();

pub(super) fn start() {
    let thread = thread::Builder::new().name("felix-allocator".to_owned());
    // If the process can start no thread, the broker fails next, with a message.
    thread.spawn(run).ok();
}

fn run() {
    let mut lowest_kib = 0;
    for check in 1.. {
        thread::sleep(INTERVAL);
        lowest_kib = trim_if_due(check, lowest_kib).unwrap_or(lowest_kib);
    }
}

/// Takes and returns the lowest size of the process since it was last trimmed.
fn trim_if_due(check: u64, lowest_kib: u64) -> Option<u64> {
    let kib = anonymous_kib()?;
    if !is_due(check, kib.saturating_sub(lowest_kib)) {
        return Some(lowest_kib.min(kib));
    }
    // SAFETY: the call takes an integer, and works on each arena under its lock.
    unsafe { libc::malloc_trim(0) };
    anonymous_kib()
}

const fn is_due(check: u64, growth_kib: u64) -> bool {
    growth_kib >= MIN_GROWTH_KIB || check.is_multiple_of(CHECKS_A_MINUTE)
}

fn anonymous_kib() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let (_, rest) = status.split_once("RssAnon:")?;
    rest.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    use super::*;

    #[test]
    fn free_memory_between_batches_returns_to_the_kernel() {
        let before = anonymous_kib().unwrap();
        let batches = black_box(vec![vec![1_u8; 32 << 10]; 4096]);
        let kept = Vec::from_iter(batches.into_iter().step_by(64));
        let grown = anonymous_kib().unwrap();
        assert!(trim_if_due(1, before).unwrap() + (64 << 10) < grown);
        drop(black_box(kept));
    }

    #[test]
    fn a_process_that_hardly_grows_is_trimmed_once_a_minute() {
        let due = Vec::from_iter((1..=36).filter(|&check| is_due(check, 1 << 10)));
        assert_eq!(due, [12, 24, 36]);
    }
}
