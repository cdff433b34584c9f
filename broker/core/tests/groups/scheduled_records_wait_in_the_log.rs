//! Records with a time wait in the log. They take little memory, hold up no other record, and come once, at their time.

use std::collections::BTreeMap;
use std::time::Duration;

use felix_core::{MAX_POSTPONED, MemoryPressure};
use felix_wire::{Frame, GroupKind, JoinGroup, Offset, Outcome, Settlement, SlowPolicy};

use super::leader::{Leader, Task, jobs_in, join_frame, settlement};

const SECOND: Duration = Duration::from_secs(1);
const DAY_MS: u64 = 86_400_000;

/// A member that acknowledges each job at once, and checks its time.
struct Worker {
    leader: Leader,
    task: Task,
    /// The records that have not come yet, with their time.
    waiting: BTreeMap<u64, Duration>,
}

fn resume(leader: &mut Leader) -> Task {
    let join = JoinGroup {
        resumes: true,
        session_timeout_ms: u32::MAX,
        ..join_frame(1, GroupKind::Shared)
    };
    let task = leader.join(&join).unwrap();
    leader.store_groups();
    task
}

impl Worker {
    fn new(policy: Option<SlowPolicy>) -> Self {
        let mut leader = Leader::new(policy, 4096);
        leader.create(0, GroupKind::Shared).unwrap();
        Self::with(leader)
    }

    /// A sample has so many records from offset 1 on, which are due between 100 and 105 s from now.
    fn of_sample(name: &str, records: u64, uses_summary: bool) -> Self {
        let mut worker = Self::with(Leader::of_sample(name, uses_summary));
        let time = |number| worker.leader.now + Duration::from_millis(100_000 + number * 7919 % 5000);
        worker.waiting = (0..records).map(|number| (number + 1, time(number))).collect();
        worker
    }

    fn with(mut leader: Leader) -> Self {
        let task = resume(&mut leader);
        leader.credit(&task, u64::MAX).unwrap();
        Self {
            leader,
            task,
            waiting: BTreeMap::new(),
        }
    }

    /// Publishes so many records in batches of 100. `delay_ms` gets their numbers.
    fn publish(&mut self, records: u64, delay_ms: impl Fn(u64) -> Option<u64>) {
        for first in (0..records).step_by(100) {
            let numbers = first..records.min(first + 100);
            let offsets = self.leader.schedule(numbers.clone().map(&delay_ms));
            let time = |number| self.leader.now + Duration::from_millis(delay_ms(number).unwrap_or(0));
            assert_eq!(offsets.clone().count(), numbers.clone().count());
            self.waiting.extend(offsets.zip(numbers.map(time)));
            self.leader.sync_to(self.leader.shard.end());
        }
    }

    /// Handles all jobs that come now, and returns their offsets.
    fn work(&mut self) -> Vec<u64> {
        let mut done = Vec::new();
        while self.leader.is_due(&self.task) {
            let jobs = jobs_in(&self.leader.poll(&mut self.task).unwrap());
            for (offset, attempt) in &jobs {
                let time = self.waiting.remove(offset).expect("a record comes twice");
                assert!(time <= self.leader.now, "record {offset} is early");
                assert_eq!(*attempt, 1);
                done.push(*offset);
            }
            if !jobs.is_empty() {
                let acks = jobs.iter().map(|(at, _)| settlement(Outcome::Ack, *at, 1));
                self.leader.settle(&self.task, &Vec::from_iter(acks)).unwrap();
            }
        }
        done
    }

    /// Lets time pass, and checks that each job comes which is due by then.
    fn work_after(&mut self, time: Duration) -> Vec<u64> {
        self.leader.pass(time);
        let done = self.work();
        let late = self.waiting.iter().find(|(_, time)| **time <= self.leader.now);
        assert_eq!(late, None, "a record is late");
        done
    }

