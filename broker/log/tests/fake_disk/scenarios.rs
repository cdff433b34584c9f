//! Fixed scenarios for what the randomised runs cannot assert exactly: when a segment is removed, and which shards a failure
//! stops. The other scenarios share the set-up here.

use std::time::Duration;

use felix_log::{
    Retention,
    ShardState::{self, Failed, Full, Open, Unreadable},
    Sizes,
};

use crate::{
    broker::{Broker, ProcessExit},
    file_system::Loss,
    machine::{FakeMachine, Fault, FaultKind},
    stored::fill_volume,
};

pub(crate) const SIZES: Sizes = Sizes {
    smallest_segment: 8000,
    largest_segment: 8000,
    margin: 1000,
    small_commit: 1000,
    reservation: 20_000,
    shared_file: 20_000,
    held_file: 8000,
    largest_commit: 10_000,
    smallest_extent: 1000,
    entries: 1000,
    slices: 1000,
};
/// With these sizes, every slice is settled when its file is closed.
pub(crate) const SETTLING: Sizes = Sizes {
    smallest_extent: u64::MAX,
    ..SIZES
};
/// With these, no slice is settled for its size.
pub(crate) const SHARING: Sizes = Sizes {
    smallest_extent: 0,
    ..SIZES
};
/// The length of a value whose commit goes through the page cache, and of one that is written with `O_DIRECT`.
pub(crate) const SMALL: usize = 10;
pub(crate) const LARGE: usize = 2000;
pub(crate) const HOUR: Duration = Duration::from_secs(3600);
pub(crate) const FOR_EVER: Retention = Retention {
    age: Duration::MAX,
    bytes: None,
    keeps_unfinished: false,
};
const YEAR_SECONDS: i64 = 365 * 24 * 3600;
pub(crate) const POWER_LOSS: ProcessExit = ProcessExit::PowerLoss(Loss::All);

/// A broker with a stream that keeps records for eight hours, and so closes a segment after one.
pub(crate) fn broker(shards: u32, sizes: Sizes) -> Broker {
    let mut broker = Broker::new(FakeMachine::new(0), sizes);
    broker.create(
        shards,
        Retention {
            age: 8 * HOUR,
            bytes: None,
            keeps_unfinished: false,
        },
    );
    broker.settle();
    broker
}

/// Publishes a record to each of the given shards, and returns whether everything is acknowledged.
pub(crate) fn publish(broker: &Broker, shards: std::ops::Range<usize>, length: usize) -> bool {
    broker.shards[shards]
        .iter()
        .for_each(|shard| shard.produce(0, vec![length]));
    broker.flush()
}

pub(crate) fn publish_large(broker: &Broker, batches: usize) {
    assert!((0..batches).all(|_| publish(broker, 0..1, LARGE)));
}

/// Lets this many seconds pass, and does the work of one tick.
pub(crate) fn tick(broker: &Broker, seconds: u64) {
    broker.tick_after(Duration::from_secs(seconds));
    broker.settle();
}

fn states(broker: &Broker) -> Vec<ShardState> {
    broker
        .shards
        .iter()
        .map(|shard| shard.log.status().state)
        .collect()
}

pub(crate) fn fail(broker: &Broker, operation: &'static str, path: &'static str, kind: FaultKind) {
    broker.machine.state().fault = Some(Fault {
        operation,
        path,
        after: 0,
        kind,
        loss: Loss::All,
    });
}

pub(crate) fn read_all(broker: &Broker) {
    broker
        .shards
        .iter()
        .for_each(|shard| shard.read_whole_log().unwrap());
}

/// Lets time pass, and returns whether the first record is still there.
pub(crate) fn is_kept_after(broker: &Broker, hours: u32) -> bool {
    broker.tick_after(hours * HOUR);
    broker.settle();
    broker.shards[0].log.status().offsets.start.0 == 0
}

/// A broker that has just closed a segment with one record, which is an hour old.
pub(crate) fn with_closed_segment(length: usize) -> Broker {
    let broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, length) && is_kept_after(&broker, 1));
    broker
}

#[test]
fn a_jump_of_the_clock_changes_no_age_while_the_broker_runs() {
    for seconds in [YEAR_SECONDS, -YEAR_SECONDS] {
        let broker = with_closed_segment(SMALL);
        broker.machine.state().jump_clock(seconds);
        assert!(is_kept_after(&broker, 6) && !is_kept_after(&broker, 1));
    }
}

