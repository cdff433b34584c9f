//! Readers of old records make the log read little more than they get, even if each of their reads has a new [`Reader`].

use std::time::Duration;

use felix_log::{Conversion, Read, Reader, Retention, Sizes, Unpacks};
use felix_wire::{Batch, Codec, Offset};

use crate::{
    broker::ProcessExit,
    dice::Dice,
    plain_log::{PlainLog, records},
    scenarios::{POWER_LOSS, SIZES},
};

const LOG_BYTES: usize = 12 << 20;
const MIB: usize = 1 << 20;

/// A log of two segments, with batches whose lengths are picked from `lengths`. Unless `is_shared` is set, they are settled.
fn written(lengths: &[usize], is_shared: bool) -> PlainLog {
    let sizes = Sizes {
        smallest_segment: 8 << 20,
        largest_segment: 8 << 20,
        reservation: 2 << 20,
        shared_file: 3 << 20,
        largest_commit: 1 << 20,
        smallest_extent: if is_shared { 0 } else { u64::MAX },
        entries: 10_000,
        ..SIZES
    };
    let retention = Retention {
        age: Duration::MAX,
        bytes: None,
        keeps_unfinished: false,
    };
    let mut plain = PlainLog::new(sizes, retention);
    let mut dice = Dice::new(1);
    let mut bytes = 0;
    while bytes < LOG_BYTES {
        let length = dice.pick(lengths);
        plain.broker.machine.state().pass(Duration::from_millis(1));
        plain.append(records(4, length / 4));
        bytes += length;
    }
    plain
}

fn logs() -> impl Iterator<Item = PlainLog> {
    let kinds: [(&[usize], bool, ProcessExit); 3] = [
        (&[2000], false, ProcessExit::Stop),
        (&[250_000], true, POWER_LOSS),
        (&[100, 3000, 90_000, 200_000, 600_000], true, ProcessExit::Kill),
    ];
    let restarted = |(lengths, is_shared, ending)| written(lengths, is_shared).restart(ending);
    kinds.into_iter().map(restarted)
}

fn fetch(plain: &PlainLog, from: Offset, bytes: usize) -> Vec<Batch> {
    let Read::Batches(batches) = Reader::new(plain.log.clone()).read(from, bytes).unwrap() else {
        panic!("a gap at {from:?}");
    };
    assert!((batches[0].base_offset()..batches[0].next_offset()).contains(&from));
    batches
}

fn bytes_of(batches: &[Batch]) -> usize {
    batches.iter().map(Batch::len).sum()
}

/// The bytes that `read` takes from the disk.
fn cost_of(plain: &PlainLog, read: impl FnOnce()) -> usize {
    plain.broker.machine.state().read_bytes = 0;
    read();
    plain.broker.machine.state().read_bytes
}

fn assert_reads_little(plain: &PlainLog, what: &str, read: impl FnOnce() -> usize) {
    let mut got = 0;
    let cost = cost_of(plain, || got = read());
    assert!(cost < got + got / 2, "{what}: {cost} bytes were read for {got}");
}

#[test]
fn consumers_at_different_offsets_replay_a_log_after_a_restart() {
    for plain in logs() {
        for bytes in [20_000, MIB] {
            assert_reads_little(&plain, "a replay", || {
                let mut offsets = [0, 1, 1, 2].map(|third| Offset(plain.end.0 * third / 3));
                let mut got = 0;
                while offsets[0] < plain.end {
                    for from in offsets.iter_mut().filter(|from| **from < plain.end) {
                        let mut batches = fetch(&plain, *from, bytes);
                        // A consumer may get less than was read for it.
                        batches.truncate(batches.len() - batches.len() / 9);
                        got += bytes_of(&batches);
                        *from = batches.last().unwrap().next_offset();
                    }
                }
                got
            });
        }
    }
}