    /// The next leader gets these acks again.
    fn fail_over(&mut self, unstored: &[u64], uses_summary: bool) {
        self.leader.crash(self.leader.shard.end(), uses_summary);
        let progress = self.task.progress;
        self.task = resume(&mut self.leader);
        self.task.progress.postponed_pressure = progress.postponed_pressure;
        let acks = unstored.iter().map(|at| settlement(Outcome::Ack, *at, 1));
        self.leader.settle(&self.task, &Vec::from_iter(acks)).unwrap();
        self.leader.credit(&self.task, u64::MAX).unwrap();
    }

    fn bytes(&self) -> u64 {
        self.leader.shard.groups().postponed_bytes()
    }
}

#[test]
fn a_record_for_now_passes_more_later_ones_than_a_group_may_postpone() {
    for policy in [None, Some(SlowPolicy::Block)] {
        let mut worker = Worker::new(policy);
        worker.publish(MAX_POSTPONED + 5000, |number| {
            Some(DAY_MS + number * 7919 % DAY_MS)
        });
        worker.publish(1, |_| None);
        assert_eq!(worker.work_after(Duration::ZERO).len(), 1);
        let report = worker.leader.report(0).unwrap();
        assert_eq!((report.postponed, report.lag), (MAX_POSTPONED + 5000, 0));
        let most = if policy.is_none() { 400 << 10 } else { 2400 << 10 };
        assert!(worker.bytes() < most, "{} bytes", worker.bytes());
        assert!(
            worker
                .work_after(Duration::from_millis(DAY_MS) + 600 * SECOND)
                .len()
                > 500
        );
    }
}

#[test]
fn records_in_random_order_come_once_and_at_their_time_through_failovers() {
    const RECORDS: u64 = 20_000;
    let mut worker = Worker::new(None);
    worker.task.progress.postponed_pressure = MemoryPressure::High;
    worker.publish(RECORDS, |number| {
        (number % 10 > 0).then_some(1000 + number * 7919 % 39_000)
    });
    worker.work_after(Duration::ZERO);
    for second in 0..40 {
        worker.leader.store_groups();
        let unstored = worker.work_after(SECOND);
        match second {
            10 | 30 => worker.fail_over(&unstored, false),
            19 => worker.leader.summarize(),
            20 => worker.fail_over(&unstored, true),
            _ => assert!(worker.bytes() < 600 << 10, "{} bytes", worker.bytes()),
        }
    }
    worker.leader.store_groups();
    worker.leader.pass(SECOND);
    assert_eq!((worker.waiting.len(), worker.bytes()), (0, 0));
    assert_eq!(worker.leader.kept_bytes(), 0);
    assert_eq!(
        worker.leader.report(0).unwrap().position,
        worker.leader.shard.tail()
    );
}

#[test]
fn under_critical_pressure_records_move_into_few_ranges_and_come_at_their_time() {
    let mut worker = Worker::new(None);
    worker.task.progress.postponed_pressure = MemoryPressure::Critical;
    worker.work();
    worker.publish(5000, |number| Some(2000 + number * 7919 % 3000));
    worker.work();
    worker.work_after(SECOND);
    assert!(worker.bytes() < 4 << 10, "{} bytes", worker.bytes());
    let done = (0..4).flat_map(|_| worker.work_after(SECOND));
    assert_eq!(done.count(), 5000);
}

#[test]
fn a_new_leader_that_is_short_of_memory_takes_the_settlements_of_scheduled_records() {
    let mut worker = Worker::new(None);
    let first = worker.leader.shard.tail().0;
    worker.publish(20_000, |number| Some(if number < 2 { 1000 } else { DAY_MS }));
    worker.work();
    worker.leader.store_groups();
    assert_eq!(worker.work_after(SECOND), [first, first + 1]);

    worker.leader.crash(worker.leader.shard.end(), false);
    worker.task = resume(&mut worker.leader);
    worker.task.progress.control_pressure = MemoryPressure::High;
    worker.leader.run(&mut worker.task);
    let postponement = Settlement {
        delay_ms: Some(3_600_000),
        ..settlement(Outcome::Postpone, first + 1, 1)
    };
    let settlements = [settlement(Outcome::Ack, first, 1), postponement];
    worker.leader.settle(&worker.task, &settlements).unwrap();
    worker.leader.credit(&worker.task, u64::MAX).unwrap();
    assert_eq!(worker.work_after(SECOND), []);
}

