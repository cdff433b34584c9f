//! Tests of two commits that one log has in flight.

use std::time::Duration;

use felix_log::{BatchKind, PendingCommit, ShardState, Sizes, Worker};

use crate::{
    broker::Broker,
    file_system::Loss,
    machine::{Fault, FaultKind, Resource},
    scenarios::{LARGE, POWER_LOSS, SIZES, SMALL, broker, publish, read_all},
};

/// A broker with one acknowledged record, and reserved space for many more.
fn with_space() -> Broker {
    let sizes = Sizes {
        smallest_segment: 100_000,
        largest_segment: 100_000,
        smallest_reservation: 50_000,
        largest_reservation: 50_000,
        ..SIZES
    };
    let broker = broker(1, sizes);
    assert!(publish(&broker, 0..1, LARGE));
    broker
}

fn begin(broker: &Broker, length: usize) -> Option<PendingCommit> {
    broker.shards[0].produce(0, vec![length]);
    broker.shards[0].send(0, BatchKind::Records, false);
    broker.volume().begin_commit()
}

fn acknowledged(broker: &Broker) -> u64 {
    broker.shards[0].clients().model.promised.0
}

#[test]
fn a_commit_that_finishes_first_waits_for_the_one_before() {
    let broker = with_space();
    let [first, second] = [900; 2].map(|length| begin(&broker, length).unwrap());
    assert!(begin(&broker, 900).is_none(), "a third commit begins");
    second.finish();
    assert_eq!(acknowledged(&broker), 1);
    first.finish();
    assert_eq!(acknowledged(&broker), 3);
    broker.settle();
    assert_eq!(acknowledged(&broker), 4);
}

#[test]
fn a_small_commit_waits_for_a_large_one() {
    let broker = with_space();
    let large = begin(&broker, LARGE).unwrap();
    assert!(begin(&broker, SMALL).is_none() && !broker.volume().step(Worker::Journal));
    large.finish();
    assert!(broker.volume().step(Worker::Journal));
    assert_eq!(acknowledged(&broker), 3);
}

#[test]
fn a_failed_sync_fails_the_commit_whose_pages_it_has_dropped() {
    for (kind, state) in [
        (FaultKind::Once, ShardState::Failed),
        (FaultKind::Exhausted(Resource::Space, 1), ShardState::Full),
    ] {
        let mut broker = with_space();
        let [first, second] = [LARGE; 2].map(|length| begin(&broker, length).unwrap().step().unwrap());
        broker.machine.state().fault = Some(Fault {
            operation: "sync",
            path: ".log",
            after: 0,
            kind,
            loss: Loss::All,
        });
        let second = second.step().unwrap();
        first.finish();
        second.finish();
        assert_eq!((acknowledged(&broker), broker.shards[0].log.state()), (1, state));
        broker.tick_after(Duration::from_secs(1));
        broker.settle();
        assert_eq!(
            acknowledged(&broker),
            if state == ShardState::Full { 3 } else { 1 }
        );
        broker.restart(POWER_LOSS);
        read_all(&broker);
    }
}
