//! What groups keep and what they drop while the broker's memory is full.

use std::time::Duration;

use felix_wire::{GroupKind, Outcome, SlowPolicy};

use super::leader::{Leader, SESSION_TIMEOUT, jobs_in, join_frame, settlement};

#[test]
fn a_blocking_group_keeps_released_records() {
    let mut leader = Leader::with_group(Some(SlowPolicy::Block), GroupKind::Shared);
    let mut task = leader.open(&join_frame(1, GroupKind::Shared), 2);
    leader.store_records(2);
    assert_eq!(jobs_in(&leader.run(&mut task)), [(0, 1), (1, 1)]);
    leader
        .settle(&task, &[settlement(Outcome::Release, 0, 2)])
        .unwrap();
    leader.shard.release_memory(u64::MAX);
    leader.credit(&task, 4).unwrap();
    assert_eq!(jobs_in(&leader.run(&mut task)), [(0, 1), (1, 1)]);
}

#[test]
fn an_isolated_record_is_read_from_the_log_once() {
    let mut leader = Leader::with_group(None, GroupKind::Shared);
    let mut lost = leader.open(&join_frame(1, GroupKind::Shared), 1);
    let offset = leader.store_records(1).start;
    leader.run(&mut lost);
    leader.pass(SESSION_TIMEOUT + Duration::from_secs(1));
    let mut task = leader.open(&join_frame(2, GroupKind::Shared), 0);
    leader.run(&mut task);
    leader
        .groups(|groups| groups.fetch_isolated(&task.consumer))
        .unwrap();
    let jobs = [(); 2].map(|()| {
        leader.shard.release_memory(u64::MAX);
        jobs_in(&leader.poll(&mut task).unwrap())
    });
    assert_eq!(jobs, [vec![], vec![(offset, 1)]]);
}
