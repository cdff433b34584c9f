//! Tests of what shared files cost: file operations, written bytes, space, memory, and the reads of a start.

use felix_log::{BatchKind, Retention, Sizes, Worker};

use crate::{
    broker::{Broker, ProcessExit},
    file_system::BLOCK,
    machine::DirectIo,
    scenarios::{
        FOR_EVER, LARGE, POWER_LOSS, SETTLING, SHARING, SIZES, SMALL, broker, publish, publish_large,
        read_all, tick,
    },
    stored::{files, shared_files, used},
};

/// A quarter of the thresholds of a real volume, with small files.
const SCALED: Sizes = Sizes {
    smallest_segment: 16 << 10,
    largest_segment: 16 << 10,
    reservation: 16 << 10,
    shared_file: 32 << 10,
    small_commit: 16 << 10,
    largest_commit: 1 << 20,
    smallest_extent: (14 << 10) / 4,
    ..SIZES
};
/// The length of a value whose batch is a large extent by itself.
const EXTENT: usize = 4000;

/// The file operations of `work`, apart from asking for the free space.
fn operations_of(broker: &Broker, work: impl FnOnce()) -> Vec<String> {
    broker.machine.state().operations = Some(Vec::new());
    work();
    let operations = broker.machine.state().operations.take().unwrap();
    let names = operations.into_iter().map(|(name, _)| name);
    names.filter(|name| name != "space").collect()
}

/// The bytes that all logs have in their segments.
fn live_bytes(broker: &Broker) -> u64 {
    broker.shards.iter().map(|shard| shard.log.status().bytes).sum()
}

#[test]
fn a_commit_of_many_shards_takes_one_write_and_one_sync_also_if_it_begins_segments() {
    let sizes = Sizes {
        smallest_segment: 300,
        largest_segment: 1 << 20,
        reservation: 1 << 20,
        shared_file: 1 << 20,
        largest_commit: 1 << 20,
        ..SHARING
    };
    for small_commit in [0, u64::MAX] {
        let mut broker = broker(
            64,
            Sizes {
                small_commit,
                ..sizes
            },
        );
        assert!(publish(&broker, 0..64, 200));
        for _ in 0..3 {
            let operations = operations_of(&broker, || {
                for shard in &broker.shards {
                    shard.produce(0, vec![200]);
                    shard.send(0, BatchKind::Records, false);
                }
                while broker.volume().step(Worker::Journal) {}
            });
            assert_eq!(operations, ["write", "sync file"]);
            assert!(broker.shards.iter().all(|shard| shard.clients().have_all_acks()));
        }
        assert!(
            broker.shards[0].log.size().later_bytes > 0,
            "the log has one segment"
        );
        broker.restart(POWER_LOSS);
        read_all(&broker);
        assert_eq!(files(&broker, ".log").len(), 64);
    }
}

#[test]
fn open_files_do_not_grow_with_the_shards() {
    let mut broker = broker(32, SIZES);
    assert!((0..4).all(|_| publish(&broker, 0..32, SMALL)));
    broker.restart(POWER_LOSS);
    read_all(&broker);
    let most = broker.machine.state().most_open_files;
    assert!(most <= 4, "{most}");
}

#[test]
fn large_extents_are_written_once_and_small_ones_twice() {
    let sizes = Sizes {
        reservation: 1 << 20,
        shared_file: 256 << 10,
        ..SCALED
    };
    for (length, expected) in [(EXTENT, 1.0..1.1), (EXTENT / 2, 1.9..2.2)] {
        let mut broker = broker(16, sizes);
        assert!((0..10).all(|_| publish(&broker, 0..16, length)));
        let live = live_bytes(&broker);
        broker.end(ProcessExit::Stop);
        let ratio = broker.machine.state().written_bytes as f64 / live as f64;
        assert!(expected.contains(&ratio), "{ratio} with {length}");
    }
}

#[test]
fn large_commits_are_stored_with_and_without_direct_io() {
    for direct_io in [DirectIo::Works, DirectIo::RefusedAtOpen, DirectIo::RefusedAtWrite] {
        let mut broker = broker(1, SIZES);
        broker.machine.state().direct_io = direct_io;
        assert!(
            [LARGE, SMALL, LARGE]
                .into_iter()
                .all(|length| publish(&broker, 0..1, length))
        );
        let works = direct_io == DirectIo::Works;
        assert_eq!(broker.volume().journal_status().is_direct_io_refused, !works);
        assert_eq!(broker.machine.state().direct_writes, if works { 2 } else { 0 });
        assert_eq!(broker.machine.state().direct_refusals, usize::from(!works));
        broker.restart(POWER_LOSS);
        read_all(&broker);
    }
}

