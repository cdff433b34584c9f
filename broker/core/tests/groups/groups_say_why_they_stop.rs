//! A group that has lag and gets nowhere has a reason, and one that works has none.

use std::time::Duration;

use felix_core::{MAX_UNACKNOWLEDGED, Marker, MarkerStep, MemoryPressure, StopReason};
use felix_wire::{GroupKind, JoinGroup, Outcome};

use super::leader::{Leader, Task, WALL_TIME, join_frame, settlement};
use crate::transactions::leader::transaction;

/// A group whose only member has this credit, and does not expire.
fn one_member(kind: GroupKind, credit: u64) -> (Leader, Task) {
    let mut leader = Leader::with_group(None, kind);
    let join = JoinGroup {
        session_timeout_ms: 1_000_000,
        ..join_frame(1, kind)
    };
    let mut task = leader.open(&join, credit);
    leader.run(&mut task);
    (leader, task)
}

fn reason_after_a_while(leader: &mut Leader, task: &mut Task) -> Option<StopReason> {
    for _ in 0..12 {
        leader.run(task);
        leader.store_groups();
        leader.pass(Duration::from_secs(1));
    }
    leader.run(task);
    leader.stop_reason()
}

#[test]
fn a_group_without_members_has_stopped_only_if_it_has_lag() {
    let mut leader = Leader::with_group(None, GroupKind::Shared);
    assert_eq!(leader.stop_reason(), None);
    leader.store_records(1);
    assert_eq!(leader.stop_reason(), Some(StopReason::NoMembers));
}

#[test]
fn a_new_leader_waits_for_the_former_members() {
    let (mut leader, _task) = one_member(GroupKind::Shared, 0);
    leader.store_records(1);
    leader.crash(leader.shard.end(), false);
    assert_eq!(leader.stop_reason(), Some(StopReason::FormerMembers));
}

#[test]
fn a_long_job_is_a_stop_only_while_others_wait_and_none_is_finished() {
    let (mut leader, mut task) = one_member(GroupKind::Shared, 1);
    let first = leader.store_records(1).start;
    assert_eq!(reason_after_a_while(&mut leader, &mut task), None);
    leader.store_records(5);
    assert_eq!(leader.stop_reason(), Some(StopReason::BusyMembers));
    leader
        .settle(&task, &[settlement(Outcome::Ack, first, 1)])
        .unwrap();
    assert_eq!(leader.stop_reason(), None);
}

#[test]
fn an_idle_time_does_not_count_as_a_stall() {
    let (mut leader, mut task) = one_member(GroupKind::Shared, 1);
    assert_eq!(reason_after_a_while(&mut leader, &mut task), None);
    leader.store_records(5);
    leader.pass(Duration::from_secs(1));
    assert_eq!(leader.stop_reason(), None);
}

#[test]
fn the_limit_that_holds_the_jobs_back_is_named() {
    for (pressure, reason) in [
        (MemoryPressure::Low, StopReason::UnacknowledgedJobs),
        (MemoryPressure::High, StopReason::Memory),
    ] {
        let (mut leader, mut task) = one_member(GroupKind::Shared, u64::MAX);
        task.progress.control_pressure = pressure;
        leader.poll(&mut task).unwrap();
        leader.store_records(MAX_UNACKNOWLEDGED as u32 + 100);
        assert_eq!(reason_after_a_while(&mut leader, &mut task), Some(reason));
    }
}

#[test]
fn failures_stop_an_ordered_group_at_its_first_job_and_a_shared_one_if_all_fail() {
    for (kind, reason) in [
        (GroupKind::Ordered, StopReason::FirstJob),
        (GroupKind::Shared, StopReason::Retries),
    ] {
        let (mut leader, mut task) = one_member(kind, 100);
        let first = leader.store_records(3).start;
        leader.run(&mut task);
        leader
            .settle(&task, &[settlement(Outcome::Nack, first, 3)])
            .unwrap();
        assert_eq!(leader.stop_reason(), None);
        assert_eq!(reason_after_a_while(&mut leader, &mut task), Some(reason));
    }
}

#[test]
fn an_open_transaction_stops_a_group() {
    let (mut leader, mut task) = one_member(GroupKind::Shared, 100);
    let begin = leader
        .shard
        .prepare_marker(transaction(7, 0), Marker::Begin, WALL_TIME);
    let MarkerStep::Append(batch) = begin else {
        panic!("the marker is new");
    };
    leader.append_control(batch);
    leader.store_records(1);
    let reason = reason_after_a_while(&mut leader, &mut task);
    assert_eq!(reason, Some(StopReason::OpenTransaction));
}
