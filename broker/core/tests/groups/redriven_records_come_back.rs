//! A record that a group has taken back reaches a member, whatever has become of its batch and of its former ack.

use std::time::Duration;

use felix_core::{MAX_POSTPONED, MAX_UNACKNOWLEDGED, NotRedriven};
use felix_wire::{GroupKind, JoinGroup, Offset, Outcome, SlowPolicy};

use super::leader::{Leader, jobs_in, join_frame, settlement};
use super::world::SMALL_RING;

#[test]
fn the_former_ack_does_not_count_when_it_is_sent_again() {
    for crashes in [false, true] {
        let mut leader = Leader::with_group(None, GroupKind::Shared);
        let join = join_frame(1, GroupKind::Shared);
        let mut task = leader.open(&join, 10);
        let first = leader.store_records(3).start;
        leader.run(&mut task);
        let ack = [settlement(Outcome::Ack, first, 3)];
        leader.settle(&task, &ack).unwrap();
        assert_eq!(leader.redrive(&[first + 1]), Ok(NotRedriven::default()));
        leader.store_groups();
        // These frames never arrive.
        leader.run(&mut task);
        if crashes {
            leader.crash(leader.shard.end(), false);
        }
        let mut task = leader
            .join(&JoinGroup {
                resumes: true,
                ..join
            })
            .unwrap();
        leader.settle(&task, &ack).unwrap();
        leader.credit(&task, 10).unwrap();
        assert_eq!(jobs_in(&leader.run(&mut task)), [(first + 1, 1)]);
        leader.settle(&task, &ack).unwrap();
        assert_eq!(leader.report(0).unwrap().unacknowledged, 0);
    }
}

#[test]
fn the_member_that_made_the_dead_letter_cannot_claim_its_record_back() {
    let mut leader = Leader::with_group(None, GroupKind::Shared);
    let join = join_frame(1, GroupKind::Shared);
    let mut task = leader.open(&join, 10);
    let first = leader.store_records(1).start;
    leader.run(&mut task);
    // The member waits for the receipt of the letter, and is lost meanwhile.
    leader.pass(Duration::from_secs(3600));
    assert_eq!(leader.redrive(&[first]), Ok(NotRedriven::default()));
    let mut task = leader
        .join(&JoinGroup {
            resumes: true,
            ..join
        })
        .unwrap();
    leader
        .settle(&task, &[settlement(Outcome::Claim, first, 1)])
        .unwrap();
    leader.credit(&task, 0).unwrap();
    leader
        .settle(&task, &[settlement(Outcome::Ack, first, 1)])
        .unwrap();
    leader.credit(&task, 10).unwrap();
    assert_eq!(jobs_in(&leader.run(&mut task)), [(first, 1)]);
}

#[test]
fn a_second_redrive_waits_for_the_job_that_outlasts_a_failover() {
    let mut leader = Leader::with_group(None, GroupKind::Ordered);
    let join = join_frame(1, GroupKind::Ordered);
    let mut task = leader.open(&join, 10);
    let first = leader.store_records(1).start;
    leader.run(&mut task);
    let ack = [settlement(Outcome::Ack, first, 1)];
    leader.settle(&task, &ack).unwrap();
    assert_eq!(leader.redrive(&[first]), Ok(NotRedriven::default()));
    leader.store_groups();
    assert_eq!(jobs_in(&leader.run(&mut task)), [(first, 1)]);

    leader.crash(leader.shard.end(), false);
    assert_eq!(leader.redrive(&[first]).unwrap().busy, [Offset(first)]);
    let resumed = JoinGroup {
        resumes: true,
        ..join
    };
    let mut task = leader.join(&resumed).unwrap();
    leader
        .settle(&task, &[settlement(Outcome::Claim, first, 1)])
        .unwrap();
    leader.credit(&task, 10).unwrap();
    leader.settle(&task, &ack).unwrap();
    assert_eq!(leader.redrive(&[first]), Ok(NotRedriven::default()));
    leader.store_groups();
    assert_eq!(jobs_in(&leader.run(&mut task)), [(first, 1)]);
}

