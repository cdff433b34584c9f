//! Tests of the work on closed shared files, while readers and retention run, and while the disk fails.

use std::time::Duration;

use felix_log::{BatchKind, Retention, ShardState, Sizes, Worker};

use crate::{
    broker::{Broker, ProcessExit},
    each_call::at_each_call,
    machine::{FaultKind, Resource},
    scenarios::{FOR_EVER, LARGE, POWER_LOSS, SIZES, SMALL, broker, fail, publish, read_all, tick},
    stored::{batches, files, holders, shared_files},
};

const ERASURE_DELAY: Duration = Duration::from_secs(10);
/// Each segment takes two small batches, and a file is closed after eight batches.
const TINY: Sizes = Sizes {
    smallest_segment: 400,
    largest_segment: 400,
    entries: 8,
    small_commit: u64::MAX,
    ..SIZES
};

/// A broker whose next commit closes the open file. The slices of shard 0 are then settled, and those of shard 1 stay.
fn with_full_file(sizes: Sizes) -> Broker {
    let broker = broker(2, sizes);
    for _ in 0..4 {
        assert!(publish(&broker, 0..1, SMALL) && publish(&broker, 1..2, LARGE / 2));
    }
    assert_eq!(shared_files(&broker).len(), 1);
    broker
}

/// Closes that file, and leaves the settling to the caller.
fn close(broker: &Broker) {
    broker.shards[1].produce(0, vec![SMALL]);
    broker.shards[1].send(0, BatchKind::Records, false);
    while broker.volume().step(Worker::Journal) {}
}

/// Settles the slices, and erases them when that is due.
fn finish_settling(broker: &Broker) {
    while broker.volume().step(Worker::Volume) {}
    broker.tick_after(ERASURE_DELAY);
    while broker.volume().step(Worker::Volume) {}
}

/// Runs `other` before each file operation of the settling in turn, each time on a new broker, which `check` then gets.
fn during_settling(set_up: impl Fn() -> Broker, other: impl Fn(&Broker) + Sync, check: impl Fn(&mut Broker)) {
    let mut count = 0;
    for step in 0.. {
        for call in 0.. {
            let mut broker = set_up();
            for _ in 0..step {
                assert!(broker.volume().step(Worker::Volume));
                broker.machine.state().pass(ERASURE_DELAY);
            }
            let status = broker.volume().journal_status();
            if status.settled_bytes > 0 && status.bytes.dead == 0 {
                return assert!(count > 20, "only {count} calls");
            }
            println!("call {call} of step {step}");
            if !broker.step_around(Worker::Volume, call, || other(&broker)) {
                break;
            }
            count += 1;
            broker.settle();
            check(&mut broker);
        }
    }
}

fn closed() -> Broker {
    let broker = with_full_file(TINY);
    close(&broker);
    broker
}

#[test]
fn small_extents_move_to_their_segments_after_a_crash_or_exhaustion_at_any_call() {
    at_each_call(
        || (with_full_file(TINY), ()),
        |broker| {
            publish(broker, 1..2, SMALL);
            tick(broker, 10);
        },
        |mut broker, ()| {
            assert!(broker.flush());
            read_all(&broker);
            broker.restart(POWER_LOSS);
            tick(&broker, 10);
            read_all(&broker);
            let small = holders(&broker, &batches(&broker, 0));
            assert!(small.iter().all(|path| path.ends_with(".log")), "{small:?}");
            assert_eq!(
                holders(&broker, &batches(&broker, 1)[..4]),
                shared_files(&broker)[..1]
            );
        },
    );
}

#[test]
fn a_reader_gets_its_records_at_any_point_of_the_settling() {
    during_settling(closed, read_all, |broker| read_all(broker));
}

#[test]
fn a_slice_may_be_settled_and_erased_at_any_point_of_a_read() {
    for (can_punch, shard) in [(true, 0), (false, 0), (false, 1)] {
        for call in 0.. {
            let broker = closed();
            broker.machine.state().can_punch = can_punch;
            let read = || broker.shards[shard].read_whole_log().unwrap();
            if !broker.around(read, call, || finish_settling(&broker)) {
                assert!(call > 3, "only {call} calls");
                break;
            }
            assert_eq!(broker.volume().journal_status().bytes.dead, 0);
        }
    }
}

#[test]
fn retention_may_remove_a_segment_at_any_point_of_the_settling() {
    let remove = |broker: &Broker| {
        broker.shards[0].set_retention(Retention {
            bytes: Some(1),
            ..FOR_EVER
        });
        broker.shards[0].log.request_retention();
        while broker.volume().step(Worker::Maintenance) {}
    };
    during_settling(closed, remove, |broker| {
        let first = broker.shards[0].log.first_offset().0 as usize;
        let removed = batches(broker, 0)[..first].to_vec();
        assert!(first > 0);
        tick(broker, 60);
        assert_eq!(broker.shards[0].log.state(), ShardState::Open);
        assert_eq!(holders(broker, &removed), [""; 0]);
        broker.restart(POWER_LOSS);
        assert_eq!(files(broker, "-0/format1-0"), []);
        assert_eq!(holders(broker, &removed), [""; 0]);
        read_all(broker);
    });
}

#[test]
fn commits_go_on_at_any_point_of_the_settling() {
    let commit = |broker: &Broker| {
        for shard in &broker.shards {
            shard.produce(0, vec![SMALL]);
            shard.send(0, BatchKind::Records, false);
        }
        while broker.volume().step(Worker::Journal) {}
        assert!(broker.shards.iter().all(|shard| shard.clients().have_all_acks()));
    };
    during_settling(closed, commit, |broker| {
        broker.restart(POWER_LOSS);
        read_all(broker);
    });
}

#[test]
fn work_that_keeps_failing_waits_for_the_next_tick_and_holds_up_no_commit() {
    let exhausted = FaultKind::Exhausted(Resource::Space, u32::MAX);
    let faults = [
        ("write", ".log"),
        ("open", "-0/"),
        ("punch", ""),
        ("cut", "/shared-"),
        ("remove", "/shared-"),
        ("remove", "/has-shared-"),
        ("rename", "/had-shared-"),
    ];
    for (operation, path) in faults {
        for (kind, can_punch) in [
            (FaultKind::Permanent, true),
            (FaultKind::Permanent, false),
            (exhausted, true),
        ] {
            println!("{operation} {path}: {kind:?}, punches: {can_punch}");
            let mut broker = with_full_file(Sizes { slices: 40, ..TINY });
            broker.machine.state().can_punch = can_punch;
            fail(&broker, operation, path, kind);
            for _ in 0..8 {
                // Each of these fails if a thread never comes to rest.
                for _ in 0..4 {
                    publish(&broker, 1..2, SMALL);
                }
                tick(&broker, 1);
            }
            assert!(operation == "cut" || broker.shards[1].clients().have_all_acks());
            broker.machine.state().fault = None;
            (0..2).for_each(|_| tick(&broker, 10));
            assert_eq!(broker.volume().journal_status().bytes.dead, 0);
            read_all(&broker);
            broker.restart(ProcessExit::Kill);
            read_all(&broker);
        }
    }
}
