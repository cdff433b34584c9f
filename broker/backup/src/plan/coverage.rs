//! Chooses an object for each offset of a range. Runs at the same time leave objects that overlap, and records win over a gap.
//!
//! A plain object wins over a compressed one. Release 0.4.0 did not see the compressed objects that an interrupted run had left, and
//! copied their offsets again. Its manifests count only the plain ones.

use std::ops::Range;

use crate::format::object::Object;

/// What the store has for consecutive offsets. `None` if it has nothing.
pub(crate) type Part<'a> = (Range<u64>, Option<&'a Object>);

/// Divides `range` into parts. `objects` are sorted by their first offsets.
pub(crate) fn cover(objects: &[Object], range: Range<u64>) -> Vec<Part<'_>> {
    let mut parts = Vec::new();
    let mut at = range.start;
    let mut later = objects.iter().peekable();
    // Among the objects that begin at `at` or before, these reach furthest: a plain one, a compressed one, and a gap.
    let mut furthest: [Option<&Object>; 3] = [None; 3];
    while at < range.end {
        while let Some(object) = later.next_if(|object| object.offsets.start <= at) {
            let known = &mut furthest[rank(object)];
            if known.is_none_or(|known| known.offsets.end < object.offsets.end) {
                *known = Some(object);
            }
        }
        let chosen = furthest
            .into_iter()
            .flatten()
            .find(|object| object.offsets.end > at);
        let next = later.peek().map_or(u64::MAX, |object| object.offsets.start);
        let to = match chosen {
            Some(records) if !records.is_gap => records.offsets.end,
            Some(gap) => gap.offsets.end.min(next),
            None => next,
        };
        parts.push((at..to.min(range.end), chosen));
        at = to;
    }
    parts
}

/// The lowest rank wins.
fn rank(object: &Object) -> usize {
    if object.is_gap {
        2
    } else {
        usize::from(object.is_compressed)
    }
}

/// The parts of `range` for which there is no object.
pub(crate) fn lacking(objects: &[Object], range: Range<u64>) -> Vec<Range<u64>> {
    let parts = cover(objects, range).into_iter();
    Vec::from_iter(parts.filter_map(|(offsets, object)| object.is_none().then_some(offsets)))
}

/// The size of the objects with records that stand for `range`.
pub(crate) fn bytes(objects: &[Object], range: Range<u64>) -> u64 {
    let parts = cover(objects, range).into_iter();
    parts.filter_map(|(_, object)| Some(object?.bytes)).sum()
}

/// Like [`bytes`], but an object counts only by the share of its offsets that it stands for.
pub(crate) fn bytes_within(objects: &[Object], range: Range<u64>) -> u64 {
    let count = |offsets: &Range<u64>| (offsets.end - offsets.start) as f64;
    let mut bytes = 0.0;
    for (offsets, object) in cover(objects, range) {
        if let Some(object) = object {
            bytes += object.bytes as f64 * count(&offsets) / count(&object.offsets);
        }
    }
    bytes as u64
}

/// The end of the last object that stands for a part of `range` and has a compressed batch.
pub(crate) fn compressed_below(objects: &[Object], range: Range<u64>) -> Option<u64> {
    let chosen = cover(objects, range).into_iter().filter_map(|(_, object)| object);
    chosen
        .filter(|object| object.is_compressed)
        .map(|object| object.offsets.end)
        .max()
}

/// Where the first object with records for `range` begins. A run that has failed may have left earlier ones, which no backup has.
pub(crate) fn first_with_records(objects: &[Object], range: Range<u64>) -> Option<u64> {
    let mut parts = cover(objects, range).into_iter();
    let found = parts.find(|(_, object)| object.is_some_and(|object| object.bytes > 0));
    found.map(|(offsets, _)| offsets.start)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    #[test]
    fn a_leftover_compressed_object_counts_only_where_no_plain_one_has_its_offsets() {
        let object = |offsets, is_compressed| Object {
            offsets,
            is_gap: false,
            is_compressed,
            bytes: 1,
        };
        let objects = [
            object(0..300, true),
            object(0..100, false),
            object(100..200, false),
        ];
        let plain = [(0..100, Some(&objects[1])), (100..200, Some(&objects[2]))];
        assert_eq!(cover(&objects, 0..200), plain);
        assert_eq!(compressed_below(&objects, 0..200), None);
        assert_eq!(cover(&objects, 0..300)[2..], [(200..300, Some(&objects[0]))]);
        assert_eq!(compressed_below(&objects, 0..300), Some(300));
    }

    proptest! {
        #[test]
        fn each_offset_gets_the_best_that_any_object_has(
            listed in vec((0..40_u64, 1..15_u64, 0..3_u8), 0..12),
            (from, length) in (0..30_u64, 0..30_u64),
        ) {
            let object = |(from, length, kind): (u64, u64, u8)| Object { offsets: from..from + length, is_gap: kind == 2, is_compressed: kind == 1, bytes: 0 };
            let mut objects = Vec::from_iter(listed.into_iter().map(object));
            objects.sort_by_key(|object| object.offsets.start);
            let mut expected = from..from + length;
            for (offsets, chosen) in cover(&objects, expected.clone()) {
                prop_assert!(!offsets.is_empty());
                let at_start = objects.iter().filter(|object| object.offsets.contains(&offsets.start));
                prop_assert_eq!(chosen.map(rank), at_start.map(rank).min());
                for offset in offsets {
                    prop_assert_eq!(Some(offset), expected.next());
                    let having = objects.iter().filter(|object| object.offsets.contains(&offset));
                    prop_assert_eq!(chosen.map(|object| object.is_gap), having.map(|object| object.is_gap).min());
                    prop_assert!(chosen.is_none_or(|object| object.offsets.contains(&offset)));
                }
            }
            prop_assert!(expected.is_empty());
        }
    }
}
