//! Tests of the direct segments that releases up to 0.7.0 have written: a log reads, closes and removes them, and continues none.

use felix_log::{End, ShardState, Truncation};
use felix_wire::{Batch, Offset};

use crate::{
    broker::Broker,
    corruption::{Corruption, is_direct_segment},
    each_call::at_each_call,
    file_system::BLOCK,
    machine::FaultKind,
    old_volume::{OldSegment::Direct, without_key},
    scenarios::{
        LARGE, POWER_LOSS, SETTLING, SMALL, broker, fail, is_kept_after, publish, publish_large, read_all,
    },
    stored::{batches, files, holders, write},
};

/// A broker that has ended with two direct segments of two batches each. The last one is a recycled file, and still has the batch that
/// is returned.
fn ended() -> (Broker, Batch) {
    let other = broker(1, SETTLING);
    assert!(publish(&other, 0..1, LARGE + 1));
    let expired = batches(&other, 0).remove(0);
    let mut broker = broker(1, SETTLING);
    publish_large(&broker, 4);
    broker.end_as_old_release(&[Direct(0), Direct(2)], POWER_LOSS);
    write(&broker, &last_segment(&broker), 4 * BLOCK, expired.bytes());
    broker.machine.state().files.sync_all();
    (broker, expired)
}

fn started() -> Broker {
    let mut broker = ended().0;
    broker.resume();
    broker
}

fn last_segment(broker: &Broker) -> String {
    files(broker, ".log").pop().unwrap().0
}

#[test]
fn a_log_goes_on_in_a_new_segment_after_a_crash_or_exhaustion_at_any_call() {
    let work = |broker: &mut Broker| {
        broker.resume_with_fault();
        if broker
            .shards
            .iter()
            .any(|shard| shard.log.state() == ShardState::Open)
        {
            publish(broker, 0..1, SMALL);
        }
    };
    at_each_call(ended, work, |mut broker, expired| {
        assert!(publish(&broker, 0..1, LARGE));
        broker.restart(POWER_LOSS);
        read_all(&broker);
        let segments = files(&broker, ".log");
        let formats = Vec::from_iter(segments.iter().map(|(_, file)| is_direct_segment(file)));
        assert_eq!(formats, [true, true, false]);
        assert_eq!(holders(&broker, &[expired]), [""; 0]);
    });
}

#[test]
fn either_block_of_a_header_may_be_lost() {
    for block in [0..BLOCK, BLOCK..2 * BLOCK] {
        let mut broker = ended().0;
        for (path, _) in files(&broker, ".log") {
            Corruption::Zeros(block.clone()).apply(&mut broker.machine.state().files, &path);
        }
        broker.resume();
        publish_large(&broker, 1);
        read_all(&broker);
    }
}

#[test]
fn the_second_copy_of_a_header_is_used_if_the_first_cannot_be_read() {
    let broker = started();
    fail(&broker, "read", ".log", FaultKind::Once);
    assert_eq!(broker.shards[0].read_log(Offset::ZERO, 0).unwrap(), Offset(1));
    assert_eq!(broker.machine.state().failures, 1);
}

#[test]
fn a_skip_closes_a_direct_segment() {
    let broker = started();
    let shard = &broker.shards[0];
    let before = shard.log.status();
    shard.clients().model.may_jump = true;
    let end = End {
        offset: Offset(100),
        index: 100,
        ..End::default()
    };
    shard.log.truncate(Truncation::Skip(end, Vec::new()));
    broker.settle();
    assert!(shard.log.status().offsets.end >= end.offset);
    assert_eq!(shard.log.status().bytes, before.bytes);
    read_all(&broker);
}

#[test]
fn expired_records_leave_a_segment_that_ends_in_damage() {
    let (mut broker, expired) = ended();
    assert!(broker.corrupt(&last_segment(&broker), &Corruption::Zeros(2 * BLOCK..3 * BLOCK)));
    broker.resume();
    assert_eq!(holders(&broker, &[expired]), [""; 0]);
    read_all(&broker);
}

#[test]
fn the_old_contents_of_a_recycled_file_are_not_taken_for_the_next_batch() {
    let other = broker(1, SETTLING);
    publish_large(&other, 5);
    let forged = without_key(2, 4 * BLOCK, 5, &batches(&other, 0)[4]);
    let mut broker = ended().0;
    write(&broker, &last_segment(&broker), 4 * BLOCK, &forged);
    broker.resume();
    assert_eq!(broker.shards[0].log.status().offsets.end, Offset(4));
}

#[test]
fn a_start_removes_spare_files() {
    let (mut broker, expired) = ended();
    let spare = last_segment(&broker).replace("00000000000000000002.log", "spare-0");
    write(&broker, &spare, 0, expired.bytes());
    broker.resume();
    assert_eq!(files(&broker, "spare-"), []);
}

#[test]
fn retention_removes_direct_segments_with_their_markers() {
    let broker = started();
    let all = batches(&broker, 0);
    assert!(is_kept_after(&broker, 7) && !is_kept_after(&broker, 1));
    assert_eq!(holders(&broker, &all), [""; 0]);
    assert_eq!(files(&broker, "/format2-"), []);
}
