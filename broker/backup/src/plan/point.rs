//! Decides what a restore takes of one stream's backups: which records, positions and spec.

use jiff::Timestamp;

use super::{
    commits, growth,
    history::{Backups, History},
    jobs::JobLists,
    losses::LostSpan,
    offsets,
    origins::{MissingReason, Section},
    transactions, work,
};
use crate::{
    Error,
    format::{
        jobs::ListPath,
        manifest::{Entry, Shard},
        origin,
    },
};

/// What a stream is restored to.
#[derive(Debug)]
pub(crate) struct Point {
    pub(crate) entry: Entry,
    /// For each shard, where its objects are.
    pub(crate) sections: Vec<Vec<Section>>,
    /// The job lists that its groups need.
    pub(crate) job_lists: Vec<ListPath>,
    /// Records that were appended after this time are left out.
    pub(crate) cut: Option<Timestamp>,
    /// For each shard, the end of the last backup before the `cut`. Only the batches themselves tell how many later ones are restored.
    pub(crate) earlier_ends: Vec<u64>,
    /// It has all that was acknowledged before this time.
    pub(crate) time: Timestamp,
    /// The lost volumes whose last records it lacks. The notes name them.
    pub(crate) losses: Vec<LostSpan>,
    /// Those of the notes which say that the stream has newer records than its backup.
    pub(crate) failure_notes: Vec<String>,
    /// Where it differs from what a user may expect.
    pub(crate) notes: Vec<String>,
}

impl History {
    /// The newest backup, or the stream at the time of the restore. Its groups have only their positions.
    pub(crate) fn point(&self, backups: &Backups) -> Result<Point, Error> {
        self.point_with_jobs(backups, &JobLists::new())
    }

    /// Like [`Self::point`], but the groups have the jobs of these `lists`.
    pub(crate) fn point_with_jobs(&self, backups: &Backups, lists: &JobLists) -> Result<Point, Error> {
        let mut splits_transactions = false;
        let mut point = match (self.until, &backups.before, &backups.after) {
            (Some(until), Some(before), _) if before.time == until && before.complete_time() == until => {
                Point::whole(before)
            }
            (Some(until), before, Some(after)) => {
                splits_transactions = transactions::ran_between(before.as_ref(), after);
                let (growths, later) = growth::split_at_time(after, before.as_ref(), until);
                let before = before.as_ref().map(|before| before.with_growths(growths));
                let origin = self.origin_of(backups.incarnation());
                let mut point = between(before.as_ref(), until, &after.with_growths(growths), origin)?;
                point.notes.extend(later.first().map(growth::note_on_later));
                point
            }
            (until, _, _) => Point {
                cut: until,
                ..Point::whole(&backups.newest)
            },
        };
        (point.sections, point.job_lists) = self.join(backups, &mut point.entry, lists);
        if let Some(origin) = self.origin_of(backups.incarnation()) {
            for (number, reason) in self.missing_records(backups, &point.entry, &self.joined(origin)) {
                let lack = match reason {
                    MissingReason::Lost => "may lack the records that it was restored with",
                    MissingReason::LostOrRemoved => {
                        "lacks the records that it was restored with, which it may have lost before later ones were deleted"
                    }
                };
                point.notes.push(format!(
                    "shard {number} {lack}; restore stream {} with --incarnation {:.8} to get them, and with the same --until if it was restored with one",
                    origin.name(),
                    origin.incarnation()
                ));
            }
        }
        point.failure_notes = notes_on_failures(backups, &point, self.until);
        point.notes.extend_from_slice(&point.failure_notes);
        point.notes.extend(note_on_unread_consumers(&point.entry));
        point.notes.extend(work::warnings(&point.entry));
        let recorded = point.entry.transactions.as_ref();
        if splits_transactions || recorded.is_some_and(|recorded| recorded.may_be_partial) {
            point.notes.push(transactions::NOTE_ON_TIME.to_owned());
        }
        point.losses = backups.lost_spans(&point.entry, point.cut);
        point.notes.extend(point.losses.iter().map(LostSpan::note));
        for (number, shard) in point.entry.shards.iter().enumerate() {
            if shard.has_lost_records() {
                let mut note = match shard.loss {
                    Some(loss) => format!(
                        "shard {number} has the backed-up records that it had lost by {}, and consumers that had not finished them go on there",
                        loss.time
                    ),
                    None => format!("shard {number} has the backed-up records that it had lost by damage"),
                };
                if !point.entry.spec["compaction"]["deletionRetentionSeconds"].is_null() {
                    note += "; a deleted key among them reappears if its deletion has expired";
                }
                point.notes.push(note);
            }
        }
        Ok(point)
    }