#[test]
fn a_quiet_stream_does_not_pin_the_space_of_a_busy_one() {
    let short = Retention {
        bytes: Some(16 << 10),
        ..FOR_EVER
    };
    for can_punch in [true, false] {
        for quiet in [SMALL, EXTENT] {
            let mut broker = broker(1, SCALED);
            broker.machine.state().can_punch = can_punch;
            broker.shards[0].set_retention(short);
            broker.create(1, FOR_EVER);
            broker.settle();
            let assert_within = |files: u64| {
                let (used, live) = (used(&broker), live_bytes(&broker));
                assert!(
                    used <= live * 13 / 10 + files * SCALED.shared_file,
                    "{used} bytes for {live} with {quiet}; punches: {can_punch}"
                );
            };
            for round in 0..200 {
                assert!(publish(&broker, 0..1, EXTENT));
                assert!(round % 7 != 0 || publish(&broker, 1..2, quiet));
                assert_within(4);
            }
            tick(&broker, 60);
            assert_within(2);
            let settled = broker.volume().journal_status().settled_bytes;
            assert!(
                settled < 10_000 || !can_punch,
                "{settled} bytes were copied with {quiet}"
            );
            broker.restart(POWER_LOSS);
            read_all(&broker);
        }
    }
}

#[test]
fn a_quiet_stream_does_not_pin_the_footers_of_a_busy_one() {
    let sizes = Sizes {
        shared_file: 128 << 10,
        ..SCALED
    };
    let mut broker = broker(1, sizes);
    broker.create(1, FOR_EVER);
    broker.settle();
    let mut grow = || {
        for _ in 0..3 {
            assert!((0..400).all(|_| publish(&broker, 0..1, SMALL)) && publish(&broker, 1..2, EXTENT));
            broker.restart(ProcessExit::Stop);
        }
        (0..2).for_each(|_| tick(&broker, 9 * 3600));
        tick(&broker, 60);
        broker.restart(ProcessExit::Stop);
        (used(&broker), live_bytes(&broker))
    };
    let (before, after) = (grow(), grow());
    let (used, live) = (after.0 - before.0, after.1 - before.1);
    assert!(used <= live * 13 / 10, "{used} more bytes for {live}");
}

/// The bytes that a start reads after a power loss, with this many closed files.
fn read_by_start(sizes: Sizes, files: usize) -> usize {
    let mut broker = broker(1, sizes);
    publish_large(&broker, 4 * files);
    broker.restart(ProcessExit::Stop);
    publish_large(&broker, 2);
    broker.machine.state().read_bytes = 0;
    broker.restart(POWER_LOSS);
    broker.machine.state().read_bytes
}

#[test]
fn a_start_reads_no_more_of_a_long_log_than_of_a_short_one() {
    for sizes in [
        SETTLING,
        Sizes {
            slices: 120,
            ..SHARING
        },
    ] {
        let [short, long] = [10, 40].map(|files| read_by_start(sizes, files));
        assert!(long <= short + BLOCK / 8, "{short} and {long}");
    }
}

#[test]
fn a_start_reads_only_the_directory_of_a_closed_file() {
    let [short, long] = [10, 40].map(|files| read_by_start(SHARING, files));
    assert!(long <= short + 30 * 200, "{short} and {long}");
}

#[test]
fn the_index_stays_bounded_with_many_shards() {
    const SHARDS: usize = 20;
    let sizes = Sizes {
        slices: 6 * SHARDS,
        entries: 2 * SHARDS,
        ..SHARING
    };
    let mut broker = broker(SHARDS as u32, sizes);
    let memory = Vec::from_iter((0..24).map(|_| {
        assert!(publish(&broker, 0..SHARDS, SMALL));
        broker.volume().journal_status().memory_bytes
    }));
    let (early, late) = memory.split_at(12);
    assert!(late.iter().max() <= early.iter().max(), "{memory:?}");
    assert!((2..=4).contains(&shared_files(&broker).len()));
    broker.restart(POWER_LOSS);
    read_all(&broker);
}

#[test]
fn a_commit_does_only_its_share_of_the_settling_that_has_fallen_behind() {
    const SHARDS: usize = 128;
    let sizes = Sizes {
        reservation: 1 << 18,
        shared_file: 1 << 20,
        entries: SHARDS,
        slices: SHARDS,
        ..SETTLING
    };
    let broker = broker(SHARDS as u32, sizes);
    assert!(publish(&broker, 0..SHARDS, SMALL));
    // The thread that settles never runs, and each commit has one batch.
    let (mut most_syncs, mut most_files) = (0, 0);
    for shard in broker.shards.iter().cycle().take(8 * SHARDS) {
        let before = broker.machine.state().syncs;
        shard.produce(0, vec![SMALL]);
        while !shard.clients().have_all_acks() {
            shard.send(0, BatchKind::Records, false);
            assert!(broker.volume().step(Worker::Journal));
        }
        most_syncs = most_syncs.max(broker.machine.state().syncs - before);
        most_files = most_files.max(broker.volume().journal_status().bytes.live / 200 / SHARDS as u64);
    }
    assert!(broker.volume().journal_status().settled_bytes > 0);
    assert!(
        most_syncs < SHARDS as u64 / 2 && most_files <= 3,
        "{most_syncs} syncs, {most_files} files"
    );
}