#[test]
fn a_record_that_was_cut_out_of_a_kept_batch_is_read_again() {
    for policy in [None, Some(SlowPolicy::Block)] {
        let mut leader = Leader::with_group(policy, GroupKind::Shared);
        let mut task = leader.open(&join_frame(1, GroupKind::Shared), 1000);
        let first = leader.store_records(100).start;
        leader.run(&mut task);
        let settlements = [
            settlement(Outcome::Nack, first, 1),
            settlement(Outcome::Ack, first + 1, 99),
        ];
        leader.settle(&task, &settlements).unwrap();
        leader.pass(Duration::from_millis(500));
        leader.redrive(&[first + 50]).unwrap();
        assert_eq!(jobs_in(&leader.run(&mut task)), [(first + 50, 1)]);
        leader.pass(Duration::from_millis(500));
        assert_eq!(jobs_in(&leader.run(&mut task)), [(first, 2)]);
        leader
            .settle(&task, &[settlement(Outcome::Ack, first, 100)])
            .unwrap();
        assert_eq!(leader.kept_bytes(), 0);
    }
}

#[test]
fn held_removed_and_too_many_records_are_not_taken() {
    let mut leader = Leader::with_group(None, GroupKind::Shared);
    let mut task = leader.open(&join_frame(1, GroupKind::Shared), u64::MAX);
    let mut acknowledged = Vec::new();
    for _ in 0..12 {
        let offsets = leader.store_records(MAX_UNACKNOWLEDGED as u32);
        leader.run(&mut task);
        let ack = settlement(Outcome::Ack, offsets.start, MAX_UNACKNOWLEDGED as u32);
        leader.settle(&task, &[ack]).unwrap();
        acknowledged.extend(offsets);
    }
    let held = leader.store_records(1).start;
    leader.run(&mut task);
    leader.credit(&task, 0).unwrap();
    let removed = acknowledged[0];
    let new = leader.store_records(1).start;
    leader.first = Offset(removed + 1);
    let expected = NotRedriven {
        gone: vec![Offset(removed), Offset(u64::MAX)],
        busy: vec![Offset(held), Offset(new)],
    };
    assert_eq!(leader.redrive(&[removed, held, new, u64::MAX]), Ok(expected));
    let busy = leader.redrive(&acknowledged[1..]).unwrap().busy;
    assert_eq!((acknowledged.len() - 1 - busy.len()) as u64, MAX_POSTPONED);
}

#[test]
fn records_of_a_memory_stream_wait_for_a_busy_member_after_they_have_left_the_ring() {
    for kind in [GroupKind::Shared, GroupKind::Ordered] {
        let mut leader = Leader::new(Some(SlowPolicy::Block), SMALL_RING);
        leader.create(0, kind).unwrap();
        let mut task = leader.open(&join_frame(1, kind), 3);
        let first = leader.store_records(3).start;
        leader.run(&mut task);
        let batch_bytes = leader.kept_bytes();
        leader
            .settle(&task, &[settlement(Outcome::Ack, first, 3)])
            .unwrap();
        assert_eq!(leader.redrive(&[first + 2, first]), Ok(NotRedriven::default()));
        assert_eq!(leader.kept_bytes(), batch_bytes);

        for _ in 0..20 {
            leader.store_records(1);
        }
        assert_eq!(leader.redrive(&[first + 1]).unwrap().gone, [Offset(first + 1)]);
        leader.credit(&task, 5).unwrap();
        assert_eq!(jobs_in(&leader.run(&mut task)), [(first, 1), (first + 2, 1)]);
    }
}

#[test]
fn records_of_a_memory_stream_wait_for_the_next_member() {
    for kind in [GroupKind::Shared, GroupKind::Ordered] {
        let mut leader = Leader::new(Some(SlowPolicy::DropOld), SMALL_RING);
        leader.create(0, kind).unwrap();
        let mut task = leader.open(&join_frame(1, kind), 2);
        let offsets = [(); 2].map(|()| {
            let offset = leader.store_records(1).start;
            leader.run(&mut task);
            let ack = [settlement(Outcome::Ack, offset, 1)];
            leader.settle(&task, &ack).unwrap();
            offset
        });
        assert_eq!(leader.redrive(&offsets[..1]), Ok(NotRedriven::default()));
        leader.pass(Duration::from_secs(3600));
        assert_eq!(leader.report(0).unwrap().members, []);
        assert_eq!(leader.redrive(&offsets[1..]), Ok(NotRedriven::default()));

        for _ in 0..20 {
            leader.store_records(1);
        }
        let mut task = leader.open(&join_frame(2, kind), 0);
        for (credit, offset) in (1..).zip(offsets) {
            leader.credit(&task, credit).unwrap();
            assert_eq!(jobs_in(&leader.run(&mut task)), [(offset, 1)]);
            let ack = [settlement(Outcome::Ack, offset, 1)];
            leader.settle(&task, &ack).unwrap();
        }
    }
}