#[test]
fn one_read_of_a_range_finds_many_records() {
    let mut worker = Worker::new(None);
    worker.publish(1000, |number| Some(1000 + number * 7919 % 1000 * 1000));
    worker.work();
    worker.leader.records_read = 0;
    for _ in 0..1000 {
        assert_eq!(worker.work_after(SECOND).len(), 1);
    }
    // Each job needs its own batch, and the leader of these tests reads two at a time.
    assert!(
        worker.leader.records_read < 1000 * 220,
        "{}",
        worker.leader.records_read
    );
}

#[test]
fn records_of_one_time_count_as_lag_without_a_member_and_leave_the_log_a_few_at_a_time() {
    let mut worker = Worker::new(None);
    worker.publish(20_000, |_| Some(5000));
    worker.work();
    worker.leader.credit(&worker.task, 0).unwrap();
    worker.leader.pass(5 * SECOND);
    assert_eq!(worker.work(), []);
    let report = worker.leader.report(0).unwrap();
    assert_eq!((report.postponed, report.lag), (0, 20_000));
    assert!(worker.bytes() < 400 << 10, "{} bytes", worker.bytes());
    worker.leader.credit(&worker.task, u64::MAX).unwrap();
    assert_eq!(worker.work_after(Duration::ZERO).len(), 20_000);
}

#[test]
fn stored_runs_move_into_the_log_and_keep_their_time() {
    for uses_summary in [false, true] {
        let as_runs = Leader::of_sample("format-2-scheduled-as-runs", uses_summary)
            .shard
            .groups()
            .postponed_bytes();
        let mut worker = Worker::of_sample("format-2-scheduled-as-runs", 300, uses_summary);
        worker.work_after(SECOND);
        assert!(
            worker.bytes() < as_runs / 20,
            "{} of {as_runs} bytes",
            worker.bytes()
        );
        assert_eq!(worker.leader.report(0).unwrap().postponed, 300);
        worker.leader.store_groups();
        worker.fail_over(&[], false);
        worker.work_after(100 * SECOND);
        worker.work_after(5 * SECOND);
        assert!(worker.waiting.is_empty());
    }
}

#[test]
fn the_waiting_that_format_1_has_stored_is_no_failure() {
    for uses_summary in [false, true] {
        let mut worker = Worker::of_sample("format-1-scheduled", 3, uses_summary);
        assert_eq!(worker.work_after(99 * SECOND), []);
        assert_eq!(worker.work_after(7 * SECOND).len(), 3);
    }
}

#[test]
fn retention_makes_a_gap_only_if_it_removes_a_record_that_waits() {
    let mut worker = Worker::new(None);
    let ends = [1000, 5000, 9000].map(|delay| {
        worker.publish(10, |_| Some(delay));
        worker.leader.shard.end()
    });
    worker.work();
    assert_eq!(worker.work_after(SECOND).len(), 10);
    let remove_below = |leader: &mut Leader, end: Offset| {
        while !leader.remove_below(end) {
            leader.store_groups();
        }
    };
    remove_below(&mut worker.leader, ends[0]);
    assert_eq!(worker.work_after(4 * SECOND).len(), 10);

    remove_below(&mut worker.leader, ends[2]);
    worker.leader.pass(4 * SECOND);
    let frames = worker.leader.run(&mut worker.task);
    let gaps = Vec::from_iter(frames.iter().filter_map(|frame| {
        let Frame::Gap(gap) = frame else { return None };
        Some((gap.from, gap.to))
    }));
    assert_eq!(gaps, [(ends[1], Some(ends[2]))]);
    assert_eq!(worker.leader.report(0).unwrap().postponed, 0);
}
