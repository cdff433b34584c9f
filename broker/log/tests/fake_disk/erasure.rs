//! Tests that deleted and expired records leave the files, also on a full volume, and that this costs no other stream a record.

use felix_log::{Retention, ShardState, Sizes};
use felix_wire::{Batch, IncomingBatch, Nanos};

use crate::{
    broker::{Broker, ProcessExit},
    each_call::at_each_call,
    plain_log::{PlainLog, records},
    scenarios::{
        FOR_EVER, LARGE, POWER_LOSS, SHARING, SIZES, SMALL, broker, is_kept_after, publish, read_all, tick,
    },
    stored::{batches, fill_volume, holders, shared_files},
};

/// A broker with two streams, and the batches of the first. A closed file and the open one have some.
fn two_streams(can_punch: bool) -> (Broker, Vec<Batch>) {
    let sizes = Sizes {
        shared_file: 8000,
        reservation: 8000,
        ..SHARING
    };
    let mut broker = broker(1, sizes);
    broker.machine.state().can_punch = can_punch;
    broker.create(1, FOR_EVER);
    broker.settle();
    for length in [SMALL, 1000, SMALL, SMALL] {
        assert!(publish(&broker, 0..2, length));
    }
    let batches = batches(&broker, 0);
    assert_eq!(holders(&broker, &batches), shared_files(&broker));
    assert_eq!(shared_files(&broker).len(), 2);
    (broker, batches)
}

fn delete_first(broker: &mut Broker) {
    broker.delete(broker.shards[0].key.incarnation);
    broker.settle();
}

fn assert_erased(broker: &mut Broker, batches: &[Batch]) {
    read_all(broker);
    broker.end(POWER_LOSS);
    assert_eq!(holders(broker, batches), [""; 0]);
    broker.resume();
    read_all(broker);
}

#[test]
fn the_records_of_a_shard_that_has_moved_away_leave_the_files() {
    for can_punch in [true, false] {
        let (mut broker, batches) = two_streams(can_punch);
        let key = broker.shards.remove(0).key;
        broker.catalogue.remove(&key);
        broker.volume().remove_shard(key, Result::unwrap);
        broker.settle();
        assert_erased(&mut broker, &batches);
    }
}

#[test]
fn expired_records_leave_the_files_after_a_minute_or_at_a_stop_or_a_start() {
    for can_punch in [true, false] {
        for ending in [None, Some(ProcessExit::Stop), Some(POWER_LOSS)] {
            let (mut broker, batches) = two_streams(can_punch);
            assert!(is_kept_after(&broker, 1) && !is_kept_after(&broker, 8));
            match ending {
                None => tick(&broker, 60),
                Some(ending) => broker.restart(ending),
            }
            assert_erased(&mut broker, &batches);
        }
    }
}

#[test]
fn deleted_records_leave_the_files_after_ten_seconds_although_records_trickle_in() {
    let mut plain = PlainLog::new(SHARING, FOR_EVER);
    let deleted = plain.append(records(1, 100));
    plain.set_deleted_below(plain.end);
    plain.append(IncomingBatch::control(Nanos(1), b"deleted", b"").unwrap());
    plain.broker.settle();
    tick(&plain.broker, 1);
    let mut kept = Vec::new();
    for _ in 0..11 {
        kept.push(plain.append(records(1, 50)));
        tick(&plain.broker, 1);
    }
    let plain = plain.restart(POWER_LOSS);
    assert_eq!(holders(&plain.broker, &[deleted]), [""; 0]);
    assert_eq!(plain.read_all(), kept);
}

#[test]
fn deleting_a_stream_survives_a_crash_or_exhaustion_at_any_call() {
    for can_punch in [true, false] {
        at_each_call(
            || two_streams(can_punch),
            delete_first,
            |mut broker, batches| assert_erased(&mut broker, &batches),
        );
    }
}

#[test]
fn erasing_expired_records_survives_a_crash_or_exhaustion_at_any_call() {
    let expire = |broker: &mut Broker| {
        is_kept_after(broker, 9);
        tick(broker, 60);
    };
    at_each_call(
        || two_streams(true),
        expire,
        |mut broker, batches| {
            expire(&mut broker);
            assert_erased(&mut broker, &batches);
        },
    );
}

/// A broker whose first stream has filled the volume, in files that it shares with the second. Also returns the batches of the first.
fn filled(can_punch: bool, other_length: usize) -> (Broker, Vec<Batch>) {
    let mut broker = broker(1, SIZES);
    broker.machine.state().can_punch = can_punch;
    broker.machine.state().capacity = 5 * SIZES.shared_file;
    broker.create(1, FOR_EVER);
    broker.settle();
    loop {
        broker.shards[0].produce(0, vec![2 * LARGE]);
        if !publish(&broker, 1..2, other_length) {
            break;
        }
    }
    assert_eq!(broker.shards[0].log.status().state, ShardState::Full);
    let batches = batches(&broker, 0);
    (broker, batches)
}

fn assert_freed(broker: &mut Broker, batches: &[Batch]) {
    tick(broker, 1);
    assert!(broker.flush() && publish(broker, 0..1, LARGE));
    assert_erased(broker, batches);
}

#[test]
fn deleting_a_stream_frees_a_full_volume() {
    for can_punch in [true, false] {
        for other_length in [SMALL, LARGE] {
            println!("punches: {can_punch}, length: {other_length}");
            let (mut broker, batches) = filled(can_punch, other_length);
            // Without holes, the other stream has to be copied to the space that records leave free.
            if can_punch {
                fill_volume(&broker);
            }
            delete_first(&mut broker);
            assert_freed(&mut broker, &batches);
        }
    }
}

#[test]
fn slow_test_a_full_volume_is_freed_after_a_crash_or_exhaustion_at_any_call() {
    for can_punch in [true, false] {
        let set_up = || {
            let (broker, batches) = filled(can_punch, LARGE);
            if can_punch {
                fill_volume(&broker);
            }
            (broker, batches)
        };
        at_each_call(set_up, delete_first, |mut broker, batches| {
            assert_freed(&mut broker, &batches);
        });
    }
}

#[test]
fn slow_test_deleting_records_frees_a_volume_without_a_free_byte_after_a_crash_or_exhaustion_at_any_call() {
    let set_up = || {
        let mut plain = PlainLog::new(SHARING, FOR_EVER);
        plain.broker.create(1, FOR_EVER);
        plain.broker.settle();
        let deleted = Vec::from_iter((0..3).map(|_| {
            let batch = plain.append(records(1, 12_000));
            assert!(publish(&plain.broker, 0..1, SMALL));
            batch
        }));
        fill_volume(&plain.broker);
        tick(&plain.broker, 1);
        assert!(!publish(&plain.broker, 0..1, SMALL));
        (plain, deleted)
    };
    let delete = |plain: &mut PlainLog| {
        plain.set_deleted_below(plain.end);
        (0..3).for_each(|_| tick(&plain.broker, 1));
    };
    at_each_call(set_up, delete, |mut plain, deleted| {
        delete(&mut plain);
        assert!(plain.broker.flush());
        tick(&plain.broker, 10);
        assert_erased(&mut plain.broker, &deleted);
    });
}

#[test]
fn a_shorter_retention_frees_a_full_volume_without_waiting_for_the_erasure() {
    for can_punch in [true, false] {
        let (broker, _) = filled(can_punch, LARGE);
        broker.shards[0].set_retention(Retention {
            bytes: Some(1),
            ..FOR_EVER
        });
        (0..2).for_each(|_| tick(&broker, 1));
        assert!(broker.flush());
        read_all(&broker);
    }
}
