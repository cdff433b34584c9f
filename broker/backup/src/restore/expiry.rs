//! Decides what a restore makes of a backup that is older than its stream's retention. Pure.

use jiff::Timestamp;

use crate::{Error, plan::point::Point};

const DAY_SECONDS: u64 = 86_400;

/// Says that retention would remove all records of a backup at once.
pub(super) struct Expired {
    /// A retention that would keep them.
    needed_days: u64,
}

impl Expired {
    /// Checks a restore at the time `now` into a stream that keeps records for `retention` seconds.
    pub(super) fn check(point: &Point, retention: u64, now: Timestamp) -> Option<Self> {
        let age = u64::try_from(now.duration_since(point.time).as_secs()).unwrap_or_default();
        let has_expired = age >= retention && point.entry.bytes() > 0 && !point.entry.is_compacted();
        has_expired.then(|| Self {
            needed_days: age.div_ceil(DAY_SECONDS) + retention.div_ceil(DAY_SECONDS).max(1),
        })
    }

    pub(super) fn refusal(&self) -> Error {
        Error::Permanent(format!(
            "the backup is older than the stream's retention, which would remove all its records at once; add --retention-age {}d, and raise it in any FelixStream too",
            self.needed_days
        ))
    }

    /// Removes all records as retention would have. Offsets and positions stay, so a consumer that lagged gets a gap.
    pub(super) fn remove_records(&self, point: &mut Point) {
        for shard in &mut point.entry.shards {
            shard.first = shard.end;
            shard.bytes = 0;
            shard.compressed_below = None;
        }
        point.sections.iter_mut().for_each(Vec::clear);
        point.losses.clear();
        point.notes = vec![format!(
            "it is empty, because its backup is older than its retention; to get the expired records, restore it with --as NAME --incarnation {:.8} --retention-age {}d",
            point.entry.incarnation, self.needed_days
        )];
    }
}
