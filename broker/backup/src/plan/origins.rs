//! Joins the backup of a restored stream with that of its origin.
//!
//! A restored shard may lose its volume before its first backup, or fail in all runs. Only the origin's backup has its older records
//! then. That backup stays, because it is the newest of its stream.

use std::ops::Range;

use super::{
    entry::hold_back_before,
    history::{Backups, History},
    jobs::JobLists,
    offsets,
};
use crate::format::{
    jobs::ListPath,
    manifest::{Entry, Loss},
    origin,
};

/// Offsets of a shard whose objects are in one folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Section {
    /// The incarnation of the stream whose backup has these offsets.
    pub(crate) incarnation: String,
    pub(crate) folder: String,
    pub(crate) offsets: Range<u64>,
}

/// Why the backup of a restored shard lacks the records of its origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MissingReason {
    /// The shard has lost them with its volume.
    Lost,
    /// The shard has removed later records. After retention these would be gone too. But a deletion does not cover lost records, and a
    /// manifest does not say which of the two it was.
    LostOrRemoved,
}

impl History {
    /// Adds to an `entry` of `backups` what only its origin has. Returns the sections of each shard, in the order of their offsets,
    /// and the job lists that the groups need. They get the jobs of those that are among `lists`.
    pub(super) fn join(
        &self,
        backups: &Backups,
        entry: &mut Entry,
        lists: &JobLists,
    ) -> (Vec<Vec<Section>>, Vec<ListPath>) {
        let own_list = entry.job_list_path();
        if let Some(list) = own_list.as_ref().and_then(|path| lists.get(path)) {
            list.fill(entry);
        }
        let mut needed = Vec::from_iter(own_list);
        let own = (0..entry.shards.len()).map(|number| vec![section(entry, number)]);
        let mut sections = Vec::from_iter(own);
        // Only the origin's newest backup can be joined. If the stream was restored from another one, it is unknown which records it
        // got.
        let Some(origin) = self.continued_by(backups.incarnation()) else {
            return (sections, needed);
        };
        let mut former = origin.newest.clone();
        let (former_sections, former_lists) = self.join(origin, &mut former, lists);
        former.set_growths(&entry.growths);
        let lacks_a_shard = entry.first_uncopied_shard().is_some();
        if lacks_a_shard {
            // No run has read the positions of all shards.
            entry.subscriptions.extend(former.subscriptions.clone());
            entry.groups.extend(former.groups.clone());
            entry.group_names.add_missing(&former.group_names);
        }
        let mut lost_ends = vec![0; entry.shards.len()];
        for number in self.lost_shards(backups, entry, &former) {
            let own = entry.shards[number];
            // 0.4.0 does not record where the records of a compacted shard begin.
            if entry.is_compacted() && own.first_copied.is_none() && own.bytes > 0 {
                continue;
            }
            prepend(entry, number, &former);
            lost_ends[number] = former.shards[number].end;
            let later = Section {
                offsets: own.first.max(lost_ends[number])..entry.shards[number].end,
                ..section(entry, number)
            };
            sections[number] = [&former_sections[number][..], &[later]].concat();
        }
        hold_back_before(entry, &former, &lost_ends);
        if lacks_a_shard || lost_ends.iter().any(|end| *end > 0) {
            needed.extend(former_lists);
        }
        (sections, needed)
    }

    /// The newest of `backups`, with what only its origin has.
    pub(super) fn joined(&self, backups: &Backups) -> Entry {
        let mut entry = backups.newest.clone();
        self.join(backups, &mut entry, &JobLists::new());
        entry
    }

    /// The shards whose backup lacks the records of the `former` stream, although retention has not removed those. `entry` is one of
    /// `backups`.
    fn lost_shards(&self, backups: &Backups, entry: &Entry, former: &Entry) -> Vec<usize> {
        let absent = self.missing_records(backups, entry, former).into_iter();
        absent
            .filter_map(|(number, reason)| (reason == MissingReason::Lost).then_some(number))
            .collect()
    }

