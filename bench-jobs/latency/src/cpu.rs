//! Processor time of processes. It varies less between runs than wall-clock time does on a shared machine.

use std::time::Duration;

use anyhow::Context;
use rustix::time::{ClockId, clock_gettime};

/// Processor time used so far by all threads of this process.
pub fn time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    // Neither part is ever negative.
    Duration::new(
        time.tv_sec.unsigned_abs(),
        u32::try_from(time.tv_nsec).unwrap_or(0),
    )
}

/// Processor time used so far by all threads of a process.
pub fn of(pid: u32) -> anyhow::Result<Duration> {
    let path = format!("/proc/{pid}/stat");
    let stat =
        std::fs::read_to_string(&path).with_context(|| format!("reading {path}: has a process ended?"))?;
    let ticks = ticks(&stat).with_context(|| format!("{path} reads {stat:?}"))?;
    // Both are lower bounds: the ticks are rounded down to hundredths of a second, and the other leaves out threads that have ended.
    Ok(of_ticks(ticks).max(of_living_threads(pid)))
}

/// The time that the scheduler has counted for the present threads of a process, to the nanosecond; 0 where it does not tell.
fn of_living_threads(pid: u32) -> Duration {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten();
    let times = threads.filter_map(|thread| {
        let stat = std::fs::read_to_string(thread.ok()?.path().join("schedstat")).ok()?;
        stat.split(' ').next()?.parse::<u64>().ok()
    });
    Duration::from_nanos(times.sum())
}

/// Processor time used so far by several processes together.
pub fn of_all(pids: &[u32]) -> anyhow::Result<Duration> {
    pids.iter().copied().map(of).sum()
}

/// Reads user and system time, the 14th and 15th field of `/proc/PID/stat`. The second field, in brackets, may contain spaces.
fn ticks(stat: &str) -> Option<u64> {
    let (_, rest) = stat.rsplit_once(')')?;
    let mut fields = rest.split_ascii_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(user + system)
}

/// The processor time of the whole machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct Machine {
    /// In programs, in the kernel on their behalf, and in other virtual machines (steal time).
    busy: Duration,
    /// Of all processors together, idle or not.
    all: Duration,
}

impl Machine {
    /// Reads the time since the machine was started. It is 0 where the system does not tell it.
    pub fn read() -> Self {
        Self::parse(&std::fs::read_to_string("/proc/stat").unwrap_or_default())
    }

    fn parse(stat: &str) -> Self {
        let ticks = stat.split_ascii_whitespace().skip(1).take(8);
        let ticks: Vec<u64> = ticks.map_while(|field| field.parse().ok()).collect();
        Self {
            busy: of_ticks(ticks.iter().take(3).chain(ticks.get(7)).sum()),
            all: of_ticks(ticks.iter().sum()),
        }
    }

    /// A warning if other programs took more than a quarter of the processors since `before`. `own` is what the measurement took.
    pub fn warning_since(self, before: Self, own: Duration) -> Option<String> {
        let others = self.busy.saturating_sub(before.busy + own);
        // The kernel counts in hundredths of a second, so less than a tenth says nothing.
        let tolerated = (self.all.saturating_sub(before.all) / 4).max(Duration::from_millis(100));
        (others > tolerated).then(|| "other programs used more than a quarter of the processors".into())
    }
}

fn of_ticks(ticks: u64) -> Duration {
    Duration::from_secs_f64(ticks as f64 / rustix::param::clock_ticks_per_second() as f64)
}

/// Processor seconds per gigabyte; `None` if no bytes were delivered.
pub fn seconds_per_gigabyte(used: Duration, bytes: u64) -> Option<f64> {
    (bytes > 0).then(|| used.as_secs_f64() * 1e9 / bytes as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_virtual_machines_count_as_other_programs() {
        let warning = |stat| Machine::parse(stat).warning_since(Machine::default(), of_ticks(100));
        assert_eq!(warning("cpu 60 0 40 100 0 0 0 0 0 0"), None);
        assert!(warning("cpu 60 0 40 30 0 0 0 70 0 0").is_some());
    }

    #[test]
    fn work_takes_processor_time() {
        let before = time();
        while time() - before < Duration::from_millis(1) {
            std::hint::black_box([0_u8; 4096].iter().sum::<u8>());
        }
        assert_eq!(
            seconds_per_gigabyte(Duration::from_secs(2), 1_000_000_000),
            Some(2.0)
        );
        assert_eq!(seconds_per_gigabyte(Duration::from_secs(2), 0), None);
    }

    #[test]
    fn only_the_work_of_other_programs_is_a_warning() {
        let seconds = Duration::from_secs;
        let after = Machine {
            busy: seconds(7),
            all: seconds(8),
        };
        assert_eq!(after.warning_since(Machine::default(), seconds(5)), None);
        assert!(after.warning_since(Machine::default(), seconds(4)).is_some());
    }

    #[test]
    fn a_process_is_read_whatever_its_name() {
        let stat = "7 (a) b (c) S 1 7 7 0 -1 4194560 100 0 0 0 120 30 5 6 20 0 1 0 100 0 0";
        assert_eq!(ticks(stat), Some(150));
        assert_eq!(ticks("7 (cut) S 1"), None);
        assert!(of(std::process::id()).unwrap() <= time() + Duration::from_millis(20));
    }
}
