//! Raises `retention.bytes` of a restored stream if retention would otherwise remove restored records at once.
//!
//! A backup can be larger than its shard ever was. It keeps the records of a lost volume beside the newer ones, and release 0.4.0 backs
//! up a compressed stream plain.

use std::ops::Range;

use serde_json::Value;

use crate::{
    Error, Store,
    format::object::Object,
    plan::{coverage, point::Point},
};

const SMALLEST_SEGMENT_BYTES: u64 = 1 << 20;

/// The offsets that a restore takes from one folder, and the objects there.
type Listed = (Range<u64>, Vec<Object>);

/// A limit that keeps all records, if a shard has outgrown that of its stream. This lists the objects, because the size in a manifest is
/// an estimate.
pub(super) async fn raised_bytes(store: &Store, point: &Point) -> Result<Option<u64>, Error> {
    let Some(limit) = point.entry.retention_bytes() else {
        return Ok(None);
    };
    let mut raised = None;
    for (number, shard) in point.entry.shards.iter().enumerate() {
        let mut listed = Vec::new();
        for section in &point.sections[number] {
            listed.push((section.offsets.clone(), store.objects(&section.folder).await?));
        }
        let sizes = listed
            .iter()
            .map(|(offsets, objects)| coverage::bytes(objects, offsets.clone()));
        let bytes: u64 = sizes.sum();
        let is_known_to_grow = shard.loss.is_some() || shard.unpacked_below.is_some();
        if bytes > limit && (is_known_to_grow || exceeds_full_log(&listed, &point.backed_up[number], limit)) {
            // The log puts a frame around each batch.
            raised = raised.max(Some(bytes.saturating_add(bytes / 2)));
        }
    }
    Ok(raised)
}

/// Whether one of a shard's backups is larger than a log with this `limit` can be. The two backups around `--until` count separately,
/// because the shard never had all of their records at once.
fn exceeds_full_log(listed: &[Listed], backups: &[Range<u64>], limit: u64) -> bool {
    // A full log exceeds its limit by up to a segment, which has an eighth of it or else the smallest size.
    let full_log = limit.saturating_add(limit / 4 + SMALLEST_SEGMENT_BYTES);
    backups.iter().any(|backup| {
        let sizes = listed.iter().map(|(offsets, objects)| {
            coverage::bytes_within(
                objects,
                backup.start.max(offsets.start)..backup.end.min(offsets.end),
            )
        });
        sizes.sum::<u64>() > full_log
    })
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
    fn each_backup_is_compared_with_a_full_log_by_itself() {
        // Each offset has 1 MiB.
        let object = Object {
            offsets: 0..100,
            is_gap: false,
            is_compressed: false,
            bytes: 100 << 20,
        };
        let listed = [(0..100, vec![object])];
        let exceeds = |backups: [Range<u64>; 2]| exceeds_full_log(&listed, &backups, 16 << 20);
        assert!(!exceeds([0..21, 21..42]));
        assert!(exceeds([0..22, 20..30]) && exceeds([0..5, 2..24]));
    }

    #[test]
    fn only_the_raised_limit_has_a_note() {
        let spec = json!({ "retention": { "bytes": 153 } });
        let has_note = [None, Some(100), Some(153)].map(|raised| note(&spec, raised).is_some());
        assert_eq!(has_note, [false, false, true]);
    }
}
