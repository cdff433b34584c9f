//! Whenever an ordered group handles a record again, it handles all later ones again too.

use std::time::Duration;

use felix_wire::{GroupKind, JoinGroup, Outcome};

use super::leader::{Leader, SESSION_TIMEOUT, Task, jobs_in, join_frame, settlement};

const A: u128 = 1;
const B: u128 = 2;

/// Acks all that comes, and returns it.
fn handle(leader: &mut Leader, task: &mut Task) -> Vec<u64> {
    let mut handled = Vec::new();
    loop {
        let jobs = jobs_in(&leader.run(task));
        if jobs.is_empty() {
            return handled;
        }
        for (offset, _) in jobs {
            leader
                .settle(task, &[settlement(Outcome::Ack, offset, 1)])
                .unwrap();
            handled.push(offset);
        }
    }
}

/// Joins again, and sends these settlements before its credit.
fn resume(leader: &mut Leader, member: u128, resent: &[(Outcome, u64)]) -> Task {
    let join = JoinGroup {
        resumes: true,
        ..join_frame(member, GroupKind::Ordered)
    };
    let mut task = leader.join(&join).unwrap();
    leader.store_groups();
    leader.run(&mut task);
    let resent = resent
        .iter()
        .map(|(outcome, offset)| settlement(*outcome, *offset, 1));
    leader.settle(&task, &Vec::from_iter(resent)).unwrap();
    leader.credit(&task, 100).unwrap();
    task
}

/// Only `task` sends heartbeats, until all other members are lost.
fn outlive_the_others(leader: &mut Leader, task: &Task) {
    for _ in 0..2 {
        leader.pass(SESSION_TIMEOUT - Duration::from_secs(1));
        leader.groups(|groups| groups.heartbeat(&task.consumer)).unwrap();
    }
}

/// A group with the members A and B, and the records 0 to 2.
fn group() -> (Leader, [Task; 2]) {
    let mut leader = Leader::with_group(None, GroupKind::Ordered);
    leader.store_records(3);
    let tasks = [A, B].map(|member| leader.open(&join_frame(member, GroupKind::Ordered), 0));
    (leader, tasks)
}

/// A has handled 0, and B the others. The leader has stored none of that, because it did not wait with the handover, like all whose
/// upgrade to 0.7.0 was not finalized.
fn after_handover_and_crash() -> Leader {
    let (mut leader, _) = group();
    leader.expects_older_leaders = true;
    leader.crash(leader.shard.end(), false);
    leader
}

const ACKS_OF_B: [(Outcome, u64); 2] = [(Outcome::Ack, 1), (Outcome::Ack, 2)];

#[test]
fn nothing_repeats_if_both_members_return_in_any_order() {
    let mut leader = after_handover_and_crash();
    let mut b = resume(&mut leader, B, &ACKS_OF_B);
    let mut a = resume(&mut leader, A, &[(Outcome::Ack, 0)]);
    assert_eq!(
        [handle(&mut leader, &mut a), handle(&mut leader, &mut b)],
        [[], []]
    );
}

#[test]
fn later_records_follow_one_whose_ack_was_lost() {
    for crashes_again in [false, true] {
        let mut leader = after_handover_and_crash();
        let mut b = resume(&mut leader, B, &ACKS_OF_B);
        if crashes_again {
            leader.store_groups();
            leader.crash(leader.shard.end(), false);
            b = resume(&mut leader, B, &[]);
        }
        outlive_the_others(&mut leader, &b);
        assert_eq!(handle(&mut leader, &mut b), [0, 1, 2]);
    }
}

#[test]
fn so_they_do_once_if_an_older_leader_has_stored_the_later_acks() {
    for sample in ["format-1-acks-out-of-order", "format-2-acks-out-of-order"] {
        for uses_summary in [false, true] {
            let mut leader = Leader::of_sample(sample, uses_summary);
            let mut b = resume(&mut leader, B, &[]);
            outlive_the_others(&mut leader, &b);
            leader.store_groups();
            assert_eq!(handle(&mut leader, &mut b), [0, 1, 2]);

            leader.store_groups();
            leader.crash(leader.shard.end(), false);
            let mut b = resume(&mut leader, B, &[]);
            assert_eq!(handle(&mut leader, &mut b), []);
        }
    }
}

#[test]
fn no_record_follows_a_redriven_one_again_after_a_failover() {
    let mut leader = Leader::with_group(None, GroupKind::Ordered);
    leader.store_records(3);
    let mut a = leader.open(&join_frame(A, GroupKind::Ordered), 3);
    assert_eq!(handle(&mut leader, &mut a), [0, 1, 2]);
    leader.redrive(&[0]).unwrap();
    leader.store_groups();
    leader.crash(leader.shard.end(), false);
    let mut a = resume(&mut leader, A, &[]);
    assert_eq!(handle(&mut leader, &mut a), [0]);
}

#[test]
fn a_record_that_was_in_progress_follows_one_whose_ack_was_lost() {
    let mut leader = after_handover_and_crash();
    let mut b = resume(&mut leader, B, &[(Outcome::Ack, 1), (Outcome::Claim, 2)]);
    outlive_the_others(&mut leader, &b);
    leader.settle(&b, &[settlement(Outcome::Ack, 2, 1)]).unwrap();
    assert_eq!(handle(&mut leader, &mut b), [0, 1, 2]);
}

#[test]
fn the_acks_of_a_lost_member_count_only_until_another_has_got_records() {
    for (is_replaced, repeated) in [(false, &[][..]), (true, &[1, 2][..])] {
        let (mut leader, [mut a, mut b]) = group();
        leader.credit(&a, 3).unwrap();
        assert_eq!(jobs_in(&leader.run(&mut a)).len(), 3);
        leader.run(&mut b);
        outlive_the_others(&mut leader, &b);
        if is_replaced {
            leader.credit(&b, 1).unwrap();
            assert_eq!(jobs_in(&leader.run(&mut b)), [(0, 1)]);
            leader.settle(&b, &[settlement(Outcome::Ack, 0, 1)]).unwrap();
        }
        let mut a = resume(&mut leader, A, &[0, 1, 2].map(|offset| (Outcome::Ack, offset)));
        assert_eq!(handle(&mut leader, &mut a), repeated);
    }
}

#[test]
fn a_job_whose_ack_was_undone_may_still_be_settled() {
    let mut leader = after_handover_and_crash();
    let mut b = resume(&mut leader, B, &ACKS_OF_B);
    leader.credit(&b, 1).unwrap();
    outlive_the_others(&mut leader, &b);
    assert_eq!(jobs_in(&leader.run(&mut b)), [(0, 1)]);
    for offset in [2, 0] {
        leader.settle(&b, &[settlement(Outcome::Ack, offset, 1)]).unwrap();
    }
    leader.credit(&b, 100).unwrap();
    assert_eq!(handle(&mut leader, &mut b), [1, 2]);
    assert!(leader.settle(&b, &[settlement(Outcome::Ack, 100, 1)]).is_err());
}
