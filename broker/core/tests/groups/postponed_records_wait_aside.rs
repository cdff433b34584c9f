//! Postponed records have a limit and memory of their own, keep their time under a new leader, and hold up no other record.

use std::collections::BTreeMap;
use std::time::Duration;

use felix_core::{GROUP_ENTRY_BYTES, GroupRefusal, MAX_POSTPONED, MAX_UNACKNOWLEDGED, MemoryPressure};
use felix_wire::{Frame, GroupKind, JoinGroup, Outcome, Settlement, SlowPolicy};

use super::leader::{Leader, Task, jobs_in, join_frame, settlement};

const SECOND: Duration = Duration::from_secs(1);
const HOUR_MS: u32 = 3_600_000;

fn postponement(offset: u64, delay_ms: u32) -> Settlement {
    Settlement {
        delay_ms: Some(delay_ms),
        ..settlement(Outcome::Postpone, offset, 1)
    }
}

fn resume(leader: &mut Leader) -> Task {
    let join = JoinGroup {
        resumes: true,
        session_timeout_ms: 2 * HOUR_MS,
        ..join_frame(1, GroupKind::Shared)
    };
    leader.join(&join).unwrap()
}

fn one_member() -> (Leader, Task) {
    let mut leader = Leader::with_group(None, GroupKind::Shared);
    let task = resume(&mut leader);
    leader.store_groups();
    leader.credit(&task, u64::MAX).unwrap();
    (leader, task)
}

/// Postpones jobs until none comes, and returns the delay of each.
fn postpone_all(leader: &mut Leader, task: &mut Task, delay_ms: impl Fn(u64) -> u32) -> BTreeMap<u64, u32> {
    let mut delays = BTreeMap::new();
    loop {
        let jobs = jobs_in(&leader.run(task));
        if jobs.is_empty() {
            return delays;
        }
        let settlements = Vec::from_iter(jobs.iter().map(|(at, _)| postponement(*at, delay_ms(*at))));
        leader.settle(task, &settlements).unwrap();
        delays.extend(jobs.iter().map(|(at, _)| (*at, delay_ms(*at))));
    }
}

#[test]
fn ninety_thousand_hold_up_no_record_and_each_comes_at_its_time_under_the_next_leader() {
    let (mut leader, mut task) = one_member();
    (0..90).for_each(|_| _ = leader.store_records(1000));
    let delay_ms = |offset| 100_000 + (offset * 7919 % 20_000) as u32;
    let began = leader.now;
    let mut delays = postpone_all(&mut leader, &mut task, delay_ms);
    assert_eq!(delays.len(), 90_000);
    leader.store_groups();
    leader.pass(SECOND);
    assert_eq!(leader.kept_bytes(), 0, "batches are kept long before their time");
    let report = leader.report(0).unwrap();
    assert_eq!((report.postponed, report.unacknowledged), (90_000, 0));
    let postponed_bytes = leader.shard.groups().postponed_bytes();
    assert_eq!(
        leader.shard.control_bytes() - postponed_bytes,
        2 * GROUP_ENTRY_BYTES
    );

    let due = leader.store_records(2).start;
    assert_eq!(jobs_in(&leader.run(&mut task)), [(due, 1), (due + 1, 1)]);
    leader.crash(leader.shard.end(), false);
    // The new leader has only the member's word for these two.
    let mut task = resume(&mut leader);
    let resent = [settlement(Outcome::Ack, due, 1), postponement(due + 1, 104_000)];
    leader.settle(&task, &resent).unwrap();
    delays.insert(due + 1, 105_000);
    leader.store_groups();
    leader.credit(&task, u64::MAX).unwrap();

    for _ in 0..120 {
        leader.pass(SECOND);
        for (offset, attempt) in jobs_in(&leader.run(&mut task)) {
            let time = began + Duration::from_millis(delays.remove(&offset).unwrap().into());
            assert!((time..time + SECOND).contains(&leader.now), "record {offset}");
            assert_eq!(attempt, 1);
            leader
                .settle(&task, &[settlement(Outcome::Ack, offset, 1)])
                .unwrap();
        }
    }
    assert_eq!(
        (delays.len(), leader.report(0).unwrap().retries.redeliveries),
        (0, 0)
    );
    assert_eq!(
        (leader.shard.groups().postponed_bytes(), leader.kept_bytes()),
        (0, 0)
    );
}

fn is_at_limit(leader: &mut Leader, task: &Task) -> bool {
    let output = leader.groups(|groups| groups.poll(&task.consumer, task.progress));
    output.unwrap().is_at_postponed_limit
}

#[test]
fn at_the_limit_members_are_told_and_new_records_go_on() {
    let (mut leader, mut task) = one_member();
    assert!(!is_at_limit(&mut leader, &task));
    (0..10).for_each(|_| _ = leader.store_records(MAX_UNACKNOWLEDGED as u32));
    let delays = postpone_all(&mut leader, &mut task, |_| 1000);
    assert_eq!(delays.len() as u64, MAX_POSTPONED);
    assert!(is_at_limit(&mut leader, &task));
    let due = leader.store_records(1).start;
    assert_eq!(jobs_in(&leader.run(&mut task)), [(due, 1)]);
    leader.pass(SECOND);
    assert!(!is_at_limit(&mut leader, &task));
}

