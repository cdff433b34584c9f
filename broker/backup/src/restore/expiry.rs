//! Decides what a restore makes of a backup whose records are older than their stream's retention. Pure.

use felix_admin::{GroupKind, StreamSpec};
use jiff::Timestamp;

use crate::{Error, format::manifest::Entry, plan::point::Point};

const DAY_SECONDS: u64 = 86_400;

/// Says that retention would remove all records of a backup at once.
pub(super) struct Expired {
    /// A retention that would keep them.
    needed_days: u64,
}

impl Expired {
    /// Checks a restore at the time `now` into a stream with this `spec`.
    pub(super) fn check(point: &Point, spec: &StreamSpec, now: Timestamp) -> Option<Self> {
        Self::of_entry(&point.entry, point.time, spec, now)
    }

    /// The restore takes the records of `entry` up to `time`.
    fn of_entry(entry: &Entry, time: Timestamp, spec: &StreamSpec, now: Timestamp) -> Option<Self> {
        // An age that nobody has set waits for the consumers.
        if entry.is_compacted() || (spec.keeps_unfinished() && has_unfinished_records(entry)) {
            return None;
        }
        // The records of an idle stream are older than its backup.
        let with_records = entry.shards.iter().filter(|shard| shard.bytes > 0);
        let last_times = with_records.map(|shard| shard.last_batch.map_or(time, |_| shard.last_time()));
        let newest = last_times.max()?.min(time);
        let age = u64::try_from(now.duration_since(newest).as_secs()).unwrap_or_default();
        let retention = spec.retention_age();
        let has_expired = age >= retention;
        has_expired.then(|| Self {
            needed_days: age.div_ceil(DAY_SECONDS) + retention.div_ceil(DAY_SECONDS).max(1),
        })
    }

    pub(super) fn refusal(&self) -> Error {
        Error::Permanent(format!(
            "the backup's records are older than the stream's retention, which would remove them all at once; add --retention-age {}d, and raise it in any FelixStream too",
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
        point.notes.clone_from(&point.failure_notes);
        point.notes.push(format!(
            "it is empty, because its records are older than its retention; to get the expired records, restore it with --as NAME --incarnation {:.8} --retention-age {}d",
            point.entry.incarnation, self.needed_days
        ));
    }
}

/// Whether one of Felix's groups or a named subscription stands before the end of a shard.
fn has_unfinished_records(entry: &Entry) -> bool {
    let groups = entry
        .groups
        .values()
        .filter(|group| group.kind != GroupKind::Kafka);
    let mut consumers = groups
        .map(|group| &group.positions)
        .chain(entry.subscriptions.values());
    consumers.any(|positions| {
        let mut shards = entry.shards.iter().zip(positions);
        shards.any(|(shard, position)| shard.bytes > 0 && *position < shard.end)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::manifest::{BatchId, Group, Shard};

    fn day(number: u64) -> Timestamp {
        Timestamp::from_second((number * DAY_SECONDS).try_into().unwrap()).unwrap()
    }

    /// Its ten records were stored on day 1.
    fn entry() -> Entry {
        let last = BatchId {
            offset: 9,
            append_time: day(1).as_nanosecond().try_into().unwrap(),
        };
        let shard = Shard {
            end: 10,
            bytes: 100,
            last_batch: Some(last),
            ..Shard::default()
        };
        Entry {
            shards: vec![shard],
            ..Entry::default()
        }
    }

    /// The backup is from day 6.
    fn has_expired(entry: &Entry, age_days: Option<u64>, today: u64) -> bool {
        let mut spec = StreamSpec::default();
        spec.retention.age_seconds = age_days.map(|days| days * DAY_SECONDS);
        Expired::of_entry(entry, day(6), &spec, day(today)).is_some()
    }

    #[test]
    fn the_age_counts_from_the_newest_record_and_not_from_the_backup() {
        assert!(!has_expired(&entry(), None, 7));
        assert!(has_expired(&entry(), None, 8));
        assert!(!has_expired(&entry(), Some(30), 8));
        assert!(!has_expired(&Entry::default(), None, 100));
    }

    #[test]
    fn an_empty_restore_still_says_that_the_stream_has_newer_records() {
        let failed = "it has only some records".to_owned();
        let mut point = Point::whole(&entry());
        point.failure_notes = vec![failed.clone()];
        point.notes = vec!["a shard has lost records".to_owned(), failed.clone()];
        Expired { needed_days: 1 }.remove_records(&mut point);
        assert_eq!(point.notes.len(), 2);
        assert_eq!(point.notes[0], failed);
    }

    #[test]
    fn an_age_that_nobody_has_set_keeps_unfinished_jobs() {
        let with_group = |kind, position| {
            let mut entry = entry();
            let group = Group {
                kind,
                positions: vec![position],
                ..Group::default()
            };
            entry.groups.insert("workers".to_owned(), group);
            entry
        };
        assert!(!has_expired(&with_group(GroupKind::Shared, 9), None, 100));
        assert!(has_expired(&with_group(GroupKind::Shared, 9), Some(7), 100));
        assert!(has_expired(&with_group(GroupKind::Shared, 10), None, 100));
        assert!(has_expired(&with_group(GroupKind::Kafka, 9), None, 100));
        let mut named = entry();
        named.subscriptions.insert("audit".to_owned(), vec![0]);
        assert!(!has_expired(&named, None, 100));
    }
}
