//! What a group writes follows its changes, and does not count for retention. Failures alone never use up its allowance.

use std::time::Duration;

use felix_wire::{Frame, GroupKind, JoinGroup, Offset, Outcome};

use super::leader::{Leader, Task, jobs_in, join_frame, name, settlement};

const SECOND: Duration = Duration::from_secs(1);

/// The length of all control batches.
fn written(leader: &Leader) -> u64 {
    let control = leader.log.iter().filter(|batch| batch.is_control());
    control.map(|batch| batch.len() as u64).sum()
}

/// A member that holds so many records, which begin at offset 1.
fn holder_of(records: u32) -> (Leader, Task) {
    let mut leader = Leader::new(None, 64 << 20);
    leader.create(0, GroupKind::Shared).unwrap();
    let join = JoinGroup {
        session_timeout_ms: 60_000,
        ..join_frame(1, GroupKind::Shared)
    };
    let mut task = leader.open(&join, u64::MAX);
    leader.store_records(records);
    assert_eq!(jobs_in(&leader.run(&mut task)).len(), records as usize);
    (leader, task)
}

/// Settles every second record, so that each is a run.
fn fragment(leader: &mut Leader, task: &Task, outcome: Outcome, records: u64) {
    let every_second = (1..=records).step_by(2);
    let settlements = Vec::from_iter(every_second.map(|offset| settlement(outcome, offset, 1)));
    leader.settle(task, &settlements).unwrap();
}

#[test]
fn a_change_costs_the_same_beside_many_runs_and_members() {
    let (mut leader, task) = holder_of(9000);
    fragment(&mut leader, &task, Outcome::Ack, 9000);
    for member in 2..200 {
        let mut other = leader.open(&join_frame(member, GroupKind::Shared), 0);
        leader.run(&mut other);
    }
    for (outcome, offset) in [(Outcome::Ack, 4000), (Outcome::Nack, 5000)] {
        let before = written(&leader);
        leader.settle(&task, &[settlement(outcome, offset, 1)]).unwrap();
        leader.store_groups();
        let bytes = written(&leader) - before;
        assert!((1..250).contains(&bytes), "{bytes} bytes");
    }
}

/// Fails all that comes for so long, and returns the highest attempt.
fn fail_all(leader: &mut Leader, task: &mut Task, time: Duration, step: Duration) -> u32 {
    let end = leader.now + time;
    let mut highest = 0;
    while leader.now < end {
        leader.pass(step);
        let jobs = jobs_in(&leader.run(task));
        let nacks = jobs
            .iter()
            .map(|(offset, _)| settlement(Outcome::Nack, *offset, 1));
        leader.settle(task, &Vec::from_iter(nacks)).unwrap();
        leader.store_groups();
        highest = jobs.iter().map(|(_, attempt)| *attempt).fold(highest, u32::max);
    }
    highest
}

/// A member with 100 records that fail at different times, and an allowance that is as much smaller as they are fewer than 10,000.
fn failing() -> (Leader, Task) {
    let (mut leader, task) = holder_of(200);
    leader.limits.allowance /= 100;
    fragment(&mut leader, &task, Outcome::Ack, 200);
    for offset in (2..=200).step_by(2) {
        leader.pass(SECOND);
        leader
            .settle(&task, &[settlement(Outcome::Nack, offset, 1)])
            .unwrap();
    }
    (leader, task)
}

#[test]
fn slow_test_a_day_of_nacks_takes_no_space_from_records_and_stays_within_the_allowance() {
    let (mut leader, mut task) = failing();
    // With the shortest retention that keeps the records, the pace is the fastest.
    let day = Duration::from_hours(24);
    let allowance = leader.limits.allowance;
    leader.limits.retention_age = day;
    let attempts = fail_all(&mut leader, &mut task, day, 20 * SECOND);
    assert!(attempts > 1000 && leader.shard.groups().defers_failures());
    let not_counted = leader.shard.bytes_beside_records(Offset::ZERO, allowance);
    assert!(
        (written(&leader)..allowance).contains(&not_counted),
        "{not_counted}"
    );

    leader.crash(leader.shard.end(), false);
    let report = leader.report(0).unwrap();
    assert_eq!(report.unacknowledged, 100);
    assert!(report.retries.highest_attempt > attempts * 8 / 10, "{report:?}");
}

#[test]
fn near_the_allowance_acks_are_stored_at_once_and_failures_before_a_stop() {
    let (mut leader, mut task) = failing();
    leader.limits.allowance = 2000;
    let attempts = fail_all(&mut leader, &mut task, 600 * SECOND, SECOND);
    assert!(!leader.write_due());

    let before = written(&leader);
    leader.settle(&task, &[settlement(Outcome::Ack, 2, 1)]).unwrap();
    let mut stored = |leader: &mut Leader| {
        leader.pass(SECOND);
        let status = leader.run(&mut task).into_iter().find_map(|frame| {
            let Frame::GroupStatus(status) = frame else {
                return None;
            };
            Some(status.stored)
        });
        status.unwrap()
    };
    let without_ack = stored(&mut leader);
    leader.store_groups();
    assert_eq!(stored(&mut leader), without_ack + 1);
    assert!(
        written(&leader) - before < 250,
        "the ack takes the failures along"
    );

    leader.shard.flush_failures();
    leader.store_groups();
    leader.crash(leader.shard.end(), false);
    let report = leader.report(0).unwrap();
    assert_eq!(
        (report.unacknowledged, report.retries.highest_attempt),
        (99, attempts + 1)
    );
}

#[test]
fn state_beyond_the_allowance_displaces_only_acknowledged_records() {
    const ALLOWANCE: u64 = 1000;
    let (mut leader, task) = holder_of(50);
    for offset in 1..50 {
        leader
            .settle(&task, &[settlement(Outcome::Ack, offset, 1)])
            .unwrap();
        leader.store_groups();
    }
    for uses_summary in [true, false] {
        leader.summarize();
        leader.crash(leader.shard.end(), uses_summary);
        let not_counted = |from| leader.shard.bytes_beside_records(Offset(from), ALLOWANCE);
        assert_eq!(not_counted(50), ALLOWANCE);
        assert!(not_counted(51) >= written(&leader));
    }
}

#[test]
fn a_group_that_was_read_in_format_1_writes_a_whole_entry_first() {
    for uses_summary in [false, true] {
        let mut leader = Leader::of_sample("format-1-partly-acked", uses_summary);
        let begins_at = leader.wall_time();
        let join = JoinGroup {
            resumes: true,
            ..join_frame(1, GroupKind::Shared)
        };
        let stored = leader.log.len();
        // Only the summary has the beginning, so that must not wait for a change.
        assert_eq!(leader.write_due(), uses_summary);
        let task = leader.join(&join).unwrap();
        leader.settle(&task, &[settlement(Outcome::Ack, 1, 1)]).unwrap();
        leader.store_groups();
        for batch in &leader.log[stored..] {
            assert_eq!(
                batch.control_records().next().unwrap().key,
                Some(&b"groups-2"[..])
            );
        }

        // The new entries need none of format 1.
        let former_end = leader.log[stored].base_offset();
        leader
            .log
            .retain(|batch| !batch.is_control() || batch.base_offset() >= former_end);
        leader.crash(leader.shard.end(), false);
        let report = leader.report(0).unwrap();
        assert_eq!((report.position, report.unacknowledged), (Offset(2), 1));
        let lookup = leader.shard.groups().lookup(&name(0), leader.now);
        assert_eq!(lookup.begins_at, uses_summary.then_some(begins_at));
    }
}