    /// Like [`Self::lost_shards`], but also those for which it is unknown whether retention has removed the records.
    pub(super) fn missing_records(
        &self,
        backups: &Backups,
        entry: &Entry,
        former: &Entry,
    ) -> Vec<(usize, MissingReason)> {
        let now = self
            .until
            .map_or(backups.steady_time, |until| until.min(backups.steady_time));
        // Records that were appended after the time of the restore have displaced nothing by then.
        let at_cut = match self.until {
            Some(until) if until < entry.time => backups.before.as_ref(),
            Some(_) | None => Some(entry),
        };
        // The shards that it has got after its restore have never had records of the former stream.
        let own_growth = entry.first_growth_beside(&former.growths);
        let inherited = own_growth.map_or(usize::MAX, |growth| growth.from as usize);
        let mut absent = Vec::new();
        for (number, (own, former)) in entry
            .shards
            .iter()
            .zip(&former.shards)
            .enumerate()
            .take(inherited)
        {
            let has_copied_them = match own.first_copied {
                Some(first) => first < former.end,
                None => !entry.is_compacted() && own.bytes > 0 && own.first < former.end,
            };
            // A shard that has lost its volume begins beyond the end of the former stream.
            let has_had_them = has_copied_them || (former.first < own.first && own.first < former.end);
            // A shard that has lost its volume begins with an epoch, until retention removes its oldest records.
            let has_removed_later_ones = (own.first >= former.end && !offsets::begins_epoch(own.first))
                || own.first_copied.is_some_and(|first| first < own.first);
            let is_full = at_cut.is_some_and(|entry| is_full(entry, number));
            if former.bytes == 0 || has_had_them || is_full || entry.has_expired(former.last_time(), now) {
                continue;
            }
            let reason = if has_removed_later_ones {
                MissingReason::LostOrRemoved
            } else {
                MissingReason::Lost
            };
            absent.push((number, reason));
        }
        absent
    }

    /// Whether `restored` has lost records that only `origin` has, and that no join adds because the line has forked.
    pub(super) fn lacks_records_of(&self, restored: &Backups, origin: &Backups) -> bool {
        origin::is_from(restored.incarnation(), &origin.newest)
            && !self
                .lost_shards(restored, &self.joined(restored), &self.joined(origin))
                .is_empty()
    }

    /// The streams whose backups need objects of these `backups`, from the oldest on.
    pub fn dependents(&self, backups: &Backups) -> Vec<&Backups> {
        let uncopied = self.uncopied_dependents(backups);
        let mut dependents = Vec::from_iter(self.by_incarnation.values().filter(|other| {
            uncopied.iter().any(|stream| stream.order == other.order)
                || (self.can_restore(other) && self.needs_objects_of(other, backups))
        }));
        dependents.sort_by_key(|other| other.order);
        dependents
    }

    /// A restore to an earlier time still needs the records that later ones have displaced, so the first backup counts too.
    fn needs_objects_of(&self, restored: &Backups, origin: &Backups) -> bool {
        if self.lacks_records_of(restored, origin) {
            return true;
        }
        let mut entries = restored.first_whole.iter().chain([&restored.newest]);
        entries.any(|entry| {
            // A backup between these two may have a higher limit.
            let (sections, _) = self.join(restored, &mut entry.without_retention_bytes(), &JobLists::new());
            let mut inherited = sections.iter().flat_map(|sections| sections.iter().rev().skip(1));
            inherited.any(|section| section.incarnation == origin.incarnation())
        })
    }
}

/// Whether the backup of a shard has reached `retention.bytes`.
pub(super) fn is_full(entry: &Entry, number: usize) -> bool {
    let bytes = entry.shards.get(number).map_or(0, |shard| shard.bytes);
    entry.retention_bytes().is_some_and(|limit| bytes >= limit)
}

