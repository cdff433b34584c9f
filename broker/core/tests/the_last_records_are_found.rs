//! A [`BackwardSearch`] is exact, and its work depends on the wanted records, not on the size of the shard.

use std::ops::Range;

use felix_core::{BackwardSearch, SearchStep};
use felix_wire::Offset;
use proptest::{collection::vec, prelude::*};

const JUMP: u64 = 1_000_000_000_000_000;

/// The result and the number of reads. A read returns one batch, or passes the offsets up to the next record.
fn search(records: &[Range<u64>], end: u64, batch: u64, wanted: u64) -> (Option<u64>, u64) {
    let mut search = BackwardSearch::new(Offset::ZERO..Offset(end), wanted);
    let mut reads = 0;
    loop {
        let Range { start, end } = match search.step() {
            SearchStep::Read(offsets) => offsets,
            SearchStep::Found(offset) => return (Some(offset.0), reads),
            SearchStep::TooFew => return (None, reads),
        };
        assert!(start < end);
        reads += 1;
        match records.iter().find(|range| range.end > start.0) {
            Some(range) if range.start <= start.0 => {
                let batch_end = (start.0 + 1).next_multiple_of(batch).min(range.end);
                let read = start..end.min(Offset(batch_end));
                search.add(read.clone(), &[read]);
            }
            Some(range) => search.add(start..end.min(Offset(range.start)), &[]),
            None => search.add(start..end, &[]),
        }
    }
}

proptest! {
    #[test]
    fn the_result_is_exact(
        lengths in vec((1..40_u64, prop_oneof![0..5_u64, 0..JUMP]), 0..10),
        mut end in 0..3_u64,
        batch in 1..50_u64,
        wanted in 1..200_usize,
    ) {
        let mut records = Vec::new();
        for (with_records, without) in lengths {
            records.push(end..end + with_records);
            end += with_records + without;
        }
        let expected = records.iter().cloned().flatten().rev().nth(wanted - 1);
        prop_assert_eq!(search(&records, end, batch, wanted as u64).0, expected);
    }

    #[test]
    fn a_long_log_before_a_jump_is_not_read(long in 100..JUMP / 2, batch in 1..1000_u64) {
        let (found, reads) = search(&[0..long, JUMP..JUMP + 3], JUMP + 3, batch, 10);
        prop_assert_eq!(found, Some(long - 7));
        prop_assert!(reads < 200, "{reads}");
    }
}
