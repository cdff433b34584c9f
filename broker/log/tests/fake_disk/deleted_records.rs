//! A log removes the segments whose records users have deleted, and no other record, whatever its retention says.

use std::time::Duration;

use felix_log::{Read, Reader, Retention, Sizes};
use felix_wire::{IncomingBatch, Nanos, Offset};

use crate::{
    broker::ProcessExit,
    dice::Dice,
    plain_log::{PlainLog, records},
    scenarios::{HOUR, POWER_LOSS, SIZES},
};

fn log_with_segments_of(bytes: u64) -> PlainLog {
    let sizes = Sizes {
        smallest_segment: bytes,
        largest_segment: bytes,
        ..SIZES
    };
    let retention = Retention {
        age: 1000 * HOUR,
        bytes: None,
        keeps_unfinished: false,
    };
    PlainLog::new(sizes, retention)
}

fn append_control(plain: &mut PlainLog) {
    plain.append(IncomingBatch::control(Nanos(1), b"deleted", b"").unwrap());
}

/// One tick closes the segment, and the next one removes it.
fn delete(plain: &PlainLog, below: Offset) {
    plain.broker.settle();
    plain.set_deleted_below(below);
    for _ in 0..2 {
        plain.broker.tick_after(Duration::from_secs(1));
        plain.broker.settle();
    }
}

#[test]
fn a_slow_log_whose_reader_deletes_what_it_has_read_stays_small() {
    let mut plain = log_with_segments_of(1 << 20);
    let mut largest = 0;
    for _ in 0..50 {
        plain.append(records(2, 100));
        // The reader is always a little behind.
        let below = Offset(plain.end.0 - 1);
        append_control(&mut plain);
        delete(&plain, below);
        largest = largest.max(plain.log.status().bytes);
        assert!(plain.log.first_offset() <= below);
    }
    assert!(largest < 1500, "{largest} bytes");
}

#[test]
fn only_deleted_records_are_removed_and_all_of_them_in_the_end() {
    for seed in 0..30 {
        let mut dice = Dice::new(seed);
        let mut plain = log_with_segments_of(700);
        let mut offsets = Vec::new();
        let mut below = Offset::ZERO;
        for _ in 0..60 {
            match dice.below(10) {
                0..4 => {
                    offsets.extend([plain.end, plain.end.plus(1)]);
                    plain.append(records(2, 10));
                }
                4 | 5 => append_control(&mut plain),
                6 => plain = plain.restart(dice.pick(&[ProcessExit::Stop, ProcessExit::Kill, POWER_LOSS])),
                7 => plain = plain.moved(),
                _ if offsets.is_empty() => {}
                _ => {
                    below = dice.pick(&offsets).plus(1);
                    offsets.retain(|offset| *offset >= below);
                    append_control(&mut plain);
                }
            }
            delete(&plain, below);
            if let Some(&first) = offsets.first() {
                let read = Reader::new(plain.log.clone()).read(first, 0).unwrap();
                assert!(
                    matches!(read, Read::Batches(batches) if !batches.is_empty()),
                    "seed {seed}"
                );
            } else {
                assert!(plain.log.first_offset() >= below, "seed {seed}");
                assert_eq!(plain.log.start_of_control_before(plain.log.first_offset()), below);
            }
        }
    }
}
