//! A group delivers no record that a user has deleted, although the ring and the group still have its batch. It gets a gap instead.

use std::time::Duration;

use felix_core::{Deleted, DeletionStep};
use felix_wire::{Frame, GroupKind, JoinGroup, Nanos, Offset, Outcome, Settlement};

use super::leader::{Leader, Task, jobs_in, join_frame, settlement};

const MINUTE_MS: u32 = 60_000;
const TWO_MINUTES: Duration = Duration::from_secs(120);

fn join(leader: &mut Leader, kind: GroupKind, credit: u64) -> Task {
    let join = JoinGroup {
        session_timeout_ms: u32::MAX,
        ..join_frame(1, kind)
    };
    leader.open(&join, credit)
}

fn delete(leader: &mut Leader, below: u64) {
    let wanted = Deleted {
        below: Offset(below),
        last_time: Nanos(0),
    };
    let DeletionStep::Append(batch) = leader.shard.prepare_deletion(wanted, Nanos(0)) else {
        panic!("the deletion is new");
    };
    leader.append_control(batch);
    leader.sync_to(leader.shard.end());
}

/// The offsets of the jobs and of the gaps that come now, counted from `first`.
fn receive(leader: &mut Leader, task: &mut Task, first: u64) -> (Vec<u64>, Vec<u64>) {
    let frames = leader.run(task);
    let mut in_gaps = Vec::new();
    for frame in &frames {
        if let Frame::Gap(gap) = frame {
            in_gaps.extend(gap.from.0 - first..gap.to.unwrap().0 - first);
        }
    }
    in_gaps.sort_unstable();
    (
        jobs_in(&frames)
            .iter()
            .map(|(offset, _)| offset - first)
            .collect(),
        in_gaps,
    )
}

#[test]
fn waiting_jobs_are_a_gap_up_to_the_middle_of_their_batch() {
    for kind in [GroupKind::Shared, GroupKind::Ordered] {
        let mut leader = Leader::with_group(None, kind);
        let first = leader.store_records(5).start;
        delete(&mut leader, first + 3);
        let mut task = join(&mut leader, kind, 10);
        assert_eq!(
            receive(&mut leader, &mut task, first),
            (vec![3, 4], vec![0, 1, 2])
        );
    }
}

#[test]
fn a_job_that_was_held_or_postponed_is_a_gap_unless_it_is_acknowledged() {
    let mut leader = Leader::with_group(None, GroupKind::Shared);
    let first = leader.store_records(5).start;
    let mut task = join(&mut leader, GroupKind::Shared, 100);
    assert_eq!(receive(&mut leader, &mut task, first).0.len(), 5);
    let later = |outcome, offset| Settlement {
        delay_ms: Some(MINUTE_MS),
        ..settlement(outcome, first + offset, 1)
    };
    leader
        .settle(&task, &[later(Outcome::Postpone, 0), later(Outcome::Postpone, 4)])
        .unwrap();
    delete(&mut leader, first + 4);
    let settlements = [
        settlement(Outcome::Ack, first + 1, 1),
        later(Outcome::Nack, 2),
        settlement(Outcome::Release, first + 3, 1),
    ];
    leader.settle(&task, &settlements).unwrap();
    assert_eq!(receive(&mut leader, &mut task, first), (vec![], vec![3]));
    leader.pass(TWO_MINUTES);
    assert_eq!(receive(&mut leader, &mut task, first), (vec![4], vec![0, 2]));
    let report = leader.report(0).unwrap();
    assert_eq!((report.position, report.postponed), (Offset(first + 4), 0));
}

#[test]
fn a_scheduled_job_is_a_gap_at_its_time() {
    let mut leader = Leader::new(None, 1 << 20);
    leader.create(0, GroupKind::Shared).unwrap();
    let mut task = join(&mut leader, GroupKind::Shared, 100);
    let first = leader.schedule([Some(MINUTE_MS.into()); 4]).start;
    leader.sync_to(leader.shard.end());
    assert_eq!(receive(&mut leader, &mut task, first), (vec![], vec![]));
    delete(&mut leader, first + 2);
    leader.pass(TWO_MINUTES);
    assert_eq!(receive(&mut leader, &mut task, first), (vec![2, 3], vec![0, 1]));
}
