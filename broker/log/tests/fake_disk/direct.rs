//! Tests of direct segments: when a log begins them, their header, and the recycling of their files.

use std::{
    sync::{
        Arc, Barrier,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use crc_fast::CrcAlgorithm;
use felix_log::{Access, BatchKind, End, Machine, Retention, ShardState, Truncation, Worker};
use felix_wire::{HEADER_LEN, IncomingBatch, Nanos, Offset, Stamp};
use memchr::memmem;

use crate::{
    broker::{Broker, ProcessExit, ROOT},
    corruption::Corruption,
    file_system::{BLOCK, Loss},
    machine::{DirectIo, FakeMachine, Fault, FaultKind, Resource},
    scenarios::{HOUR, LARGE, POWER_LOSS, SIZES, SMALL, broker, fail, publish, read_all},
};


/// The paths and contents of the files whose path contains `part`.
pub(crate) fn files(broker: &Broker, part: &str) -> Vec<(String, Vec<u8>)> {
    let files = &broker.machine.state().files;
    let found = files.names.iter().filter(|(path, _)| path.contains(part));
    found
        .map(|(path, inode)| (path.clone(), files.inodes[*inode].cached.clone()))
        .collect()
}

fn formats(broker: &Broker) -> Vec<bool> {
    files(broker, ".log")
        .iter()
        .map(|(_, bytes)| is_direct_segment(bytes))
        .collect()
}

pub(crate) fn publish_large(broker: &Broker, batches: usize) {
    assert!((0..batches).all(|_| publish(broker, 0..1, LARGE)));
}

/// A broker whose log has just begun a segment in a recycled file, and has a spare file. Each segment takes two large batches.
fn recycling() -> Broker {
    let mut broker = Broker::new(FakeMachine::new(0), SIZES);
    broker.allow_direct_segments();
    broker.create(
        1,
        Retention {
            age: HOUR,
            bytes: Some(20_000),
            keeps_unfinished: false,
        },
    );
    broker.settle();
    publish_large(&broker, 14);
    broker.tick_after(Duration::ZERO);
    broker.settle();
    assert!(broker.machine.state().recycled_files > 0 && !files(&broker, "spare-").is_empty());
    broker
}

/// The number of batches below `removed` that a file still has.
fn lingering(broker: &Broker, removed: Offset) -> usize {
    let files = files(broker, "-0/");
    let model = &broker.shards[0].clients().model;
    let removed = model.entries.iter().filter(|entry| entry.offsets.end <= removed);
    let is_stored = |batch: &[u8]| {
        files
            .iter()
            .any(|(_, bytes)| memmem::find(bytes, batch).is_some())
    };
    removed.filter(|entry| is_stored(entry.batch.bytes())).count()
}

#[test]
fn only_large_commits_lead_to_direct_segments_and_only_when_they_are_allowed() {
    let mut broker = broker(1, SIZES);
    assert!((0..50).all(|_| publish(&broker, 0..1, SMALL)) && !broker.volume().wants_direct_segments());
    publish_large(&broker, 4);
    assert!(broker.volume().wants_direct_segments());
    assert_eq!(formats(&broker), [false; 3]);
    broker.allow_direct_segments();
    publish_large(&broker, 3);
    assert!((0..30).all(|_| publish(&broker, 0..1, SMALL)));
    assert_eq!(formats(&broker), [false, false, false, true, false]);
    broker.allows_direct_segments = false;
    broker.restart(POWER_LOSS);
    read_all(&broker);
}

#[test]
fn a_direct_segment_that_is_continued_after_a_restart_has_buffers() {
    let mut broker = broker(1, SIZES);
    broker.allow_direct_segments();
    publish_large(&broker, 4);
    broker.restart(POWER_LOSS);
    assert!(!broker.volume().has_direct_buffers());
    publish_large(&broker, 1);
    assert_eq!(formats(&broker), [false, true]);
    assert!(broker.volume().has_direct_buffers());
}

#[test]
fn the_format_is_the_same_with_and_without_direct_io() {
    for direct_io in [DirectIo::Works, DirectIo::RefusedAtOpen, DirectIo::RefusedAtWrite] {
        let mut broker = broker(1, SIZES);
        broker.allow_direct_segments();
        broker.machine.state().direct_io = direct_io;
        publish_large(&broker, 5);
        let works = direct_io == DirectIo::Works;
        assert_eq!(broker.volume().is_direct_io_refused(), !works);
        assert_eq!(broker.machine.state().direct_writes, if works { 2 } else { 0 });
        broker.restart(POWER_LOSS);
        assert_eq!(formats(&broker), [false, true]);
        read_all(&broker);
    }
}

#[test]
fn either_block_of_a_header_may_be_lost() {
    for block in [0..BLOCK, BLOCK..2 * BLOCK] {
        let mut broker = recycling();
        assert!(publish(&broker, 0..1, SMALL));
        broker.end(POWER_LOSS);
        for (path, _) in files(&broker, ".log") {
            Corruption::Zeros(block.clone()).apply(&mut broker.machine.state().files, &path);
        }
        assert!(broker.start());
        broker.settle();
        publish_large(&broker, 1);
        read_all(&broker);
    }
}

#[test]
fn the_second_copy_of_a_header_is_used_if_the_first_cannot_be_read() {
    let broker = recycling();
    fail(&broker, "read", ".log", FaultKind::Once);
    let first = broker.shards[0].log.status().offsets.start;
    assert_eq!(broker.shards[0].read_log(first, 0).unwrap().0, first.0 + 1);
    assert_eq!(broker.machine.state().failures, 1);
}

/// The second copy of a header for the segment at offset 0, as a client can compute it.
pub(crate) fn forged_header() -> Vec<u8> {
    let fields = [3, 8, 0, 0].map(u32::to_le_bytes);
    let key = [7; 8];
    let location = [0, BLOCK as u64].map(u64::to_le_bytes);
    let covered = [
        location.as_flattened(),
        fields.as_flattened(),
        &key,
        &[0; HEADER_LEN - 8],
    ];
    let checksum = crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, &covered.concat()) as u32;
    [fields.as_flattened(), &checksum.to_le_bytes(), &key].concat()
}

#[test]
fn the_journal_takes_no_record_for_a_header() {
    let mut broker = broker(1, SIZES);
    assert!((0..30).all(|_| publish(&broker, 0..1, SMALL)));
    broker.end(POWER_LOSS);
    let path = files(&broker, ".log").remove(0).0;
    let mut state = broker.machine.state();
    let inode = state.files.names[&path];
    state.files.inodes[inode].write(BLOCK, &forged_header());
    drop(state);
    assert!(broker.start());
    broker.settle();
    read_all(&broker);
}

#[test]
fn expired_records_leave_a_segment_that_a_skip_closes() {
    let broker = recycling();
    let shard = &broker.shards[0];
    let before = broker.shards[0].log.status();
    shard.clients().model.may_jump = true;
    let end = End {
        offset: Offset(100),
        index: 100,
        ..End::default()
    };
    shard.log.truncate(Truncation::Skip(end, Vec::new()));
    broker.settle();
    assert!(shard.log.status().offsets.end >= end.offset);
    assert_eq!(lingering(&broker, before.offsets.start), 0);
    assert_eq!(shard.log.status().bytes, before.bytes);
    read_all(&broker);
}

#[test]
fn expired_records_leave_a_segment_that_ends_in_damage() {
    let mut broker = recycling();
    let before = broker.shards[0].log.status();
    broker.end(POWER_LOSS);
    let (last, _) = files(&broker, ".log").pop().unwrap();
    assert!(broker.corrupt(&last, &Corruption::Zeros(2 * BLOCK..3 * BLOCK)) && broker.start());
    broker.settle();
    assert_eq!(lingering(&broker, before.offsets.start), 0);
    assert!(broker.shards[0].log.status().bytes < before.bytes);
    read_all(&broker);
}

#[test]
fn a_log_that_fails_during_retention_keeps_no_spare_file() {
    for call in 0.. {
        let broker = recycling();
        let shard = &broker.shards[0];
        let volume = broker.volume();
        let machine = &broker.machine;
        shard.set_retention(Retention {
            age: HOUR,
            bytes: Some(1),
            keeps_unfinished: false,
        });
        broker.tick_after(Duration::ZERO);
        assert!(volume.step(Worker::Volume));
        let fail_commit = || {
            let kind = FaultKind::Once;
            let loss = Loss::All;
            machine.state().fault = Some(Fault {
                operation: "sync file",
                path: ".log",
                after: 0,
                kind,
                loss,
            });
            shard.produce(0, vec![LARGE]);
            for _ in 0..2 {
                shard.send(0, BatchKind::Records, false);
                while volume.step(Worker::Segments) {}
            }
        };
        if !broker.step_around(Worker::Maintenance, call, fail_commit) {
            return assert!(call > 5, "only {call} calls");
        }
        assert_eq!(shard.log.state(), ShardState::Failed);
        assert_eq!(files(&broker, "spare-").len(), 0, "at call {call}");
    }
}

#[test]
fn expired_records_leave_the_files_although_records_trickle_in() {
    let mut broker = recycling();
    let removed = broker.shards[0].log.status().offsets.start;
    let before = lingering(&broker, removed);
    assert!(before > 2, "{before}");
    for _ in 0..20 {
        broker.tick_after(Duration::from_secs(1));
        assert!(publish(&broker, 0..1, SMALL));
    }
    assert_eq!(lingering(&broker, removed), 0);
    broker.restart(POWER_LOSS);
    read_all(&broker);
}

#[test]
fn expired_records_leave_the_files_at_a_stop_and_at_a_start() {
    let mut broker = recycling();
    let removed = broker.shards[0].log.status().offsets.start;
    broker.volume().stop(Duration::MAX);
    assert_eq!(lingering(&broker, removed), 0);
    broker = recycling();
    broker.restart(POWER_LOSS);
    assert_eq!(lingering(&broker, removed), 0);
}

#[test]
fn recycling_survives_a_crash_or_exhaustion_at_any_call() {
    for call in 0.. {
        for kind in [FaultKind::Crash, FaultKind::Exhausted(Resource::Space, 2)] {
            println!("{kind:?} at call {call}");
            let mut broker = recycling();
            broker.machine.state().fault = Some(Fault {
                operation: "",
                path: "",
                after: call,
                kind,
                loss: Loss::Half,
            });
            let _ = [SMALL, LARGE, LARGE].map(|length| publish(&broker, 0..1, length));
            if broker.machine.state().fault.is_some_and(|fault| fault.after > 0) {
                return assert!(call > 30, "only {call} calls");
            }
            if kind == FaultKind::Crash {
                broker.machine.state().fault = None;
                broker.restart(ProcessExit::PowerLoss(Loss::Half));
            }
            broker.end_exhaustion();
            assert!(broker.flush() && publish(&broker, 0..1, SMALL));
            broker.restart(POWER_LOSS);
            read_all(&broker);
        }
    }
}

#[test]
fn spare_files_give_way_when_space_is_short() {
    let broker = recycling();
    let used = broker.machine.state().files.used();
    broker.machine.state().capacity = used + SIZES.largest_segment;
    broker.tick_after(Duration::from_secs(1));
    broker.settle();
    assert_eq!(files(&broker, "spare-").len(), 0);
}

#[test]
fn a_file_that_a_reader_has_open_is_not_recycled() {
    let broker = recycling();
    let shard = broker.shards[0].clone();
    let (path, before) = files(&broker, ".log").remove(0);
    let file = broker.machine.open(path.as_ref(), Access::Read).unwrap();
    // The reader stops at its second operation, when its file is open.
    let barrier = Arc::new(Barrier::new(2));
    let calls = AtomicU32::new(0);
    let stop = barrier.clone();
    broker.machine.state().meanwhile = Some(Arc::new(move || {
        if calls.fetch_add(1, Relaxed) == 1 {
            stop.wait();
            stop.wait();
        }
    }));
    let first = shard.log.status().offsets.start;
    let reader = thread::spawn(move || shard.read_log(first, 0).unwrap());
    barrier.wait();
    publish_large(&broker, 10);
    assert!(file.read_at(0, before.len()).unwrap() == before);
    barrier.wait();
    assert_eq!(reader.join().unwrap().0, first.0 + 1);
}