#[test]
fn near_the_allowance_a_postponement_that_was_confirmed_survives_a_crash() {
    for (delay_ms, leaves) in [(HOUR_MS, false), (30_000, false), (30_000, true)] {
        let (mut leader, mut task) = one_member();
        leader.limits.allowance = 1;
        let offsets = leader.store_records(200);
        leader.run(&mut task);
        // The jobs are in progress during a write, and the group uses up its turn.
        leader.pass(SECOND);
        let nack = settlement(Outcome::Nack, offsets.start, 1);
        leader.settle(&task, &[nack]).unwrap();
        leader.pass(SECOND);
        leader.store_groups();

        let postponements = offsets.skip(1).map(|at| postponement(at, delay_ms + at as u32));
        leader.settle(&task, &Vec::from_iter(postponements)).unwrap();
        if leaves {
            leader.groups(|groups| groups.leave(&task.consumer)).unwrap();
        }
        leader.store_groups();
        leader.pass(SECOND);
        let is_confirmation =
            |frame: &Frame| matches!(frame, Frame::GroupStatus(status) if status.stored == 2);
        let is_confirmed = leader.run(&mut task).iter().any(is_confirmation);
        assert_eq!(is_confirmed, delay_ms == HOUR_MS || leaves);
        leader.crash(leader.shard.end(), false);
        assert_eq!(leader.report(0).unwrap().postponed == 199, is_confirmed);
    }
}

#[test]
fn a_new_leader_takes_all_postponements_that_a_member_sends_again() {
    let (mut leader, _) = one_member();
    let offsets = leader.store_records(3 * MAX_UNACKNOWLEDGED as u32);
    leader.crash(leader.shard.end(), false);
    let task = resume(&mut leader);
    let all = Settlement {
        count: 3 * MAX_UNACKNOWLEDGED as u32,
        ..postponement(offsets.start, HOUR_MS)
    };
    leader.settle(&task, &[all]).unwrap();
    assert_eq!(leader.report(0).unwrap().postponed, 3 * MAX_UNACKNOWLEDGED);
}

#[test]
fn short_memory_stops_new_records_only_if_members_postpone_beyond_the_limit() {
    let (mut leader, mut task) = one_member();
    task.progress.postponed_pressure = MemoryPressure::High;
    leader.run(&mut task);
    for expected in [200, 200, 200, 0] {
        leader.store_records(200);
        assert_eq!(postpone_all(&mut leader, &mut task, |_| HOUR_MS).len(), expected);
    }
    let mut task = resume(&mut leader);
    task.progress.postponed_pressure = MemoryPressure::High;
    let unseen = leader.shard.tail().0 - 1;
    leader.settle(&task, &[postponement(unseen, HOUR_MS)]).unwrap();
    assert_eq!(leader.report(0).unwrap().postponed, 601);

    // Once they are due, they enter the memory for control state no faster than new records.
    task.progress.control_pressure = MemoryPressure::High;
    leader.run(&mut task);
    leader.pass(3600 * SECOND);
    leader.credit(&task, u64::MAX).unwrap();
    assert!((256..300).contains(&jobs_in(&leader.run(&mut task)).len()));
}

#[test]
fn under_critical_pressure_no_member_may_postpone_and_records_go_on_a_few_at_a_time() {
    let (mut leader, mut task) = one_member();
    task.progress.postponed_pressure = MemoryPressure::Critical;
    task.progress.control_pressure = MemoryPressure::Critical;
    leader.run(&mut task);
    let first = leader.store_records(100).start;
    assert_eq!(jobs_in(&leader.run(&mut task)).len(), 8);
    // A member that postpones all the same does not stop its group with that.
    let settlements = [
        postponement(first, HOUR_MS),
        settlement(Outcome::Ack, first + 1, 7),
    ];
    leader.settle(&task, &settlements).unwrap();
    assert_eq!(jobs_in(&leader.run(&mut task)).len(), 8);
    assert!(is_at_limit(&mut leader, &task));
    task.progress.postponed_pressure = MemoryPressure::High;
    assert!(!is_at_limit(&mut leader, &task));
}

#[test]
fn under_critical_pressure_a_member_that_ignores_the_limit_soon_gets_no_more_records() {
    let (mut leader, mut task) = one_member();
    task.progress.postponed_pressure = MemoryPressure::Critical;
    leader.run(&mut task);
    for expected in [5, 5, 0] {
        leader.store_records(5);
        assert_eq!(postpone_all(&mut leader, &mut task, |_| HOUR_MS).len(), expected);
    }
}

#[test]
fn a_group_takes_one_record_at_a_time_when_the_memory_is_used_up() {
    let (mut leader, mut task) = one_member();
    task.progress.control_pressure = MemoryPressure::Exhausted;
    leader.run(&mut task);
    for offset in leader.store_records(3) {
        assert_eq!(jobs_in(&leader.run(&mut task)), [(offset, 1)]);
        leader
            .settle(&task, &[settlement(Outcome::Ack, offset, 1)])
            .unwrap();
    }
}

#[test]
fn the_wall_clock_decides_also_while_the_monotonic_one_stands_still() {
    let (mut leader, mut task) = one_member();
    let offset = leader.store_records(1).start;
    postpone_all(&mut leader, &mut task, |_| HOUR_MS);
    leader.wall_offset += 3600 * SECOND;
    leader.pass(Duration::ZERO);
    assert_eq!(jobs_in(&leader.run(&mut task)), [(offset, 1)]);
}

#[test]
fn only_a_shared_group_postpones_and_responders_do_not_redrive() {
    for kind in [GroupKind::Ordered, GroupKind::Responders] {
        let mut leader = Leader::with_group(Some(SlowPolicy::Block), kind);
        let mut task = leader.open(&join_frame(1, kind), 1);
        leader.store_records(1);
        leader.run(&mut task);
        let refusal = Some(GroupRefusal::NotShared(kind));
        assert_eq!(leader.settle(&task, &[postponement(0, 5)]).err(), refusal);
        assert_eq!(
            leader.redrive(&[0]).err(),
            refusal.filter(|_| kind == GroupKind::Responders)
        );
    }
}
