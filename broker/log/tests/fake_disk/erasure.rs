//! Tests that deleted and expired records leave the journal, although nothing overwrites them.

use std::time::Duration;

use felix_log::{Retention, Sizes};
use felix_wire::Batch;
use memchr::memmem;

use crate::{
    broker::{Broker, ProcessExit},
    direct::files,
    file_system::Loss,
    machine::{Fault, FaultKind, Resource},
    scenarios::{HOUR, POWER_LOSS, SIZES, SMALL, broker, is_kept_after, publish, read_all},
};

/// A broker with two streams, and the batches of the first. Both journal files have some, valid ones and invalid ones.
fn two_streams() -> (Broker, Vec<Batch>) {
    let journal_file = 9000;
    let mut broker = broker(
        1,
        Sizes {
            journal_file,
            ..SIZES
        },
    );
    let age = 1000 * HOUR;
    let bytes = None;
    broker.create(
        1,
        Retention {
            age,
            bytes,
            keeps_unfinished: false,
        },
    );
    broker.settle();
    assert!((0..7).all(|_| publish(&broker, 0..2, 500)) && publish(&broker, 0..2, SMALL));
    let clients = broker.shards[0].clients();
    let batches: Vec<_> = clients
        .model
        .entries
        .iter()
        .map(|entry| entry.batch.clone())
        .collect();
    drop(clients);
    assert_eq!(holders(&broker, &batches), 2);
    (broker, batches)
}

/// The number of journal files that have one of the batches.
fn holders(broker: &Broker, batches: &[Batch]) -> usize {
    let holds = |file: &[u8]| {
        batches
            .iter()
            .any(|batch| memmem::find(file, batch.bytes()).is_some())
    };
    files(broker, "/journal-")
        .iter()
        .filter(|(_, file)| holds(file))
        .count()
}

fn tick(broker: &Broker, seconds: u64) {
    broker.tick_after(Duration::from_secs(seconds));
    broker.settle();
}

fn assert_erased(broker: &mut Broker, batches: &[Batch]) {
    broker.end(POWER_LOSS);
    assert_eq!(holders(broker, batches), 0);
    assert!(broker.start());
    broker.settle();
    read_all(broker);
}

#[test]
fn deleted_records_leave_the_journal_at_the_next_tick_or_stop() {
    for stops in [false, true] {
        let (mut broker, batches) = two_streams();
        broker.delete(broker.shards[0].key.incarnation);
        broker.settle();
        assert!(publish(&broker, 0..1, SMALL));
        if stops {
            broker.end(ProcessExit::Stop);
        } else {
            tick(&broker, 1);
        }
        assert_erased(&mut broker, &batches);
    }
}

#[test]
fn the_records_of_a_shard_that_has_moved_away_leave_the_journal() {
    let (mut broker, batches) = two_streams();
    let key = broker.shards.remove(0).key;
    broker.catalogue.remove(&key);
    broker.volume().remove_shard(key, Result::unwrap);
    tick(&broker, 1);
    assert_erased(&mut broker, &batches);
}

#[test]
fn expired_records_leave_the_journal_after_ten_seconds() {
    let (mut broker, batches) = two_streams();
    assert!(is_kept_after(&broker, 1) && !is_kept_after(&broker, 8));
    tick(&broker, 10);
    assert_erased(&mut broker, &batches);
}

#[test]
fn an_erasure_survives_a_crash_or_exhaustion_at_any_call() {
    for call in 0.. {
        for kind in [FaultKind::Crash, FaultKind::Exhausted(Resource::Memory, 1)] {
            println!("{kind:?} at call {call}");
            let (mut broker, batches) = two_streams();
            broker.delete(broker.shards[0].key.incarnation);
            broker.settle();
            assert!(publish(&broker, 0..1, SMALL));
            broker.machine.state().fault = Some(Fault {
                operation: "",
                path: "journal",
                after: call,
                kind,
                loss: Loss::Nothing,
            });
            tick(&broker, 1);
            if broker
                .machine
                .state()
                .fault
                .take()
                .is_some_and(|fault| fault.after > 0)
            {
                return assert!(call > 15, "only {call} calls");
            }
            if kind == FaultKind::Crash {
                broker.restart(ProcessExit::PowerLoss(Loss::Half));
            }
            tick(&broker, 10);
            assert_erased(&mut broker, &batches);
        }
    }
}
