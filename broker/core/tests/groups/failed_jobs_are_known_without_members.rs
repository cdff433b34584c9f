//! The check of a growth sees the failed jobs of a group with key order, without a report and without a member.

use std::time::Duration;

use felix_wire::{GroupKind, JoinGroup, MemberOptions, Outcome, Settlement};

use super::leader::{Leader, Task, join_frame, settlement};

fn open(leader: &mut Leader, join: &JoinGroup, key_order: bool) -> Task {
    let mut task = leader.join(join).unwrap();
    leader.store_groups();
    let options = MemberOptions {
        key_order,
        new_holder: true,
    };
    leader
        .groups(|groups| groups.set_options(&task.consumer, options))
        .unwrap();
    leader.credit(&task, 100).unwrap();
    leader.run(&mut task);
    task
}

/// An ordered group whose only job has failed once, and is due again in 100 s.
fn with_failed_job(key_order: bool) -> (Leader, Task) {
    let mut leader = Leader::with_group(None, GroupKind::Ordered);
    let mut task = open(&mut leader, &join_frame(1, GroupKind::Ordered), key_order);
    let offset = leader.store_records(1).start;
    leader.run(&mut task);
    let nack = Settlement {
        delay_ms: Some(100_000),
        ..settlement(Outcome::Nack, offset, 1)
    };
    leader.settle(&task, &[nack]).unwrap();
    leader.store_groups();
    (leader, task)
}

/// For each run its failures, its delay in seconds, and whether it awaits members.
fn failed(leader: &Leader) -> Vec<(u32, u64, bool)> {
    let jobs = leader.shard.groups().failed_jobs(leader.shard.tail(), leader.now);
    jobs.map(|jobs| (jobs.failures, jobs.delay.as_secs(), jobs.awaits_members))
        .collect()
}

#[test]
fn a_failed_job_counts_after_its_member_has_left() {
    let (mut leader, task) = with_failed_job(true);
    assert_eq!(failed(&leader), [(1, 100, false)]);
    leader.groups(|groups| groups.leave(&task.consumer)).unwrap();
    leader.groups(|groups| groups.disconnect(&task.consumer));
    leader.pass(Duration::from_secs(10));
    assert_eq!(failed(&leader), [(1, 90, false)]);
}

#[test]
fn a_retry_that_does_not_end_is_overdue() {
    let (leader, _task) = with_failed_job(true);
    let later = leader.now + Duration::from_secs(107);
    let jobs = leader.shard.groups().failed_jobs(leader.shard.tail(), later);
    assert_eq!(Vec::from_iter(jobs.map(|jobs| jobs.overdue.as_secs())), [7]);
}

#[test]
fn a_group_without_key_order_has_none() {
    let (leader, _task) = with_failed_job(false);
    assert_eq!(leader.report(0).unwrap().retries.highest_attempt, 2);
    assert_eq!(failed(&leader), []);
}

#[test]
fn a_new_leader_learns_the_key_order_from_the_members() {
    for key_order in [true, false] {
        let (mut leader, _task) = with_failed_job(key_order);
        leader.crash(leader.shard.tail(), false);
        assert_eq!(failed(&leader), [(1, 100, true)]);
        let join = JoinGroup {
            resumes: true,
            ..join_frame(1, GroupKind::Ordered)
        };
        open(&mut leader, &join, key_order);
        assert_eq!(
            failed(&leader),
            Vec::from_iter(key_order.then_some((1, 100, false)))
        );
    }
}
