//! Tests of a volume on which logs wait for the threads that write segments.

use std::{ops::Range, time::Duration};

use felix_log::{BatchKind, Sizes, Worker};

use crate::{
    broker::Broker,
    scenarios::{LARGE, POWER_LOSS, SIZES, SMALL, broker, publish, read_all},
};

/// The length of a value that goes through the journal, unless the volume is busy.
const MEDIUM: usize = 500;

/// Five shards, of which the first four have reserved space for many records.
fn with_space() -> Broker {
    let sizes = Sizes {
        smallest_segment: 100_000,
        largest_segment: 100_000,
        smallest_reservation: 20_000,
        largest_reservation: 20_000,
        ..SIZES
    };
    let broker = broker(5, sizes);
    assert!(publish(&broker, 0..4, SMALL));
    broker
}

fn send(broker: &Broker, shards: Range<usize>, length: usize) {
    for shard in &broker.shards[shards] {
        shard.produce(0, vec![length]);
        shard.send(0, BatchKind::Records, false);
    }
}

/// The shards that still wait for an ack when only this worker has run.
fn waiting_after(broker: &Broker, worker: Worker) -> Vec<usize> {
    assert!((0..20).any(|_| !broker.volume().step(worker)), "the worker spins");
    (0..4)
        .filter(|shard| !broker.shards[*shard].clients().have_all_acks())
        .collect()
}

#[test]
fn medium_commits_bypass_the_journal_only_while_other_logs_wait() {
    let mut broker = with_space();
    send(&broker, 0..3, MEDIUM);
    assert!(waiting_after(&broker, Worker::Journal).is_empty());

    send(&broker, 0..1, LARGE);
    send(&broker, 1..3, MEDIUM);
    send(&broker, 3..4, SMALL);
    assert_eq!(waiting_after(&broker, Worker::Journal), [0, 1, 2]);
    assert_eq!(
        waiting_after(&broker, Worker::Segments),
        [2],
        "no log waits behind the last"
    );
    assert!(waiting_after(&broker, Worker::Journal).is_empty());
    broker.restart(POWER_LOSS);
    read_all(&broker);
}

#[test]
fn a_busy_log_waits_once_for_its_commit_to_grow() {
    let broker = with_space();
    assert!(publish(&broker, 0..4, LARGE));
    send(&broker, 0..1, LARGE);
    send(&broker, 1..4, SMALL);
    assert_eq!(waiting_after(&broker, Worker::Journal), [0, 1, 2, 3]);
    send(&broker, 1..2, MEDIUM);
    assert_eq!(waiting_after(&broker, Worker::Segments), [2, 3]);
    assert!(waiting_after(&broker, Worker::Journal).is_empty());
}

#[test]
fn a_quiet_log_does_not_wait_behind_busy_ones() {
    let broker = with_space();
    assert!(publish(&broker, 0..4, LARGE));
    broker.machine.state().pass(Duration::from_secs(2));
    send(&broker, 0..1, LARGE);
    send(&broker, 1..2, MEDIUM);
    send(&broker, 2..3, SMALL);
    assert_eq!(waiting_after(&broker, Worker::Journal), [0]);
}

#[test]
fn space_is_reserved_before_the_commits_of_other_logs() {
    let broker = with_space();
    send(&broker, 0..4, LARGE);
    let has_space = || broker.shards[4].log.reserve(LARGE, BatchKind::Records).is_ok();
    assert!(!has_space());
    assert!(broker.volume().step(Worker::Segments));
    assert!(has_space());
}
