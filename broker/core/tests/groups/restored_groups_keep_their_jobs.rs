//! A group that is restored from its unfinished jobs gets exactly those again, each at its time and with its attempt.

use std::time::Duration;

use felix_core::{Positions, UnfinishedJobs};
use felix_wire::{GroupKind, JoinGroup, Offset, Outcome, Settlement};

use super::leader::{Leader, Task, WALL_TIME, jobs_in, join_frame, name, settlement};

const SECOND: Duration = Duration::from_secs(1);

fn open(leader: &mut Leader) -> Task {
    let join = JoinGroup {
        session_timeout_ms: u32::MAX,
        ..join_frame(1, GroupKind::Shared)
    };
    leader.open(&join, u64::MAX)
}

/// Job 0 is scheduled, 2 postponed, 4 has failed, 6 is held, and 8 is scheduled. The others are finished, though 7 was scheduled too.
fn busy_leader() -> Leader {
    let mut leader = Leader::with_group(None, GroupKind::Shared);
    let delays = [4000, 0, 0, 0, 0, 0, 0, 1000, 5000, 0];
    assert_eq!(
        leader.schedule(delays.map(|delay| (delay > 0).then_some(delay))),
        0..10
    );
    let mut task = open(&mut leader);
    leader.run(&mut task);
    leader.pass(SECOND);
    assert_eq!(jobs_in(&leader.run(&mut task)), [(7, 1)]);
    let acks = [1, 3, 5, 7, 9].map(|offset| settlement(Outcome::Ack, offset, 1));
    leader.settle(&task, &acks).unwrap();
    for (outcome, offset, delay) in [(Outcome::Postpone, 2, 2000), (Outcome::Nack, 4, 1000)] {
        let delayed = Settlement {
            delay_ms: Some(delay),
            ..settlement(outcome, offset, 1)
        };
        leader.settle(&task, &[delayed]).unwrap();
    }
    leader
}

fn back_up(leader: &Leader, runs_per_page: usize) -> UnfinishedJobs {
    let mut jobs = UnfinishedJobs::default();
    loop {
        let offsets = jobs.end..leader.shard.tail();
        let (page, is_partial) = leader
            .shard
            .groups()
            .unfinished_jobs(&name(0), offsets, runs_per_page)
            .unwrap();
        assert!(page.runs.len() <= runs_per_page);
        jobs.end = page.end;
        jobs.runs.extend(page.runs);
        jobs.scheduled.extend(page.scheduled);
        if !is_partial {
            return jobs;
        }
    }
}

/// Replaces the group by one that is restored for a log that ends at `end`.
fn restore(leader: &mut Leader, jobs: UnfinishedJobs, end: Offset) {
    assert!(jobs.is_ordered_from(Offset::ZERO));
    let positions = Positions {
        groups: vec![(name(0), GroupKind::Shared, Offset::ZERO)],
        unfinished: [(name(0), jobs)].into(),
        ..Positions::default()
    };
    leader.append_control(positions.to_batch(end, WALL_TIME, leader.wall_time()).unwrap());
    leader.crash(leader.shard.end(), false);
}

#[test]
fn only_unfinished_jobs_come_again_and_none_comes_early() {
    for runs_per_page in [1, 2, 100] {
        let mut leader = busy_leader();
        let jobs = back_up(&leader, runs_per_page);
        let end = leader.shard.end();
        restore(&mut leader, jobs, end);
        assert_eq!(leader.report(0).unwrap().postponed, 3);
        let mut task = open(&mut leader);
        for job in [(6, 1), (4, 2), (2, 1), (0, 1), (8, 1)] {
            assert_eq!(jobs_in(&leader.run(&mut task)), [job]);
            leader.pass(SECOND);
        }
        assert_eq!(jobs_in(&leader.run(&mut task)), []);
    }
}

#[test]
fn a_shorter_log_gets_no_job_beyond_its_end() {
    for end in (0..10).map(Offset) {
        let mut leader = busy_leader();
        let jobs = back_up(&leader, 100);
        restore(&mut leader, jobs, end);
        let restored = back_up(&leader, 100);
        assert_eq!(restored.end, end);
        let expected = [2, 4, 6].map(Offset).into_iter().filter(|offset| *offset < end);
        assert!(restored.runs.iter().map(|run| run.offsets.start).eq(expected));
    }
}

/// An ordered group that has finished the second, fourth and sixth of six jobs. Also returns the first offset.
fn ordered_leader() -> (Leader, u64) {
    let mut leader = Leader::with_group(None, GroupKind::Ordered);
    let mut task = leader.open(&join_frame(1, GroupKind::Ordered), 6);
    let first = leader.store_records(6).start;
    assert_eq!(jobs_in(&leader.run(&mut task)).len(), 6);
    let acks = [1, 3, 5].map(|index| settlement(Outcome::Ack, first + index, 1));
    leader.settle(&task, &acks).unwrap();
    (leader, first)
}

fn only_page(leader: &Leader) -> UnfinishedJobs {
    let offsets = Offset::ZERO..leader.shard.tail();
    let (page, is_partial) = leader
        .shard
        .groups()
        .unfinished_jobs(&name(0), offsets, 1)
        .unwrap();
    assert!(!is_partial);
    page
}

#[test]
fn an_ordered_group_has_one_page_in_which_a_redriven_job_is_not_postponed() {
    let (mut leader, first) = ordered_leader();
    leader.redrive(&[first + 5]).unwrap();
    let runs = only_page(&leader).runs;
    assert!(
        runs.iter()
            .map(|run| run.offsets.start.0 - first)
            .eq([0, 2, 4, 5])
    );
    assert!(runs.iter().all(|run| !run.is_postponed));
}

#[test]
fn acks_that_a_new_leader_would_undo_are_not_backed_up() {
    let (mut leader, first) = ordered_leader();
    leader.store_groups();
    leader.crash(leader.shard.end(), false);
    assert_eq!(only_page(&leader).runs.len(), 3);
    leader.shard.replay_hole();
    let join = JoinGroup {
        resumes: true,
        ..join_frame(1, GroupKind::Ordered)
    };
    leader.join(&join).unwrap();
    assert_eq!(only_page(&leader).end, Offset(first + 1));
}

#[test]
fn finished_jobs_are_backed_up_also_by_the_first_broker_after_an_upgrade() {
    let (mut leader, _) = ordered_leader();
    leader.store_groups();
    leader.crash(leader.shard.end(), false);
    leader.groups(|groups| groups.expect_older_leaders());
    assert_eq!(only_page(&leader).runs.len(), 3);
}

#[test]
fn the_hole_of_a_restore_undoes_no_acks_unless_a_member_may_add_later_ones() {
    for (resumes, expected) in [(false, 3), (true, 6)] {
        let (mut leader, _) = ordered_leader();
        leader.store_groups();
        leader.crash(leader.shard.end(), false);
        leader.shard.replay_hole();
        let join = JoinGroup {
            resumes,
            ..join_frame(1, GroupKind::Ordered)
        };
        let mut task = leader.open(&join, 1);
        let mut jobs = 0;
        while let [(first, _), ..] = jobs_in(&leader.run(&mut task))[..] {
            jobs += 1;
            leader
                .settle(&task, &[settlement(Outcome::Ack, first, 1)])
                .unwrap();
            leader.credit(&task, jobs + 1).unwrap();
        }
        assert_eq!(jobs, expected);
    }
}
