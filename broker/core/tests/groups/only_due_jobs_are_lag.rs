//! The lag leaves out the jobs that are not due, also while no member asks for any.

use std::time::Duration;

use felix_core::CountedJobs;
use felix_wire::{GroupKind, Outcome};

use super::leader::{Leader, jobs_in, join_frame, name, settlement};

/// Does what the broker's task does, and returns the lag and the postponed jobs.
fn count(leader: &mut Leader) -> (u64, u64) {
    leader.pass(Duration::ZERO);
    while let Some(offsets) = leader.view().uncounted(leader.shard.stable_offset()) {
        let jobs = CountedJobs::new(
            offsets.clone(),
            &leader.read(offsets.start),
            leader.wall_time(),
            |_| 0,
        );
        leader
            .groups(|groups| groups.add_counted_jobs(&name(0), jobs))
            .unwrap();
    }
    let report = leader.report(0).unwrap();
    (report.lag, report.postponed)
}

#[test]
fn delayed_jobs_become_lag_at_their_time_also_after_a_restart() {
    let mut leader = Leader::with_group(None, GroupKind::Shared);
    leader.store_groups();
    for _ in 0..100 {
        leader.schedule([Some(60_000), Some(3_600_000)]);
    }
    // The state of another group takes an offset among the jobs.
    leader.create(1, GroupKind::Shared).unwrap();
    leader.store_groups();
    assert_eq!(count(&mut leader), (0, 200));
    leader.crash(leader.shard.end(), false);
    assert_eq!(count(&mut leader), (0, 200));
    leader.pass(Duration::from_millis(59_999));
    assert_eq!(count(&mut leader), (0, 200));
    leader.pass(Duration::from_millis(1));
    assert_eq!(count(&mut leader), (100, 100));
}

#[test]
fn the_lag_of_a_busy_member_has_only_the_due_jobs() {
    let mut leader = Leader::with_group(None, GroupKind::Shared);
    let mut task = leader.open(&join_frame(1, GroupKind::Shared), 1);
    leader.schedule([None, None, None]);
    leader.schedule([Some(60_000); 50]);
    leader.store_groups();
    let [(first, _)] = jobs_in(&leader.run(&mut task))[..] else {
        panic!("the credit is one job");
    };
    assert_eq!(count(&mut leader), (3, 50));
    leader.credit(&task, 100).unwrap();
    leader.run(&mut task);
    leader
        .settle(&task, &[settlement(Outcome::Ack, first, 3)])
        .unwrap();
    assert_eq!(count(&mut leader), (0, 50));
}

#[test]
fn the_jobs_that_an_ordered_member_keeps_for_later_are_no_lag() {
    let mut leader = Leader::with_group(None, GroupKind::Ordered);
    let mut task = leader.open(&join_frame(1, GroupKind::Ordered), 100);
    leader.schedule([Some(3000), Some(60_000), Some(60_000)]);
    leader.store_groups();
    assert!(!jobs_in(&leader.run(&mut task)).is_empty());
    for lag in [3, 0, 1] {
        assert_eq!(count(&mut leader), (lag, 3 - lag));
        leader.pass(Duration::from_millis(if lag == 3 { 2000 } else { 1000 }));
    }
}
