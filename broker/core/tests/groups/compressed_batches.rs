//! What a group keeps of compressed batches, and how it counts them.

use std::time::Duration;

use felix_core::{PartlyFailedBatch, StallLimit};
use felix_wire::{GroupKind, Outcome, PlainBatch, SlowPolicy};

use super::leader::{Leader, Task, jobs_in, join_frame, name, settlement};

fn one_member(policy: Option<SlowPolicy>) -> (Leader, Task) {
    let mut leader = Leader::with_group(policy, GroupKind::Shared);
    let task = leader.open(&join_frame(1, GroupKind::Shared), u64::MAX);
    (leader, task)
}

/// Lets the member take what was dispatched to it, without making frames of it.
fn take_jobs(leader: &mut Leader, task: &Task) {
    let polled = leader.groups(|groups| groups.poll(&task.consumer, task.progress));
    assert!(polled.unwrap().compressed_batches().next().is_some());
}

/// Stores a compressed batch, of whose 20 records the member nacks the first ones and acks the others.
fn fail(leader: &mut Leader, task: &Task, payload_len: usize, failed: u32) -> PlainBatch {
    let plain = leader.store_compressed(payload_len);
    take_jobs(leader, task);
    let first = plain.base_offset().0;
    let settlements = [
        settlement(Outcome::Nack, first, failed),
        settlement(Outcome::Ack, first + u64::from(failed), 20 - failed),
    ];
    leader.settle(task, &settlements).unwrap();
    plain
}

fn take_partly_failed(leader: &mut Leader) -> Option<PartlyFailedBatch> {
    let mut batches = leader.groups(|groups| groups.take_partly_failed());
    assert!(batches.len() <= 1);
    batches.pop().map(|(_, whole)| whole)
}

#[test]
fn a_failed_record_is_copied_out_of_its_batch() {
    let (mut leader, mut task) = one_member(Some(SlowPolicy::Block));
    let plain = fail(&mut leader, &task, 10_000, 1);
    let before = leader.kept_bytes();
    let failed = take_partly_failed(&mut leader).unwrap().cut(plain).unwrap();
    leader.groups(|groups| groups.keep_failed_records(&name(0), failed));
    assert!(leader.kept_bytes() + 8000 < before, "{before}");
    leader.pass(Duration::from_secs(2));
    assert_eq!(jobs_in(&leader.run(&mut task)), [(0, 2)]);
}

#[test]
fn a_cut_that_frees_nothing_is_tried_again_only_for_half_as_many_records() {
    let (mut leader, task) = one_member(Some(SlowPolicy::Block));
    let plain = fail(&mut leader, &task, 6000, 8);
    assert!(
        take_partly_failed(&mut leader)
            .unwrap()
            .cut(plain.clone())
            .is_none()
    );
    assert!(take_partly_failed(&mut leader).is_none());
    leader.settle(&task, &[settlement(Outcome::Ack, 0, 4)]).unwrap();
    assert!(take_partly_failed(&mut leader).unwrap().cut(plain).is_some());
}

#[test]
fn a_batch_that_is_kept_anew_while_it_is_cut_stays_whole() {
    let (mut leader, task) = one_member(None);
    let plain = fail(&mut leader, &task, 10_000, 1);
    let acknowledged = plain.base_offset().0 + 5;
    let failed = take_partly_failed(&mut leader).unwrap().cut(plain).unwrap();
    leader.redrive(&[acknowledged]).unwrap();
    let before = leader.kept_bytes();
    leader.groups(|groups| groups.keep_failed_records(&name(0), failed));
    assert_eq!(leader.kept_bytes(), before);
}

#[test]
fn the_stall_timeout_counts_plain_bytes() {
    let limit = StallLimit {
        timeout: Duration::from_secs(1),
        min_throughput: 5000,
    };
    let (mut leader, task) = one_member(Some(SlowPolicy::Block));
    for _ in 0..10 {
        leader.store_compressed(1000);
    }
    take_jobs(&mut leader, &task);
    let after_timeout = |leader: &mut Leader| {
        leader.credit(&task, u64::MAX).unwrap();
        leader.pass(Duration::from_secs(1));
        leader.groups(|groups| groups.drop_stalled_records(Some(limit)))
    };
    assert_eq!(after_timeout(&mut leader), []);
    leader.settle(&task, &[settlement(Outcome::Ack, 0, 20)]).unwrap();
    assert_eq!(after_timeout(&mut leader), [], "it is fast enough");
    assert_eq!(after_timeout(&mut leader), [name(0)]);
}
