//! A cut is a valid batch with exactly the chosen records, whatever the ranges, the limit in bytes and the order of the cuts.

use bytes::BytesMut;
use felix_wire::{
    Batch, BatchBuilder, BatchHeader, Cutter, IncomingBatch, MAX_BATCH_BYTES, MAX_BATCH_RECORDS, Nanos,
    Offset, Record,
};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::batches_come_back::{NEAR, made, origin, receive, seal, stamp};

const ALL: std::ops::Range<Offset> = Offset(0)..Offset(u64::MAX);

fn batch() -> impl Strategy<Value = Batch> {
    // Offset deltas from 128 on take two bytes.
    let records = prop_oneof![4 => vec(made(NEAR), 1..12), 1 => vec(made(NEAR), 125..135)];
    records.prop_map(|records| receive(&seal(&records).batch()).unwrap().stamp(&stamp()))
}

fn records(batch: &Batch) -> Vec<Record<'_>> {
    batch.try_records().unwrap().map(Result::unwrap).collect()
}

fn chosen(mask: u64, record: &Record<'_>) -> bool {
    mask >> (record.offset_delta % 64) & 1 == 1
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn each_cut_has_the_chosen_records(
        whole in batch(),
        holes: Option<u64>,
        cuts in vec((995..1140_u64, 0..20_u64, any::<u64>(), prop_oneof![0..600_usize, Just(usize::MAX)]), 1..8),
    ) {
        // The source may itself be a cut.
        let thinned = holes.and_then(|mask| Cutter::new(whole.to_plain().unwrap()).matching(ALL, usize::MAX, |record| chosen(mask, record)));
        let source = thinned.map_or(whole, |cut| cut.batch);
        let base = source.base_offset();
        let mut cutter = Cutter::new(source.to_plain().unwrap());
        for (from, count, mask, max_bytes) in cuts {
            let from = 995 + (from - 995) % (source.next_offset().0 - 993);
            let range = Offset(from)..Offset(from + count);
            let mut expected = records(&source);
            expected.retain(|record| range.contains(&record.offset(base)) && chosen(mask, record));
            let Some(cut) = cutter.matching(range.clone(), max_bytes, |record| chosen(mask, record)) else {
                prop_assert_eq!(expected, []);
                continue;
            };
            let received = Batch::check(cut.batch.bytes().clone()).unwrap();
            let (got, left) = expected.split_at(received.record_count() as usize);
            prop_assert_eq!(records(&received), got);
            let end = range.end.min(source.next_offset());
            prop_assert_eq!(cut.to, left.first().map_or(end, |record| record.offset(base)));
            prop_assert!(received.len() <= max_bytes || got.len() == 1);
            if let Some(next) = left.first() {
                let longer = cutter.clone().matching(range.start..next.offset(base).plus(1), usize::MAX, |record| chosen(mask, record));
                let longer = longer.unwrap().batch;
                prop_assert!(longer == source || longer.len() > max_bytes, "the cut ended early");
            }
            prop_assert_eq!(received.stamp(), source.stamp());
            let BatchHeader { dense, record_count, uncompressed_len, .. } = received.header();
            prop_assert_eq!(received.header(), BatchHeader { dense, record_count, uncompressed_len, ..source.header() });
        }
    }

    #[test]
    fn cuts_that_continue_each_other_have_each_record_once(source in batch(), max_bytes in 0..1000_usize) {
        let mut cutter = Cutter::new(source.to_plain().unwrap());
        let mut from = source.base_offset();
        let mut cuts = Vec::new();
        while let Some(cut) = cutter.range(from..ALL.end, max_bytes) {
            from = cut.to;
            cuts.push(cut.batch);
        }
        prop_assert_eq!(from, source.next_offset());
        prop_assert_eq!(Vec::from_iter(cuts.iter().flat_map(records)), records(&source));
    }

    #[test]
    fn a_cut_of_all_records_is_not_copied(source in batch()) {
        let mut cutter = Cutter::new(source.to_plain().unwrap());
        for cut in [cutter.range(ALL, source.len()), cutter.matching(ALL, usize::MAX, |_| true)] {
            let cut = cut.unwrap();
            prop_assert_eq!(cut.batch.bytes().as_ptr(), source.bytes().as_ptr());
            prop_assert_eq!(cut.to, source.next_offset());
        }
    }
}

/// The most records that a batch can have, in as many bytes as it can have.
fn largest() -> Batch {
    let mut builder = BatchBuilder::new(BytesMut::new(), MAX_BATCH_BYTES);
    for _ in 1..MAX_BATCH_RECORDS {
        builder.push(Nanos(0), None, [].into_iter(), b"").unwrap();
    }
    let value = vec![7; MAX_BATCH_BYTES - builder.len() - 5];
    builder.push(Nanos(0), None, [].into_iter(), &value).unwrap();
    let bytes = builder.seal(origin()).unwrap().batch();
    IncomingBatch::trust(bytes[..].into()).unwrap().stamp(&stamp())
}

#[test]
fn offset_deltas_do_not_make_a_cut_larger_than_a_batch_may_be() {
    let source = largest();
    assert_eq!(source.len(), MAX_BATCH_BYTES);
    let mut cutter = Cutter::new(source.to_plain().unwrap());
    let first = cutter
        .range(source.base_offset().plus(1)..ALL.end, usize::MAX)
        .unwrap();
    let second = cutter.range(first.to..ALL.end, usize::MAX).unwrap();
    let counts = [first, second].map(|cut| Batch::check(cut.batch.into_bytes()).unwrap().record_count());
    assert_eq!(counts, [MAX_BATCH_RECORDS - 2, 1]);
}
