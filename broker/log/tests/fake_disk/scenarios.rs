//! Fixed scenarios for what the randomised runs cannot assert exactly: when a segment is removed, which shards a failure stops,
//! and how many syncs and reads the log needs.

use std::time::Duration;

use felix_log::{
    Retention,
    ShardState::{self, Failed, Full, Open, Unreadable},
    Sizes, Worker,
};

use crate::{
    broker::{Broker, ProcessExit},
    file_system::Loss,
    machine::{FakeMachine, Fault, FaultKind},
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
/// The length of a value that goes through the journal, and of one that does not.
pub(crate) const SMALL: usize = 10;
pub(crate) const LARGE: usize = 2000;
pub(crate) const HOUR: Duration = Duration::from_secs(3600);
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
fn retention_may_remove_a_segment_at_any_point_of_a_checkpoint() {
    for call in 0.. {
        let mut broker = with_closed_segment(SMALL);
        broker.create(
            1,
            Retention {
                age: HOUR,
                bytes: None,
                keeps_unfinished: false,
            },
        );
        broker.settle();
        broker.tick_after(8 * HOUR);
        assert!(broker.volume().step(Worker::Volume));
        // Deleting a stream empties the journal.
        broker.delete(broker.shards[1].key.incarnation);
        let volume = broker.volume();
        if !broker.step_around(Worker::Volume, call, || while volume.step(Worker::Maintenance) {}) {
            return assert!(call > 10, "only {call} calls");
        }
        assert!(!is_kept_after(&broker, 0));
        assert_eq!(states(&broker), [Open], "at call {call}");
    }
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
fn a_failed_sync_of_the_journal_stops_the_shards_that_used_it_until_a_restart() {
    let mut broker = broker(3, SIZES);
    assert!(publish(&broker, 0..2, SMALL) && publish(&broker, 2..3, LARGE));
    fail(&broker, "sync", "journal", FaultKind::Once);
    assert!(!publish(&broker, 0..1, SMALL));
    publish(&broker, 2..3, SMALL);
    assert!(broker.shards[2].clients().have_all_acks() && is_kept_after(&broker, 1));
    assert_eq!(states(&broker), [Failed, Failed, Open]);
    read_all(&broker);
    broker.restart(POWER_LOSS);
    assert!(publish(&broker, 0..3, SMALL));
    read_all(&broker);
}

#[test]
fn a_segment_whose_sync_has_failed_is_not_synced_again() {
    let mut broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, SMALL));
    fail(&broker, "sync", ".log", FaultKind::Permanent);
    assert!(!publish(&broker, 0..1, LARGE) && is_kept_after(&broker, 1));
    broker.end(ProcessExit::Stop);
    assert_eq!(broker.machine.state().failures, 1);
}

#[test]
fn records_that_a_restart_brings_back_from_the_journal_are_not_reported_as_damaged() {
    let mut broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, SMALL));
    fail(&broker, "sync", ".log", FaultKind::Once);
    assert!(!publish(&broker, 0..1, LARGE));
    broker.machine.state().files.evict();
    assert!(broker.shards[0].read_whole_log().is_err());
    broker.restart(ProcessExit::Kill);
    read_all(&broker);
}

#[test]
fn a_log_that_cannot_be_read_stops_its_shard_alone_and_loses_nothing() {
    for operation in ["open", "write", "read"] {
        let mut broker = broker(3, SIZES);
        assert!(publish(&broker, 0..3, SMALL));
        fail(&broker, operation, "-1/", FaultKind::Permanent);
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
    assert!((0..3).all(|_| publish(&broker, 0..1, LARGE)));
    broker.restart(ProcessExit::Kill);
    let used = broker.machine.state().files.used();
    broker.machine.state().capacity = used;
    assert!(!publish(&broker, 0..1, SMALL));
    assert_eq!(states(&broker), [Full]);
    assert!(is_kept_after(&broker, 1) && !is_kept_after(&broker, 8));
    broker.tick_after(Duration::from_secs(1));
    assert!(broker.flush());
}

#[test]
fn small_commits_of_many_shards_take_one_sync_and_few_open_files() {
    let mut broker = broker(64, SIZES);
    assert!(publish(&broker, 0..64, SMALL));
    broker.machine.state().syncs = 0;
    assert!(publish(&broker, 0..64, SMALL));
    assert_eq!(broker.machine.state().syncs, 1);
    broker.restart(POWER_LOSS);
    read_all(&broker);
    // Two files belong to the journal, and one to the working thread.
    assert_eq!(broker.machine.state().most_open_files, SIZES.open_segments + 3);
}

#[test]
fn the_journal_takes_a_sixteenth_of_the_volume_at_most_and_is_used_again() {
    const SIZE: u64 = 4 << 20;
    let broker = broker(8, Sizes::new(SIZE, u64::MAX));
    assert!((0..64).all(|_| publish(&broker, 0..8, LARGE)));
    let state = broker.machine.state();
    let journal = state
        .files
        .names
        .iter()
        .filter(|(path, _)| path.contains("journal"));
    let bytes: u64 = journal
        .map(|(_, inode)| state.files.inodes[*inode].allocated)
        .sum();
    assert!((1..=SIZE / 16).contains(&bytes), "{bytes}");
    // Without the journal, each batch would need its own sync.
    assert!(state.syncs < 64 * 8 * 2 / 3, "{}", state.syncs);
}

#[test]
fn a_start_reads_no_more_of_a_long_log_than_of_a_short_one() {
    let read_by_start = |batches| {
        let mut broker = broker(1, SIZES);
        assert!((0..batches).all(|_| publish(&broker, 0..1, LARGE)));
        broker.machine.state().read_bytes = 0;
        broker.restart(POWER_LOSS);
        broker.machine.state().read_bytes
    };
    assert_eq!(read_by_start(6), read_by_start(300));
}

#[test]
fn a_torn_write_does_not_bring_back_an_entry_that_recovery_has_dropped() {
    const JOURNAL: &str = "logs/journal-0";
    const SALT: usize = 8;
    let mut broker = broker(1, SIZES);
    let machine = broker.machine.clone();
    assert!(publish(&broker, 0..1, SMALL));
    let inode = machine.state().files.names[JOURNAL];
    let journal = || machine.state().files.inodes[inode].cached.clone();

    // A crash tears the first entry of a commit, so the second is dropped although it is whole.
    machine.state().fault = Some(Fault {
        operation: "sync file",
        path: JOURNAL,
        after: 0,
        kind: FaultKind::Crash,
        loss: Loss::Nothing,
    });
    broker.shards[0].produce(0, vec![SMALL]);
    assert!(!publish(&broker, 0..1, SMALL));
    let bytes = journal();
    let dropped = memchr::memmem::rfind(&bytes, &bytes[..SALT]).unwrap();
    machine.state().files.inodes[inode].write(dropped - SMALL, &[0xff; SMALL]);
    broker.restart(ProcessExit::PowerLoss(Loss::Nothing));
    assert!(publish(&broker, 0..1, LARGE));
    broker.restart(ProcessExit::Stop);

    // A new entry is written at the same position, and only its salt reaches the disk.
    let bytes = journal();
    machine.state().files.inodes[inode].write(dropped, &bytes[..SALT]);
    broker.restart(ProcessExit::PowerLoss(Loss::Nothing));
    broker.shards[0].read_whole_log().unwrap();
}

#[test]
fn a_clean_close_is_distinguished_from_a_failure() {
    let broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, SMALL));
    assert!(!broker.shards[0].log.status().is_closed());
    broker.volume().stop(Duration::MAX);
    assert!(broker.shards[0].log.status().is_closed());
}