#[test]
fn a_segment_keeps_its_age_over_a_restart_also_if_the_journal_writes_to_it() {
    for (length, ending) in [
        (LARGE, ProcessExit::Kill),
        (SMALL, ProcessExit::Stop),
        (SMALL, POWER_LOSS),
    ] {
        let mut broker = with_closed_segment(length);
        assert!(is_kept_after(&broker, 4));
        broker.restart(ending);
        assert!(
            is_kept_after(&broker, 2) && !is_kept_after(&broker, 1),
            "{ending:?}"
        );
    }
}

#[test]
fn a_time_that_lies_ahead_counts_as_that_of_the_first_start_that_sees_it() {
    let mut broker = with_closed_segment(SMALL);
    broker.machine.state().jump_clock(-YEAR_SECONDS);
    broker.restart(ProcessExit::Kill);
    assert!(is_kept_after(&broker, 5));
    broker.restart(ProcessExit::Kill);
    assert!(is_kept_after(&broker, 2) && !is_kept_after(&broker, 1));
}

#[test]
fn a_failed_sync_of_the_journal_stops_the_shards_of_that_commit_until_a_restart() {
    let mut broker = broker(3, SIZES);
    assert!(publish(&broker, 0..3, SMALL) && publish(&broker, 2..3, LARGE));
    fail(&broker, "sync", "/shared-", FaultKind::Once);
    assert!(!publish(&broker, 0..2, SMALL));
    broker.machine.state().files.evict();
    publish(&broker, 2..3, SMALL);
    assert!(broker.shards[2].clients().have_all_acks() && is_kept_after(&broker, 1));
    assert_eq!(states(&broker), [Failed, Failed, Open]);
    read_all(&broker);
    broker.restart(POWER_LOSS);
    assert!(publish(&broker, 0..3, SMALL));
    read_all(&broker);
}

#[test]
fn a_slice_whose_segment_cannot_be_synced_stays_and_is_written_again() {
    let mut broker = broker(1, SETTLING);
    assert!(publish(&broker, 0..1, SMALL));
    fail(&broker, "sync", ".log", FaultKind::Permanent);
    publish_large(&broker, 6);
    assert!(broker.machine.state().failures > 0);
    broker.machine.state().files.evict();
    read_all(&broker);
    broker.machine.state().fault = None;
    tick(&broker, 1);
    assert!(broker.volume().journal_status().settled_bytes > 4 * LARGE as u64);
    broker.restart(POWER_LOSS);
    read_all(&broker);
}

#[test]
fn a_log_that_cannot_be_read_stops_its_shard_alone_and_loses_nothing() {
    for operation in ["list", "open", "read"] {
        let mut broker = broker(3, SIZES);
        assert!(publish(&broker, 0..3, SMALL));
        broker.restart(ProcessExit::Stop);
        assert!(publish(&broker, 0..3, SMALL));
        fail(&broker, operation, "00000000000000001-1", FaultKind::Permanent);
        broker.restart(POWER_LOSS);
        assert_eq!(states(&broker), [Open, Unreadable, Open]);
        assert!(publish(&broker, 0..1, SMALL));
        broker.machine.state().fault = None;
        broker.restart(POWER_LOSS);
        assert!(publish(&broker, 0..3, SMALL));
        read_all(&broker);
    }
}

#[test]
fn age_frees_a_disk_that_has_no_byte_left() {
    let mut broker = broker(1, SIZES);
    // Records have to leave the size of a shared file free.
    publish_large(&broker, 15);
    broker.restart(ProcessExit::Kill);
    fill_volume(&broker);
    tick(&broker, 1);
    assert!(!publish(&broker, 0..1, SMALL));
    assert_eq!(states(&broker), [Full]);
    assert!(is_kept_after(&broker, 1) && !is_kept_after(&broker, 8));
    broker.tick_after(Duration::from_secs(1));
    assert!(broker.flush());
}

#[test]
fn a_clean_close_is_distinguished_from_a_failure() {
    let broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, SMALL));
    assert!(!broker.shards[0].log.status().is_closed());
    broker.volume().stop(Duration::MAX);
    assert!(broker.shards[0].log.status().is_closed());
}