fn section(entry: &Entry, number: usize) -> Section {
    let shard = &entry.shards[number];
    Section {
        incarnation: entry.incarnation.clone(),
        folder: entry.folder(number),
        offsets: shard.first..shard.end,
    }
}

/// Makes a shard of `entry` begin with that of the `former` stream.
fn prepend(entry: &mut Entry, number: usize, former: &Entry) {
    let former = &former.shards[number];
    let is_copied = entry.copied(number).is_some();
    let shard = &mut entry.shards[number];
    shard.first = former.first;
    shard.first_copied = Some(former.first);
    shard.end = shard.end.max(former.end);
    shard.bytes += former.bytes;
    shard.compressed_below = shard.compressed_below.max(former.compressed_below);
    shard.unpacked_below = shard.unpacked_below.max(former.unpacked_below);
    shard.last_batch = shard.last_batch.max(former.last_batch);
    if is_copied {
        shard.loss.get_or_insert(Loss {
            end: former.end,
            bytes: former.bytes,
            time: entry.time,
        });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use jiff::Timestamp;
    use serde_json::json;

    use super::*;
    use crate::{
        BackupSelector,
        format::manifest::{Manifest, Shard},
    };

    const EPOCH: u64 = 1_000_000_000_000_000;

    fn shard(offsets: Range<u64>, first_copied: u64) -> Shard {
        Shard {
            first: offsets.start,
            end: offsets.end,
            bytes: offsets.end - offsets.start,
            first_copied: Some(first_copied),
            ..Shard::default()
        }
    }

    /// A stream with the offsets 2 to 9, and then these shards, each in a stream that was restored from the one before.
    fn line(shards: &[Shard]) -> History {
        let mut entry = Entry {
            name: "orders".into(),
            incarnation: "a".repeat(32),
            spec: json!({ "class": "durable" }),
            shards: vec![shard(2..9, 0)],
            subscriptions: [("behind".into(), vec![4]), ("finished".into(), vec![9])].into(),
            ..Entry::default()
        };
        let mut history = History::new(None);
        history.add(Manifest::new("c".into(), entry.time, vec![entry.clone()]));
        for (digit, shard) in (1..).zip(shards) {
            let tag = origin::tag(&entry, entry.time);
            entry.incarnation = format!("{}{tag:016x}", digit.to_string().repeat(16));
            entry.shards = vec![*shard];
            entry.subscriptions = [("finished".into(), vec![shard.end])].into();
            history.add(Manifest::new("c".into(), entry.time, vec![entry.clone()]));
        }
        history
    }

    /// The offsets of each section that a restore takes, and the positions.
    fn restored(shards: &[Shard]) -> (Vec<(u64, u64)>, Vec<u64>) {
        let history = line(shards);
        let choice = history.choose(BackupSelector::default(), &BTreeMap::new());
        let point = history.point(choice.unwrap().restores[0]).unwrap();
        let sections = point.sections[0].iter();
        let offsets = sections.map(|section| (section.offsets.start, section.offsets.end));
        let positions = point.entry.subscriptions.values().map(|positions| positions[0]);
        (offsets.collect(), positions.collect())
    }

    #[test]
    fn the_origins_have_what_was_lost_before_the_first_backup() {
        let lost = [2, 4].map(|epoch| shard(epoch * EPOCH..epoch * EPOCH + 1, epoch * EPOCH));
        let expected = vec![(2, 9), (2 * EPOCH, 2 * EPOCH + 1), (4 * EPOCH, 4 * EPOCH + 1)];
        assert_eq!(restored(&lost), (expected, vec![4, 4 * EPOCH + 1]));
        let history = line(&lost);
        let dependents = history
            .all()
            .into_iter()
            .map(|backups| history.dependents(backups).len());
        assert!(dependents.eq([2, 1, 0]));
    }

    #[test]
    fn a_stream_needs_its_origin_if_only_a_backup_in_the_middle_is_below_its_limit() {
        let mut history = line(&[]);
        let mut entry = history.all()[0].newest.clone();
        entry.incarnation = format!("{:032x}", origin::tag(&entry, entry.time));
        for (second, limit, bytes) in [(1, 100, 100), (2, 200, 100), (3, 200, 200)] {
            entry.time = Timestamp::from_second(second).unwrap();
            entry.spec = json!({ "class": "durable", "retention": { "bytes": limit } });
            entry.shards = vec![shard(2 * EPOCH..2 * EPOCH + bytes, 2 * EPOCH)];
            history.add(Manifest::new("c".into(), entry.time, vec![entry.clone()]));
        }
        let origin = history.origin_of(&entry.incarnation).unwrap();
        assert_eq!(history.dependents(origin).len(), 1);
    }

    #[test]
    fn the_origin_has_the_records_and_positions_of_a_shard_that_was_never_copied() {
        let failed = Shard {
            as_of: Some(Timestamp::UNIX_EPOCH),
            ..Shard::default()
        };
        assert_eq!(restored(&[failed]), (vec![(2, 9), (9, 9)], vec![4, 9]));
    }

    #[test]
    fn a_fork_with_a_failed_shard_needs_its_origin_and_says_that_it_lacks_its_consumers() {
        let failed = Shard {
            as_of: Some(Timestamp::UNIX_EPOCH),
            ..Shard::default()
        };
        for (shard, has_failed) in [(failed, true), (shard(2..EPOCH, 0), false)] {
            let mut history = line(&[]);
            let mut entry = history.all()[0].newest.clone();
            entry.incarnation = format!("{:032x}", origin::tag(&entry, Timestamp::MIN));
            entry.shards = vec![shard];
            entry.subscriptions.clear();
            history.add(Manifest::new("c".into(), entry.time, vec![entry.clone()]));
            let origin = history.origin_of(&entry.incarnation).unwrap();
            assert_eq!(history.dependents(origin).len(), usize::from(has_failed));
            let notes = history
                .point(history.find(&entry.name, &entry.incarnation)[0])
                .unwrap()
                .notes
                .concat();
            assert_eq!(notes.contains("may lack its groups"), has_failed, "{notes}");
        }
    }

    #[test]
    fn a_restore_names_the_origin_whose_records_a_deletion_may_have_hidden() {
        let epoch = 2 * EPOCH;
        for (first_copied, is_named) in [(epoch + 5, true), (epoch, true), (0, false)] {
            let history = line(&[shard(epoch + 5..epoch + 9, first_copied)]);
            let choice = history.choose(BackupSelector::default(), &BTreeMap::new());
            let notes = history.point(choice.unwrap().restores[0]).unwrap().notes;
            let names_origin = notes.concat().contains("orders with --incarnation aaaaaaaa");
            assert_eq!(names_origin, is_named, "{first_copied}: {notes:?}");
        }
    }

    #[test]
    fn the_records_of_the_origin_expire_only_by_the_time_of_two_backups() {
        let mut history = line(&[]);
        let mut entry = history.all()[0].newest.clone();
        entry.incarnation = format!("{:032x}", origin::tag(&entry, entry.time));
        entry.shards = vec![shard(2 * EPOCH..2 * EPOCH + 1, 2 * EPOCH)];
        for (day, first) in [(1000, 2), (1001, 2 * EPOCH)] {
            entry.time = Timestamp::from_second(day * 86_400).unwrap();
            history.add(Manifest::new("c".into(), entry.time, vec![entry.clone()]));
            assert_eq!(history.joined(history.all()[1]).shards[0].first, first);
        }
    }

    #[test]
    fn what_retention_has_removed_does_not_come_back() {
        for removed in [
            shard(EPOCH..EPOCH + 9, 0),
            shard(2 * EPOCH + 5..2 * EPOCH + 9, 2 * EPOCH + 5),
        ] {
            assert_eq!(restored(&[removed]).0, [(removed.first, removed.end)]);
        }
    }
}