    /// The tag by which the restored stream remembers its origin. A stream that lacks the origin's last records forks the line, so
    /// its tag names the time of the restore. So does a stream with earlier positions: a [join](Self::join) would give it the newest
    /// ones, and its consumers would skip work whose results this restore has left out.
    pub(crate) fn origin_tag(&self, backups: &Backups) -> Result<u64, Error> {
        let mut point = self.point(backups)?;
        let newest = backups.newest();
        point.entry.set_growths(&newest.growths);
        let lacks_records = |(own, last): (&Shard, &Shard)| {
            own.last_batch < last.last_batch || point.cut.is_some_and(|cut| cut < last.last_time())
        };
        let is_cut = point.entry.shards.iter().zip(&newest.shards).any(lacks_records);
        let time = match self.until {
            Some(until) if is_cut || self.rewinds_consumers(backups) => until,
            Some(_) | None => newest.time,
        };
        Ok(origin::tag(newest, time))
    }

    /// Whether this restore gives the consumers other positions or jobs than the newest backup has.
    pub(super) fn rewinds_consumers(&self, backups: &Backups) -> bool {
        let Ok(Point { mut entry, .. }) = self.point(backups) else {
            return false;
        };
        entry.set_growths(&backups.newest.growths);
        !entry.has_same_consumers(&self.joined(backups))
    }
}

impl Point {
    /// Whether a shard has the records of a lost volume if it is restored up to the offset `end`. If the loss lies between the two
    /// backups around the `cut`, only that offset says whether it came before the cut.
    pub(crate) fn spans_loss(&self, number: usize, end: u64) -> bool {
        let shard = &self.entry.shards[number];
        let earlier_end = self.earlier_ends[number];
        shard.loss.is_some()
            || (earlier_end > 0 && offsets::has_lost_volume(&self.entry, earlier_end, end.min(shard.end)))
    }

    pub(crate) fn whole(entry: &Entry) -> Self {
        Self {
            entry: entry.clone(),
            sections: Vec::new(),
            job_lists: Vec::new(),
            cut: None,
            earlier_ends: Vec::from_iter(entry.shards.iter().map(|shard| shard.end)),
            time: entry.complete_time(),
            losses: Vec::new(),
            failure_notes: Vec::new(),
            notes: Vec::new(),
        }
    }
}

/// Says which records the `point` lacks because the stream, or some of its shards, have failed in later runs.
fn notes_on_failures(backups: &Backups, point: &Point, until: Option<Timestamp>) -> Vec<String> {
    let reason = "because it has failed in later backups";
    if !backups.is_copied() {
        return vec![format!(
            "it has only the records that it was restored with, {reason}"
        )];
    }
    let mut notes = Vec::new();
    let time = backups.newest.time;
    if backups.has_failed_since && until.is_none_or(|until| time < until) {
        notes.push(format!("it has only its records up to {time}, {reason}"));
    }
    for (number, shard) in point.entry.shards.iter().enumerate() {
        if let Some(time) = shard.as_of.filter(|time| point.cut.is_none_or(|cut| *time < cut)) {
            notes.push(format!(
                "shard {number} has only its records up to {time}, {reason}"
            ));
        }
    }
    notes
}

