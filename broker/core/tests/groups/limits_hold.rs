//! The limits of groups, members and unacknowledged records, the even spread of records, and the refusal of bad frames.

use std::time::Duration;

use felix_core::{
    GroupRefusal, MAX_GROUPS, MAX_MEMBERS, MAX_PENDING_REQUESTS, MAX_UNACKNOWLEDGED, MemoryPressure,
    PublisherId, Requester, StopReason,
};
use felix_wire::{ErrorCode, GroupKind, Offset, Outcome, SlowPolicy};

use super::leader::{Leader, SESSION_TIMEOUT, Task, jobs_in, join_frame, name, settlement};

const MEMORY: Option<SlowPolicy> = Some(SlowPolicy::Block);

fn one_member(kind: GroupKind) -> (Leader, Task) {
    let mut leader = Leader::with_group(MEMORY, kind);
    let task = leader.open(&join_frame(1, kind), u64::MAX);
    (leader, task)
}

fn requester() -> Requester {
    Requester {
        publisher: PublisherId(9),
        group: name(0),
        timeout: Duration::from_secs(10),
    }
}

#[test]
fn at_the_limit_of_unacknowledged_records_only_retries_go_out() {
    let (mut leader, mut task) = one_member(GroupKind::Shared);
    leader.store_records(MAX_UNACKNOWLEDGED as u32 + 100);
    assert_eq!(jobs_in(&leader.run(&mut task)).len() as u64, MAX_UNACKNOWLEDGED);
    leader.settle(&task, &[settlement(Outcome::Nack, 7, 1)]).unwrap();
    assert_eq!(jobs_in(&leader.run(&mut task)), []);
    leader.pass(Duration::from_secs(1));
    assert_eq!(jobs_in(&leader.run(&mut task)), [(7, 2)]);
    leader.settle(&task, &[settlement(Outcome::Ack, 500, 1)]).unwrap();
    assert_eq!(jobs_in(&leader.run(&mut task)), [(MAX_UNACKNOWLEDGED, 1)]);
}

#[test]
fn failed_records_at_the_limit_are_reported_until_one_is_done() {
    let (mut leader, mut task) = one_member(GroupKind::Shared);
    let is_held_up = |leader: &Leader| leader.stop_reason() == Some(StopReason::FailedJobs);
    leader.store_records(MAX_UNACKNOWLEDGED as u32 + 100);
    leader.run(&mut task);
    assert!(!is_held_up(&leader), "the member may only be busy");
    let nack = settlement(Outcome::Nack, 0, MAX_UNACKNOWLEDGED as u32);
    leader.settle(&task, &[nack]).unwrap();
    assert!(is_held_up(&leader));
    leader.pass(Duration::from_secs(1));
    assert_eq!(jobs_in(&leader.run(&mut task)).len() as u64, MAX_UNACKNOWLEDGED);
    assert!(is_held_up(&leader), "the retries run");
    leader.settle(&task, &[settlement(Outcome::Ack, 500, 1)]).unwrap();
    assert!(!is_held_up(&leader));
}

#[test]
fn fewer_failed_records_are_reported_while_memory_is_short() {
    let (mut leader, mut task) = one_member(GroupKind::Shared);
    task.progress.control_pressure = MemoryPressure::High;
    leader.run(&mut task);
    leader.store_records(1000);
    let held = jobs_in(&leader.run(&mut task)).len() as u32;
    assert!(held < 1000 && leader.stop_reason().is_none());
    leader
        .settle(&task, &[settlement(Outcome::Nack, 0, held)])
        .unwrap();
    assert_eq!(leader.stop_reason(), Some(StopReason::FailedJobs));
}

#[test]
fn the_hundred_and_first_group_and_the_thousand_and_first_member_are_refused() {
    let mut leader = Leader::new(MEMORY, 1 << 20);
    for number in 0..MAX_GROUPS {
        leader.create(number, GroupKind::Shared).unwrap();
    }
    assert_eq!(
        leader.create(MAX_GROUPS, GroupKind::Shared),
        Err(GroupRefusal::TooManyGroups)
    );
    let mut join = |member: usize| leader.join(&join_frame(member as u128, GroupKind::Shared)).err();
    assert_eq!((0..MAX_MEMBERS).find_map(&mut join), None);
    assert_eq!(join(MAX_MEMBERS), Some(GroupRefusal::TooManyMembers));
    assert_eq!(join(0), None, "a member resumes in a full group");
}

