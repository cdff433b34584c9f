//! Raises `retention.bytes` of a restored stream if retention would otherwise remove restored records at once.
//!
//! A restored shard can be larger than its original ever was. A backup keeps the records of a lost volume beside the newer ones, a
//! restore to a time joins two backups, and release 0.4.0 backs up a compressed stream plain.

use std::pin::pin;

use futures::TryStreamExt as _;
use serde_json::Value;

use super::{shard::is_after, source::ShardSource};
use crate::{
    Error, Store,
    plan::{coverage, point::Point},
    read::Content,
};

const SMALLEST_SEGMENT_BYTES: u64 = 1 << 20;

/// What a restore takes of one shard.
#[derive(Clone, Copy, Default)]
struct ShardSize {
    /// The bytes of the objects, with their records outside the restored offsets.
    at_most: u64,
    /// An estimate without those records.
    likely: u64,
    /// The manifest shows a lost volume, or objects that 0.4.0 has unpacked.
    is_known_to_grow: bool,
}

/// A limit that keeps all records, if a shard has outgrown that of its stream. This lists the objects, because the size in a manifest is
/// an estimate.
pub(super) async fn raised_bytes(store: &Store, point: &Point) -> Result<Option<u64>, Error> {
    let Some(limit) = point.entry.retention_bytes() else {
        return Ok(None);
    };
    let mut raised = None;
    for number in 0..point.entry.shards.len() {
        let source = ShardSource::list(store, &point.sections[number], number).await?;
        let mut size = size_below(u64::MAX, point, number, &source);
        // Finding the cut reads objects, so it is worth it only if it can spare the raise.
        if point.cut.is_some() && limit_for(size, limit).is_some() {
            size = size_below(point.earlier_ends[number], point, number, &source);
            let (later, end) = bytes_up_to_cut(point, number, &source).await?;
            size.at_most += later;
            size.likely += later;
            size.is_known_to_grow |= point.spans_loss(number, end);
        }
        raised = raised.max(limit_for(size, limit));
    }
    Ok(raised)
}

/// The size of a shard below the offset `end`.
fn size_below(end: u64, point: &Point, number: usize, source: &ShardSource<'_>) -> ShardSize {
    let shard = &point.entry.shards[number];
    let mut size = ShardSize {
        is_known_to_grow: point.spans_loss(number, end) || shard.unpacked_below.is_some(),
        ..ShardSize::default()
    };
    for (section, objects) in &source.sections {
        let offsets = section.offsets.start..section.offsets.end.min(end);
        size.at_most += coverage::bytes(objects, offsets.clone());
        size.likely += coverage::bytes_within(objects, offsets);
    }
    size
}

/// The bytes of the batches that a shard gets from the backup after the cut, and the offset at which they end. It reads no further than
/// the upload will.
async fn bytes_up_to_cut(
    point: &Point,
    number: usize,
    source: &ShardSource<'_>,
) -> Result<(u64, u64), Error> {
    let mut end = point.earlier_ends[number];
    let mut parts = pin!(source.contents(end));
    let mut bytes = 0;
    while let Some((_, content)) = parts.try_next().await? {
        let Content::Batches(batches) = content else {
            continue;
        };
        for batch in batches {
            if is_after(point.cut, &point.entry.shards[number], &batch) {
                return Ok((bytes, end));
            }
            bytes += batch.bytes().len() as u64;
            end = batch.next_offset().0;
        }
    }
    Ok((bytes, end))
}

/// A higher limit, if a shard needs one.
fn limit_for(size: ShardSize, limit: u64) -> Option<u64> {
    // A full log exceeds its limit by up to a segment, which has an eighth of it or else the smallest size.
    let full_log = limit.saturating_add(limit / 4 + SMALLEST_SEGMENT_BYTES);
    let has_outgrown = if size.is_known_to_grow {
        size.at_most > limit
    } else {
        size.likely > full_log
    };
    // The log puts a frame around each batch.
    has_outgrown.then(|| size.at_most.saturating_add(size.at_most / 2))
}

/// A note if the `spec` has the limit that [`raised_bytes`] has returned.
pub(super) fn note(spec: &Value, raised: Option<u64>) -> Option<String> {
    let bytes = raised.filter(|bytes| spec["retention"]["bytes"] == *bytes)?;
    Some(format!(
        "its retention.bytes is raised to {bytes}, because the former limit would remove restored records; set that in any FelixStream too"
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_shard_that_is_known_to_grow_gets_more_as_soon_as_it_exceeds_the_limit() {
        for (at_most, expected) in [(0, None), (100, None), (102, Some(153))] {
            let size = ShardSize {
                at_most,
                likely: 0,
                is_known_to_grow: true,
            };
            let raised = limit_for(size, 100);
            assert_eq!(raised, expected);
            let spec = json!({ "retention": { "bytes": raised.unwrap_or(100) } });
            assert_eq!(note(&spec, raised).is_some(), expected.is_some());
        }
    }

    #[test]
    fn any_other_shard_gets_more_if_a_full_log_does_not_explain_its_size() {
        let raised = |mebibytes: u64| {
            let size = ShardSize {
                at_most: 60 << 20,
                likely: mebibytes << 20,
                is_known_to_grow: false,
            };
            limit_for(size, 16 << 20)
        };
        assert_eq!([raised(21), raised(22)], [None, Some(90 << 20)]);
    }
}