/// A run reads a stream's consumers only if all its shards are served.
fn note_on_unread_consumers(entry: &Entry) -> Option<String> {
    let failed = entry.first_uncopied_shard()?;
    (entry.subscriptions.is_empty() && entry.groups.is_empty()).then(|| {
        format!(
            "it may lack its groups and named subscriptions, because shard {failed} has failed in all its backups; let its consumers start at the earliest record"
        )
    })
}

/// The records of the backup after `until`, with the positions and the spec of the one before. A consumer that only the later one
/// knows begins at the first record, unless it is a group of Kafka's clients. Both backups have the shards of that time.
fn between(
    before: Option<&Entry>,
    until: Timestamp,
    after: &Entry,
    origin: Option<&Backups>,
) -> Result<Point, Error> {
    let too_early = |reason: &str| {
        let of_origin = origin.map(|origin| {
            format!(
                "to get the records that it was restored with, restore stream {} with --incarnation {:.8}, or else ",
                origin.name(),
                origin.incarnation()
            )
        });
        Error::Permanent(format!(
            "{reason}, and its oldest backup is of {}; {}give that time or a later one to --until",
            after.time,
            of_origin.unwrap_or_default()
        ))
    };
    let mut entry = after.clone();
    let mut earlier_ends = Vec::new();
    for (number, shard) in entry.shards.iter_mut().enumerate() {
        let earlier = before.and_then(|before| before.copied(number));
        let earlier_end = earlier.map_or(0, |earlier| earlier.end);
        earlier_ends.push(earlier_end);
        if shard.horizon() > earlier_end {
            let mut point = Point::whole(before.ok_or_else(|| too_early("the stream is compacted"))?);
            point.notes.push(format!(
                "compaction has merged the records from before and after {until}, so this is the last backup before that time"
            ));
            return Ok(point);
        }
        // The later backup does not count the records that were removed since the earlier one.
        shard.bytes = shard.bytes.max(earlier.map_or(0, |earlier| earlier.bytes));
        // The compressed batches of the later backup may all come after `until`.
        shard.compressed_below = earlier.and_then(|earlier| earlier.compressed_below);
        shard.unpacked_below = shard
            .unpacked_below
            .max(earlier.and_then(|earlier| earlier.unpacked_below));
        match earlier {
            Some(earlier) => shard.first = shard.first.min(earlier.first),
            None if shard.first > 0 => {
                return Err(too_early("records of that time may have been removed"));
            }
            None => {}
        }
        shard.loss = earlier.and_then(|earlier| earlier.loss);
    }
    let firsts = Vec::from_iter(entry.shards.iter().map(|shard| shard.first));
    entry.job_list = before.and_then(|before| before.job_list.clone());
    let groups = entry.groups.values_mut().map(|group| &mut group.positions);
    for positions in entry.subscriptions.values_mut().chain(groups) {
        positions.clone_from(&firsts);
    }
    let mut notes = Vec::from_iter(commits::remove_later(&mut entry, before));
    if let Some(before) = before {
        entry.subscriptions.extend(before.subscriptions.clone());
        entry.groups.extend(before.groups.clone());
        entry.spec = before.spec.clone();
        entry.default_retention_bytes = before.default_retention_bytes;
        if before.spec != after.spec {
            notes.push(format!(
                "it has its spec of {}, which was changed before {}",
                before.time, after.time
            ));
        }
        entry.topic_settings.clone_from(&before.topic_settings);
        entry.group_names.add_missing(&before.group_names);
    } else {
        notes.push(format!(
            "it has its spec of {}, and Felix's consumers begin at the first record, because it has no older backup",
            after.time
        ));
    }
    Ok(Point {
        time: until.min(entry.complete_time()),
        entry,
        sections: Vec::new(),
        job_lists: Vec::new(),
        cut: Some(until),
        earlier_ends,
        losses: Vec::new(),
        failure_notes: Vec::new(),
        notes,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::format::{
        jobs::ListReference,
        manifest::{BatchId, FullCopy, Group, Manifest},
    };

    const EPOCH: u64 = 1_000_000_000_000_000;

    fn at(second: u64) -> Timestamp {
        Timestamp::from_second(second as i64).unwrap()
    }

    /// A stream whose offsets and spec are the time, and whose subscription is one behind.
    fn entry(time: u64) -> Entry {
        Entry {
            name: "orders".into(),
            incarnation: "a".into(),
            time: at(time),
            spec: json!({ "ringBytes": time }),
            shards: vec![Shard {
                first: time / 2,
                end: time,
                ..Shard::default()
            }],
            subscriptions: [
                (format!("since-{time}"), vec![time]),
                ("audit".into(), vec![time - 1]),
            ]
            .into(),
            ..Entry::default()
        }
    }

    fn point(until: u64, entries: &[Entry]) -> Result<Point, Error> {
        let mut history = History::new(Some(at(until)));
        for entry in entries {
            history.add(Manifest::new("c".into(), entry.time, vec![entry.clone()]));
        }
        history.point(history.all()[0])
    }

    #[test]
    fn it_never_cuts_below_a_horizon() {
        let entries = [(10, 8), (20, 8), (30, 27)].map(|(time, horizon)| {
            let mut entry = entry(time);
            entry.shards[0].full_copy = Some(FullCopy {
                id: horizon,
                horizon,
                ..FullCopy::default()
            });
            entry
        });
        let taken = [5, 15, 25, 35].map(|until| Some(point(until, &entries).ok()?.entry.time));
        assert_eq!(taken, [None, Some(at(20)), Some(at(20)), Some(at(30))]);
    }

    #[test]
    fn it_takes_neither_a_position_nor_the_spec_from_after_its_time() {
        let entries = [10, 20, 20, 30].map(entry);
        for (until, offsets, before) in [(20, 10..20, 20), (25, 10..30, 20), (99, 15..30, 30)] {
            let entry = point(until, &entries).unwrap().entry;
            assert_eq!(entry.shards[0].first..entry.shards[0].end, offsets);
            assert_eq!(entry.subscriptions["audit"], [before - 1]);
            assert_eq!(entry.spec["ringBytes"], before);
        }
        assert_eq!(point(25, &entries).unwrap().entry.subscriptions["since-30"], [10]);
    }

    #[test]
    fn a_restore_that_cuts_off_records_forks_the_line() {
        for (until, continues) in [(12, false), (17, true), (20, true), (25, true)] {
            let mut history = History::new(Some(at(until)));
            for (time, appended) in [(10, 5), (20, 15)] {
                let mut entry = entry(time);
                entry.incarnation = "a".repeat(32);
                entry.subscriptions.clear();
                entry.shards[0].last_batch = Some(BatchId {
                    offset: appended,
                    append_time: appended * 1_000_000_000,
                });
                history.add(Manifest::new("c".into(), entry.time, vec![entry]));
            }
            let backups = history.all()[0];
            let restored = format!("{:032x}", history.origin_tag(backups).unwrap());
            assert_eq!(origin::continues(&restored, backups.newest()), continues);
        }
    }

    #[test]
    fn a_restore_that_moves_a_consumer_back_forks_the_line() {
        let group_at = |position| Group {
            positions: vec![position],
            ..Group::default()
        };
        let earlier = Entry {
            incarnation: "a".repeat(32),
            groups: [("billing".into(), group_at(6))].into(),
            ..entry(10)
        };
        let continues = |until, later: &Entry| {
            let mut history = History::new(Some(at(until)));
            for entry in [&earlier, later] {
                history.add(Manifest::new("c".into(), entry.time, vec![entry.clone()]));
            }
            let tag = history.origin_tag(history.all()[0]).unwrap();
            origin::continues(&format!("{tag:032x}"), later)
        };
        let idle = Entry {
            time: at(20),
            ..earlier.clone()
        };
        assert!(continues(15, &idle));

        let mut committed = idle.clone();
        committed.subscriptions.insert("audit".into(), vec![10]);
        let mut acked = idle.clone();
        acked.groups.insert("billing".into(), group_at(7));
        let mut acked_out_of_order = idle;
        acked_out_of_order.job_list = Some(ListReference {
            name: "list".into(),
            ends: [].into(),
        });
        for later in [committed, acked, acked_out_of_order] {
            assert!(!continues(15, &later), "{later:?}");
            assert!(continues(20, &later), "{later:?}");
        }
    }

    #[test]
    fn a_time_before_the_oldest_backup_needs_all_records() {
        let mut oldest = entry(10);
        assert!(point(5, &[oldest.clone()]).is_err());
        oldest.shards[0].first = 0;
        assert_eq!(point(5, &[oldest]).unwrap().entry.subscriptions["audit"], [0]);
    }

    #[test]
    fn a_time_before_the_oldest_backup_of_a_restored_stream_names_its_origin() {
        let mut former = entry(10);
        former.incarnation = "a".repeat(32);
        let mut restored = entry(30);
        restored.incarnation = format!("{:032x}", origin::tag(&former, former.time));
        let mut history = History::new(Some(at(20)));
        for entry in [&former, &restored] {
            history.add(Manifest::new("c".into(), entry.time, vec![entry.clone()]));
        }
        let mut all = history.all().into_iter();
        let backups = all.find(|backups| backups.incarnation() == restored.incarnation);
        let error = format!("{:?}", history.point(backups.unwrap()).unwrap_err());
        assert!(error.contains("orders with --incarnation aaaaaaaa,"), "{error}");
    }

    #[test]
    fn a_volume_may_have_been_lost_before_a_time_between_two_backups() {
        let mut after_loss = entry(30);
        after_loss.shards[0].end = EPOCH + 1;
        let entries = [entry(10), entry(20), after_loss];
        let spans_loss = [15, 20, 25].map(|until| point(until, &entries).unwrap().spans_loss(0, u64::MAX));
        assert_eq!(spans_loss, [false, false, true]);
        assert!(!point(25, &entries).unwrap().spans_loss(0, 22));
    }

    #[test]
    fn a_flood_displaces_the_records_of_the_origin_only_from_its_backup_on() {
        let mut former = entry(10);
        former.incarnation = "a".repeat(32);
        former.shards[0].bytes = 5;
        let incarnation = format!("{:032x}", origin::tag(&former, former.time));
        let [quiet, flooded] = [(20, 1), (30, 100)].map(|(time, bytes)| Entry {
            incarnation: incarnation.clone(),
            spec: json!({ "class": "durable", "retention": { "bytes": 100 } }),
            shards: vec![Shard {
                first: 2 * EPOCH,
                first_copied: Some(2 * EPOCH),
                end: 2 * EPOCH + bytes,
                bytes,
                ..Shard::default()
            }],
            ..entry(time)
        });
        for (until, first) in [(20, 5), (25, 5), (30, 2 * EPOCH)] {
            let mut history = History::new(Some(at(until)));
            for entry in [&former, &quiet, &flooded] {
                history.add(Manifest::new("c".into(), entry.time, vec![entry.clone()]));
            }
            let mut all = history.all().into_iter();
            let backups = all.find(|backups| backups.incarnation() == incarnation);
            let point = history.point(backups.unwrap()).unwrap();
            assert_eq!(point.sections[0][0].offsets.start, first, "until {until}");
            let origin = history.origin_of(&incarnation).unwrap();
            assert_eq!(history.dependents(origin).len(), 1, "until {until}");
        }
    }

    #[test]
    fn a_shard_that_was_empty_when_it_failed_has_been_copied() {
        let mut failed = entry(20);
        failed.shards[0] = Shard {
            as_of: Some(at(10)),
            ..Shard::default()
        };
        assert!(failed.copied(0).is_some());
        failed.created_at = at(10);
        assert!(failed.copied(0).is_none());
    }

    #[test]
    fn it_passes_over_a_backup_in_which_a_shard_has_failed() {
        let mut failed = entry(20);
        failed.shards[0] = Shard {
            as_of: Some(at(10)),
            ..entry(10).shards[0]
        };
        let point = point(15, &[entry(10), failed, entry(30)]).unwrap();
        assert_eq!((point.time, point.entry.shards[0].end), (at(15), 30));
    }
}
