//! A caller that breaks an invariant of the log panics before anything is stored or dropped.

use std::time::Duration;

use felix_log::{Retention, Sizes, Truncation, Worker};
use felix_wire::Offset;

use crate::plain_log::{PlainLog, records};

/// A log that has synced the offsets 0 and 1.
fn with_one_batch() -> PlainLog {
    let retention = Retention {
        age: Duration::MAX,
        bytes: None,
        keeps_unfinished: false,
    };
    let mut plain = PlainLog::new(Sizes::new(1 << 20, 1 << 20), retention);
    plain.append(records(2, 10));
    plain.broker.settle();
    plain
}

#[test]
#[should_panic(expected = "a log has neither a hole nor an overlap")]
fn a_batch_after_a_hole_panics() {
    let mut plain = with_one_batch();
    plain.end = Offset(3);
    plain.append(records(1, 10));
}

#[test]
#[should_panic(expected = "a log has neither a hole nor an overlap")]
fn a_batch_that_overlaps_panics() {
    let mut plain = with_one_batch();
    plain.end = Offset(1);
    plain.append(records(1, 10));
}

#[test]
#[should_panic(expected = "a log is truncated only when all its batches are synced")]
fn a_truncation_beside_an_unsynced_batch_panics() {
    let mut plain = with_one_batch();
    plain.append(records(1, 10));
    plain.log.truncate(Truncation::From(Offset(2)));
    while plain.broker.volume().step(Worker::Volume) {}
}
