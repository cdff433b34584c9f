//! A log that syncs late or fails: which acks publishers get, and what readers see.

use crate::support::{batch, config, cost, origin, shard_with_publishers};
use felix_core::{Admission, Attach, Effect, Publish, PublisherId, Shard, ShardConfig};
use felix_wire::{Ack, AckEntry, ErrorCode, Incarnation, Nanos, Offset, Origin, Reached, SlowPolicy, Start};

fn publish(shard: &mut Shard, publisher: u64, origin: Origin) -> Vec<Effect> {
    let mut effects = Vec::new();
    let taken = shard.publish(
        PublisherId(publisher),
        batch(origin, 1, 10),
        Nanos(0),
        &mut effects,
    );
    assert!(matches!(taken, Publish::Taken | Publish::Known));
    effects
}

fn synced_to(shard: &mut Shard, offset: u64) -> Vec<Effect> {
    let mut effects = Vec::new();
    shard.synced_to(Offset(offset), &mut effects);
    effects
}

fn ack(publisher: u64, entry: AckEntry) -> Effect {
    Effect::Ack {
        publisher: PublisherId(publisher),
        entry,
    }
}

fn stored(offset: u64) -> AckEntry {
    Ok(Ack {
        base_offset: Offset(offset),
        reached: Reached::InMemory,
        duplicate: false,
        ancestor: None,
    })
}

#[test]
fn in_the_order_of_the_batches() {
    let mut shard = shard_with_publishers(1 << 20);
    assert!(matches!(
        publish(&mut shard, 1, origin(1, 0, 0))[..],
        [Effect::Write(_)]
    ));
    assert!(matches!(
        publish(&mut shard, 2, origin(2, 0, 0))[..],
        [Effect::Write(_)]
    ));
    // A refusal is queued behind the earlier acks.
    assert_eq!(publish(&mut shard, 1, origin(1, 0, 5)), []);
    assert!(matches!(
        publish(&mut shard, 3, origin(1, 0, 1))[..],
        [Effect::Write(_)]
    ));
    // A retry over another connection, before the original is synced.
    assert_eq!(publish(&mut shard, 4, origin(1, 0, 1)), []);

    assert_eq!(synced_to(&mut shard, 0), []);
    let gap = Err(felix_wire::Refusal {
        code: ErrorCode::SequenceGap,
        detail: 1,
    });
    assert_eq!(
        synced_to(&mut shard, 2),
        [
            ack(1, stored(0)),
            ack(2, stored(1)),
            ack(1, gap),
            Effect::WakeReaders
        ]
    );
    assert_eq!(
        synced_to(&mut shard, 3),
        [ack(3, stored(2)), ack(4, stored(2)), Effect::WakeReaders]
    );
}

#[test]
fn readers_do_not_see_unsynced_batches() {
    let mut shard = shard_with_publishers(1 << 20);
    let attach = |start| Attach {
        start,
        incarnation: Incarnation(0),
        policy: SlowPolicy::DropNew,
        window: 1 << 16,
    };
    let (cursor, from) = shard.attach(attach(Start::Earliest)).unwrap();
    assert_eq!(from, Offset(0));
    publish(&mut shard, 1, origin(1, 0, 0));
    let mut out = Vec::new();
    let mut effects = Vec::new();
    shard.poll(cursor, 1 << 20, &mut out, &mut effects);
    assert_eq!(out, []);
    assert!(shard.attach(attach(Start::Offset(Offset(1)))).is_err());
    synced_to(&mut shard, 1);
    shard.poll(cursor, 1 << 20, &mut out, &mut effects);
    assert_eq!(out.len(), 1);
}

#[test]
fn after_a_failed_sync_nothing_is_acknowledged_any_more() {
    let mut shard = shard_with_publishers(1 << 20);
    publish(&mut shard, 1, origin(1, 0, 0));
    publish(&mut shard, 1, origin(1, 0, 1));
    synced_to(&mut shard, 1);
    let mut effects = Vec::new();
    shard.sync_failed(&mut effects);
    let failed = Err(ErrorCode::LogFailed.into());
    assert_eq!(effects, [ack(1, failed)]);
    assert_eq!(shard.end(), Offset(1));
    assert_eq!(publish(&mut shard, 1, origin(1, 0, 1)), [ack(1, failed)]);
}

#[test]
#[should_panic(expected = "the log cannot be synced beyond its end")]
fn a_sync_beyond_the_end_panics() {
    let mut shard = shard_with_publishers(1 << 20);
    publish(&mut shard, 1, origin(1, 0, 0));
    synced_to(&mut shard, 2);
}

#[test]
fn publishers_wait_while_half_of_the_ring_is_unsynced() {
    let one = cost(&batch(origin(1, 0, 0), 1, 10));
    let mut shard = shard_with_publishers(4 * one);
    let mut taken = 0;
    while shard.admit() == Admission::Open {
        publish(&mut shard, 1, origin(1, 0, taken));
        taken += 1;
    }
    assert_eq!(taken, 3);
    assert_eq!(synced_to(&mut shard, 1).last(), Some(&Effect::WakePublishers));
    assert_eq!(shard.admit(), Admission::Open);
}

#[test]
fn whoever_has_a_batch_in_memory_is_woken_as_soon_as_it_fits() {
    let one = cost(&batch(origin(1, 0, 0), 1, 10));
    let mut shard = shard_with_publishers(4 * one);
    for n in 0..4 {
        publish(&mut shard, 1, origin(1, 0, n));
    }
    let mut effects = Vec::new();
    let waiting = shard.publish(
        PublisherId(1),
        batch(origin(1, 0, 4), 1, 10),
        Nanos(0),
        &mut effects,
    );
    assert!(matches!(waiting, Publish::Wait(_)));
    // Three quarters of the ring are not synced yet, so nothing more is read.
    assert_eq!(synced_to(&mut shard, 1).last(), Some(&Effect::WakePublishers));
    assert_eq!(shard.admit(), Admission::Wait);
    assert!(matches!(
        publish(&mut shard, 1, origin(1, 0, 4))[..],
        [Effect::Write(_)]
    ));
}

#[test]
fn a_quorum_leader_reports_a_sequence_gap_only_after_a_later_raft_commit() {
    let mut shard = Shard::new(ShardConfig {
        reached: Reached::Quorum,
        ..config(1 << 20)
    });
    let first = origin(1, 0, 0);
    shard.open_publisher(first.producer, first.epoch, false);
    publish(&mut shard, 1, first);
    let written = publish(&mut shard, 2, origin(1, 0, 5));
    assert!(matches!(&written[..], [Effect::Write(batch)] if batch.is_control()));
    let is_told = |effects: Vec<Effect>| {
        effects.iter().any(
            |effect| matches!(effect, Effect::Ack { entry: Err(refusal), .. } if refusal.code == ErrorCode::SequenceGap),
        )
    };
    // The followers may have acknowledged the first batch before they elected another leader.
    assert!(!is_told(synced_to(&mut shard, 1)));
    assert!(is_told(synced_to(&mut shard, 2)));
}