#[test]
fn a_wrong_kind_and_records_that_were_never_dispatched_are_refused() {
    let mut leader = Leader::with_group(MEMORY, GroupKind::Shared);
    let mismatch = leader.join(&join_frame(2, GroupKind::Ordered)).err();
    assert_eq!(mismatch, Some(GroupRefusal::KindMismatch(GroupKind::Shared)));
    let mut task = leader.open(&join_frame(1, GroupKind::Shared), 2);
    leader.store_records(5);
    assert_eq!(jobs_in(&leader.run(&mut task)), [(0, 1), (1, 1)]);
    for (from, count, first_wrong) in [(0, 3, 2), (4, 1, 4), (u64::MAX - 2, 9, u64::MAX - 2)] {
        let refused = leader.settle(&task, &[settlement(Outcome::Ack, from, count)]);
        assert_eq!(refused, Err(GroupRefusal::NotDelivered(Offset(first_wrong))));
    }
    assert_eq!(leader.report(0).unwrap().lag, 5);
}

#[test]
fn only_a_request_takes_a_reply() {
    for kind in [GroupKind::Shared, GroupKind::Responders] {
        let (mut leader, mut task) = one_member(kind);
        leader.store_records(1);
        assert_eq!(jobs_in(&leader.run(&mut task)), [(0, 1)]);
        let refused = leader.reply(&task, Offset(0));
        assert_eq!(refused, Err(GroupRefusal::NotARequest(Offset(0))));
    }
}

#[test]
fn pending_requests_are_limited_and_freed_with_their_requester() {
    let mut leader = Leader::with_group(MEMORY, GroupKind::Responders);
    leader.open(&join_frame(1, GroupKind::Responders), 5);
    let idle = leader.shard.control_bytes();
    for _ in 0..MAX_PENDING_REQUESTS {
        leader.publish(1, Some(&requester())).unwrap();
    }
    assert_eq!(leader.publish(1, Some(&requester())), Err(ErrorCode::Overloaded));
    assert!(leader.shard.control_bytes() > idle);
    leader.groups(|groups| groups.close_requester(&requester()));
    assert_eq!((leader.shard.control_bytes(), leader.kept_bytes()), (idle, 0));
    assert_eq!(leader.report(0).unwrap().lag, 0);
}

#[test]
fn members_with_credit_get_even_shares() {
    for batch_records in [1, 7, 100, 3000] {
        let mut leader = Leader::with_group(MEMORY, GroupKind::Shared);
        let mut tasks =
            [1, 2, 3, 4, 5].map(|member| leader.open(&join_frame(member, GroupKind::Shared), u64::MAX));
        let mut counts = [0; 5];
        for _ in 0..3000 / batch_records {
            leader.store_records(batch_records);
            for (task, count) in tasks.iter_mut().zip(&mut counts) {
                *count += jobs_in(&leader.run(task)).len();
            }
        }
        assert!(
            counts.iter().all(|count| (560..=640).contains(count)),
            "batches of {batch_records}: {counts:?}"
        );
    }
}

#[test]
fn a_failed_record_neither_keeps_its_batch_nor_blocks_publishers() {
    let mut leader = Leader::new(MEMORY, 50_000);
    leader.create(0, GroupKind::Shared).unwrap();
    let mut task = leader.open(&join_frame(1, GroupKind::Shared), u64::MAX);
    for round in 0..10 {
        assert_eq!(leader.store_records(500), 500 * round..500 * (round + 1));
        assert_eq!(jobs_in(&leader.run(&mut task)).len(), 500);
        let outcome = if round == 0 { Outcome::Nack } else { Outcome::Ack };
        let settlements = [
            settlement(outcome, 500 * round, 1),
            settlement(Outcome::Ack, 500 * round + 1, 499),
        ];
        leader.settle(&task, &settlements).unwrap();
    }
    leader.pass(Duration::from_millis(500));
    assert!(
        (1..1000).contains(&leader.kept_bytes()),
        "{} bytes are kept",
        leader.kept_bytes()
    );
    leader.pass(Duration::from_millis(500));
    assert_eq!(jobs_in(&leader.run(&mut task)), [(0, 2)]);
}

#[test]
fn a_memory_group_without_members_holds_nothing_and_is_deleted_after_a_day() {
    let (mut leader, mut task) = one_member(GroupKind::Shared);
    leader.store_records(100);
    leader.run(&mut task);
    assert!(leader.kept_bytes() > 0);
    leader.pass(SESSION_TIMEOUT);
    assert_eq!(leader.kept_bytes(), 0);
    leader.pass(Duration::from_secs(24 * 3600 - 1));
    assert_eq!(leader.report(0).unwrap().lag, 100);
    leader.pass(Duration::from_secs(1));
    assert_eq!((leader.report(0), leader.shard.control_bytes()), (None, 0));
}
