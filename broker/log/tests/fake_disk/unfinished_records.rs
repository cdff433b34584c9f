//! A retention that keeps unfinished records removes none of them by age, and still obeys its size.

use std::time::Duration;

use felix_log::{Retention, Sizes};
use felix_wire::Offset;

use crate::{
    broker::ProcessExit,
    plain_log::{PlainLog, records},
    scenarios::{HOUR, SIZES},
};

const KEEPING: Retention = Retention {
    age: HOUR,
    bytes: None,
    keeps_unfinished: true,
};

/// A log with three segments of ten records each, which are all older than the retention.
fn old_log() -> PlainLog {
    let sizes = Sizes {
        smallest_segment: 1 << 20,
        largest_segment: 1 << 20,
        ..SIZES
    };
    let mut plain = PlainLog::new(sizes, KEEPING);
    for _ in 0..3 {
        plain.append(records(10, 100));
        plain.broker.settle();
        plain.broker.tick_after(2 * HOUR);
        plain.broker.settle();
    }
    plain
}

fn first_after_retention(plain: &PlainLog) -> u64 {
    for _ in 0..2 {
        plain.broker.tick_after(Duration::from_secs(1));
        plain.broker.settle();
    }
    plain.log.first_offset().0
}

#[test]
fn an_old_segment_stays_until_its_last_record_is_finished() {
    let plain = old_log().restart(ProcessExit::Stop);
    for (unfinished, first) in [(0, 0), (9, 0), (10, 10), (29, 20), (30, 30)] {
        plain.set_first_unfinished(Offset(unfinished));
        assert_eq!(first_after_retention(&plain), first, "{unfinished}");
    }
}

#[test]
fn an_old_segment_stays_until_each_of_its_batches_is_finished() {
    let mut plain = old_log();
    for _ in 0..3 {
        plain.append(records(10, 100));
    }
    plain.broker.settle();
    plain.broker.tick_after(2 * HOUR);
    plain.broker.settle();
    plain.set_first_unfinished(Offset(u64::MAX));
    for (batches, first) in [
        (&[0, 20][..], 0),
        (&[20], 20),
        (&[40, 50], 30),
        (&[50], 30),
        (&[], 60),
    ] {
        plain.set_unfinished_batches(batches);
        assert_eq!(first_after_retention(&plain), first, "{batches:?}");
    }
}

#[test]
fn a_size_a_deletion_and_an_age_that_was_set_remove_unfinished_records() {
    let plain = old_log();
    plain.set_unfinished_batches(&[0, 10, 20]);
    plain.set_deleted_below(Offset(10));
    assert_eq!(first_after_retention(&plain), 10);
    plain.log.set_retention(Retention {
        bytes: Some(100),
        ..KEEPING
    });
    assert_eq!(first_after_retention(&plain), 20);
    plain.log.set_retention(Retention {
        keeps_unfinished: false,
        ..KEEPING
    });
    assert_eq!(first_after_retention(&plain), 30);
}
