//! Repacking covers the wanted offsets once, keeps exactly their records, and begins and ends each batch as its packing says.

use felix_wire::{Batch, IncomingBatch, Nanos, Offset, Packing, SparseBuilder, Stamp, repack};

use crate::batches_come_back::stamp;

/// A batch from offset 10 to 20 with a record at each of these offsets and times.
fn source(records: &[(u64, u64)]) -> Batch {
    let template = IncomingBatch::control(Nanos(0), b"key", b"value").unwrap();
    let template = template.stamp(&Stamp::default());
    let mut builder = SparseBuilder::new(Offset(10));
    let mut record = template.try_records().unwrap().next().unwrap().unwrap();
    for &(offset, time) in records {
        record.timestamp = Nanos(time);
        assert!(builder.push(Offset(offset), &record));
    }
    builder.seal(Offset(20), &stamp()).unwrap()
}

/// The first offset, the end and the offsets of the records of each piece.
fn pieces(source: &Batch, from: u64, to: u64, packing: Packing) -> Vec<(u64, u64, Vec<u64>)> {
    let mut pieces = Vec::new();
    for piece in repack(&source.to_plain().unwrap(), Offset(from)..Offset(to), packing) {
        let mut records = Vec::new();
        if let Some(batch) = piece.batch {
            let batch = Batch::check(batch.into_bytes()).unwrap();
            assert_eq!(batch.base_offset()..batch.next_offset(), piece.offsets);
            assert_eq!(batch.append_time(), source.append_time());
            for record in batch.try_records().unwrap() {
                records.push(record.unwrap().offset(batch.base_offset()).0);
            }
        }
        pieces.push((piece.offsets.start.0, piece.offsets.end.0, records));
    }
    pieces
}

#[test]
fn each_packing_places_the_empty_offsets() {
    let source = source(&[10, 12, 13, 16, 18].map(|offset| (offset, 0)));
    assert_eq!(
        pieces(&source, 11, 18, Packing::Padded),
        [(11, 18, vec![12, 13, 16])]
    );
    assert_eq!(
        pieces(&source, 11, 18, Packing::Trimmed),
        [(11, 12, vec![]), (12, 17, vec![12, 13, 16]), (17, 18, vec![])]
    );
    assert_eq!(
        pieces(&source, 12, 17, Packing::Consecutive),
        [(12, 14, vec![12, 13]), (14, 16, vec![]), (16, 17, vec![16])]
    );
    assert_eq!(pieces(&source, 14, 16, Packing::Padded), [(14, 16, vec![])]);
    assert_eq!(pieces(&source, 16, 12, Packing::Trimmed), []);
}

#[test]
fn a_record_that_does_not_fit_begins_the_next_batch() {
    // The last two times are near enough to the first, but too far from each other.
    let source = source(&[(10, 1 << 63), (12, 1), (15, u64::MAX)]);
    assert_eq!(
        pieces(&source, 11, 20, Packing::Padded),
        [(11, 15, vec![12]), (15, 20, vec![15])]
    );
    assert_eq!(
        pieces(&source, 12, 16, Packing::Trimmed),
        [(12, 13, vec![12]), (13, 15, vec![]), (15, 16, vec![15])]
    );
}