#[test]
fn a_seek_by_offset_or_time_begins_near_its_batch_after_a_restart_or_a_move() {
    for (number, mut plain) in logs().enumerate() {
        if number == 2 {
            plain = plain.moved();
        }
        let mut dice = Dice::new(2);
        let offsets: Vec<_> = (0..8).map(|_| Offset(dice.below(plain.end.0))).collect();
        assert_reads_little(&plain, "seeks", || {
            let each = offsets.iter().map(|from| bytes_of(&fetch(&plain, *from, MIB)));
            each.sum()
        });
        if number == 0 {
            let batch = fetch(&plain, Offset(plain.end.0 * 3 / 5), 0).remove(0);
            let cost = cost_of(&plain, || {
                let found = Reader::new(plain.log.clone()).find_time(batch.append_time());
                assert_eq!(found.unwrap(), batch.base_offset());
            });
            assert!(cost < MIB, "{cost}");
        }
    }
}

#[test]
fn a_log_without_saved_hints_searches_each_segment_once() {
    // A state file of an older release has none.
    let plain = written(&[2000], false).with_changed_hints(|hints| hints.fill(0));
    let backwards = || {
        let offsets = (1..24).rev().map(|part| Offset(plain.end.0 * part / 24));
        offsets
            .map(|from| bytes_of(&fetch(&plain, from, MIB / 2)))
            .sum::<usize>()
    };
    let cost = cost_of(&plain, || assert!(backwards() > 10 * MIB));
    assert!(
        (2 * LOG_BYTES * 9 / 10..5 * LOG_BYTES / 2).contains(&cost),
        "{cost}"
    );
}

#[test]
fn a_hint_that_is_wrong_costs_no_record() {
    let plain = written(&[2000], false).with_changed_hints(|hints| {
        // Each hint ends with its position.
        for hint in hints.chunks_mut(32) {
            hint[25] ^= 0x40;
        }
    });
    for part in 1..4 {
        fetch(&plain, Offset(plain.end.0 * part / 4), 0);
    }
    assert_eq!(plain.log.status().damaged, []);
}

#[test]
fn batches_that_will_not_fit_after_their_conversion_are_not_read() {
    let plain = written(&[250_000], false);
    plain.broker.settle();
    let read = |bytes_per_record, max_first_batch| {
        let mut reader = Reader::new(plain.log.clone());
        let mut count = 0;
        reader.set_conversion(Conversion {
            bytes_per_record,
            max_first_batch,
            ..Conversion::default()
        });
        let cost = cost_of(&plain, || {
            if let Read::Batches(batches) = reader.read(Offset(40), MIB).unwrap() {
                count = batches.len();
            }
        });
        assert!(cost < count * 251_000 + 2000, "{cost} bytes for {count} batches");
        count
    };
    assert_eq!(read(0, None), 4);
    assert_eq!(read(10_000, Some(MIB)), 3);
    assert_eq!(read(10_000, Some(260_000)), 0);
}

#[test]
fn compressed_batches_count_as_their_reader_uses_them_and_little_more_is_read() {
    const STORED: usize = 5000;
    for (codec, expected) in [(Codec::Zstd, [202, 10, 10]), (Codec::Kafka, [202, 202, 10])] {
        let mut plain = written(&[250_000], false);
        let from = plain.end;
        for _ in 0..300 {
            plain.append(records(4, 25_000).with_payload(codec, &[&[1; STORED]]).unwrap());
        }
        let plain = plain.restart(ProcessExit::Stop);
        let counts = [Unpacks::Nothing, Unpacks::AllButKafka, Unpacks::All].map(|unpacks| {
            let mut reader = Reader::new(plain.log.clone());
            reader.set_conversion(Conversion {
                unpacks,
                ..Conversion::default()
            });
            // This finds the place.
            reader.read(from, 0).unwrap();
            let mut batches = Vec::new();
            let cost = cost_of(&plain, || {
                if let Read::Batches(read) = reader.read(from.plus(4), MIB).unwrap() {
                    batches = read;
                }
            });
            assert!(
                cost < bytes_of(&batches) * 3 / 2,
                "{cost} bytes for {} batches",
                batches.len()
            );
            batches.len()
        });
        assert_eq!(counts, expected, "{codec:?}");
    }
}
