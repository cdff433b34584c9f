//! What all manifests of a store say together about each incarnation of a stream.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use felix_admin::StreamSpec;
use jiff::Timestamp;
use serde::Deserialize;

use super::{
    entry::{carry_over, mark_unpacked},
    losses::LostSpan,
    offsets,
};
use crate::{
    Error,
    format::{
        manifest::{self, Entry, Manifest, Shard},
        origin,
    },
};

/// The backups in a store, as far as they matter for a restore up to one time. It keeps only a few entries of each stream.
#[derive(Debug)]
pub struct History {
    pub(crate) until: Option<Timestamp>,
    pub(super) by_incarnation: BTreeMap<String, Backups>,
    /// What is wrong with the manifests that were left out.
    pub damaged: Vec<String>,
}

/// The backups of one incarnation of a stream.
#[derive(Debug)]
pub struct Backups {
    /// The id of the cluster that has written them. It never repeats.
    pub writer: String,
    /// The id that this cluster shows elsewhere. Other clusters may have it too.
    pub cluster_id: String,
    /// Whether it is known to have been deleted before the time of the restore.
    pub is_deleted: bool,
    /// How many there are.
    pub count: usize,
    /// Of two streams of one writer, the later one has the higher number.
    pub(super) order: usize,
    oldest_time: Timestamp,
    /// The earlier of the times of the last two backups. So a single run with a clock that is ahead does not move it. While there is
    /// only one backup, it is the earliest possible time.
    pub(super) steady_time: Timestamp,
    pub(super) newest: Entry,
    /// The time of the last run that has had the stream.
    pub(super) last_run: Timestamp,
    /// Whether all shards have failed in a run after the newest backup. That run has repeated its entry.
    pub(super) has_failed_since: bool,
    /// The first backup that has a copy of each shard.
    pub(super) first_whole: Option<Entry>,
    /// The last backup up to the time of the restore.
    pub(super) before: Option<Entry>,
    /// The first backup after that time that has all records up to that time, or else the newest.
    pub(super) after: Option<Entry>,
    /// The [tags](origin::tag) of the backups that have all records up to the time of the restore.
    pub(super) complete_tags: BTreeSet<u64>,
    /// If the restore has a time, the tags of the backups that have no later record or position.
    pub(super) past_tags: BTreeSet<u64>,
    /// The lost volumes that any of them shows.
    pub(super) losses: Vec<LostSpan>,
    /// By shard, the lowest offset that any of them has.
    firsts: BTreeMap<usize, u64>,
    /// By shard and id, the last backup with each full copy of a compacted stream.
    full_copies: BTreeMap<(usize, u64), Shard>,
    /// The names of the job lists that any of them refers to.
    pub(crate) job_lists: BTreeSet<String>,
}

impl History {
    pub(crate) const fn new(until: Option<Timestamp>) -> Self {
        Self {
            until,
            by_incarnation: BTreeMap::new(),
            damaged: Vec::new(),
        }
    }

    /// Adds the next manifest, in the order of their names. A stream counts as deleted once its own writer has gone on without it.
    pub(crate) fn add(&mut self, manifest: Manifest) {
        let Some(writer) = self.identify(&manifest) else {
            return;
        };
        let until = self.until;
        let is_past = |time| until.is_none_or(|until| time <= until);
        let clock = manifest.clock();
        // A run repeats the last entry of a stream that has failed. That entry says nothing about the time of the run.
        let has_failed = |entry: &Entry| manifest.writer.is_some() && entry.time != clock;
        // A run with a clock that was ahead sorts after later runs, and lacks the streams that only they have.
        let is_outdated = manifest.streams.iter().any(|entry| {
            let known = self.by_incarnation.get(&entry.incarnation);
            !has_failed(entry) && known.is_some_and(|known| known.is_ahead_of(entry))
        });
        if !is_outdated && is_past(clock) {
            for backups in self.by_incarnation.values_mut() {
                backups.is_deleted |= backups.writer == writer;
            }
        }
        for mut entry in manifest.streams {
            if manifest.writer.is_none() {
                let known = self.by_incarnation.get(&entry.incarnation);
                let known = known.filter(|known| !known.is_ahead_of(&entry));
                let previous = known.map(|known| &known.newest);
                mark_unpacked(&mut entry, previous);
                if let Some(previous) = previous {
                    carry_over(&mut entry, previous);
                }
            }
            let known = self.by_incarnation.get(&entry.incarnation);
            let order = known.map_or(self.by_incarnation.len(), |known| known.order);
            // The runs before the first copy have made no backup.
            if entry.is_copied() && known.is_some_and(|known| !known.is_copied()) {
                self.by_incarnation.remove(&entry.incarnation);
            }
            let known = self.by_incarnation.entry(entry.incarnation.clone());
            let backups = known.or_insert_with(|| Backups {
                writer: writer.clone(),
                cluster_id: manifest.cluster_id.clone(),
                is_deleted: false,
                count: 1,
                order,
                oldest_time: entry.time,
                steady_time: Timestamp::MIN,
                newest: entry.clone(),
                last_run: clock,
                has_failed_since: false,
                first_whole: None,
                before: None,
                after: None,
                complete_tags: BTreeSet::new(),
                past_tags: BTreeSet::new(),
                losses: LostSpan::all(&entry, None),
                firsts: BTreeMap::new(),
                full_copies: BTreeMap::new(),
                job_lists: BTreeSet::new(),
            });
            backups.is_deleted = entry.deleted && is_past(entry.time);
            backups.last_run = clock;
            // After two overlapping runs, the entry that a failed run repeats may be behind.
            if has_failed(&entry) || !backups.is_ahead_of(&entry) {
                backups.has_failed_since = has_failed(&entry);
            }
            backups.add(entry, until);
        }
    }

    /// The writer of a manifest. Those of 0.4.0 name none, so manifests that share a stream get the same one.
    fn identify(&mut self, manifest: &Manifest) -> Option<String> {
        let entries = manifest.streams.iter();
        let known = entries.filter_map(|entry| self.by_incarnation.get(&entry.incarnation));
        let former = BTreeSet::from_iter(known.map(|backups| backups.writer.clone()));
        let writer = match (&manifest.writer, former.first()) {
            (Some(writer), _) => writer.id.clone(),
            (None, Some(former)) => former.clone(),
            (None, None) => manifest::writer_id(&manifest.streams.first()?.incarnation),
        };
        for backups in self.by_incarnation.values_mut() {
            if former.contains(&backups.writer) {
                backups.writer.clone_from(&writer);
            }
        }
        Some(writer)
    }

    /// Completes a manifest of release 0.4.0 with the lost records and positions that the manifests before it have.
    pub(crate) fn complete(&self, manifest: &mut Manifest) {
        for entry in &mut manifest.streams {
            if let Some(known) = self.by_incarnation.get(&entry.incarnation) {
                entry.clone_from(&known.newest);
            }
        }
    }

    /// Whether any manifest needs this full copy.
    pub(crate) fn has_full_copy(&self, incarnation: &str, shard: usize, id: u64) -> bool {
        let backups = self.by_incarnation.get(incarnation);
        backups.is_some_and(|backups| backups.full_copies.contains_key(&(shard, id)))
    }

    /// Whether any manifest needs this job list.
    pub(crate) fn has_job_list(&self, incarnation: &str, name: &str) -> bool {
        let backups = self.by_incarnation.get(incarnation);
        backups.is_some_and(|backups| backups.job_lists.contains(name))
    }

    /// The streams that can be restored, sorted by name, and then from the oldest on.
    pub fn all(&self) -> Vec<&Backups> {
        let mut all = Vec::from_iter(self.by_incarnation.values());
        all.retain(|backups| self.can_restore(backups));
        all.sort_by_key(|backups| (backups.name(), backups.order));
        all
    }

    /// The backups of the streams of this name whose incarnation begins like this.
    pub fn find(&self, name: &str, beginning: &str) -> Vec<&Backups> {
        let is_meant =
            |backups: &&Backups| backups.name() == name && backups.incarnation().starts_with(beginning);
        self.by_incarnation.values().filter(is_meant).collect()
    }

    /// The backups that the stream with this incarnation was restored from, if the store has them.
    pub fn origin_of(&self, incarnation: &str) -> Option<&Backups> {
        let digits = incarnation.get(16..24)?.to_owned();
        let (_, found) = self.by_incarnation.range(digits..).next()?;
        origin::is_from(incarnation, &found.newest).then_some(found)
    }

    /// The same, if the stream was restored from the newest of those backups.
    pub(crate) fn continued_by(&self, incarnation: &str) -> Option<&Backups> {
        let origin = self.origin_of(incarnation);
        origin.filter(|origin| origin::continues(incarnation, &origin.newest))
    }

    /// For each shard of `restored`, the highest offset in any related backup. Related are its origin, the streams that have had its
    /// name or the new `name`, and the streams that were restored from those. A quorum shard stays in its offset epoch, so the
    /// offsets of later epochs do not count for it.
    pub(crate) fn highest_ends(&self, restored: &Backups, name: &str, is_quorum: bool) -> Vec<u64> {
        let has_name = |backups: &Backups| [name, restored.name()].contains(&backups.name());
        let related = Vec::from_iter(self.by_incarnation.values().filter(|backups| {
            has_name(backups)
                || origin::is_from(restored.incarnation(), &backups.newest)
                || self.origin_of(backups.incarnation()).is_some_and(has_name)
        }));
        let highest = |(number, own): (usize, &Shard)| {
            let shards = related.iter().filter_map(|other| other.newest.shards.get(number));
            let ends = shards.map(|shard| shard.end);
            let is_reachable = |end: &u64| !is_quorum || offsets::is_same_epoch(*end, own.end);
            ends.filter(is_reachable).fold(own.end, u64::max)
        };
        restored.newest.shards.iter().enumerate().map(highest).collect()
    }
}

impl Backups {
    /// Whether any run has copied any of the stream's shards.
    pub(super) fn is_copied(&self) -> bool {
        self.newest.is_copied()
    }

    /// Whether each of the stream's shards has been copied by some run.
    pub fn has_all_shards(&self) -> bool {
        self.newest.first_uncopied_shard().is_none()
    }

    /// Whether a backup with more records is known already. A run in which the stream has failed repeats an older entry, and a wrong
    /// clock puts a manifest out of order.
    fn is_ahead_of(&self, entry: &Entry) -> bool {
        self.newest.progress() > entry.progress()
    }

    fn add(&mut self, entry: Entry, until: Option<Timestamp>) {
        for (number, shard) in entry.shards.iter().enumerate() {
            if entry.copied(number).is_some() {
                let first = self.firsts.entry(number).or_insert(shard.first);
                *first = shard.first.min(*first);
            }
            if let Some(copy) = shard.full_copy {
                let last = self.full_copies.entry((number, copy.id)).or_insert(*shard);
                last.end = last.end.max(shard.end);
            }
        }
        self.job_lists
            .extend(entry.job_list.iter().map(|list| list.name.clone()));
        if self.is_ahead_of(&entry) {
            return;
        }
        // A restore to a time between the two backups needs the added shards from their beginning.
        for added in self.newest.shards.len()..entry.shards.len() {
            self.firsts.insert(added, 0);
        }
        self.newest.set_growths(&entry.growths);
        self.losses.extend(LostSpan::all(&entry, Some(&self.newest)));
        if entry.time != self.newest.time {
            self.count += 1;
            self.oldest_time = self.oldest_time.min(entry.time);
            self.steady_time = self.newest.time.min(entry.time);
        }
        let mut shards = entry.shards.iter().zip(&self.newest.shards);
        let has_new_records = shards.any(|(shard, last)| shard.last_batch != last.last_batch);
        if has_new_records && until.is_none_or(|until| self.newest.complete_time() < until) {
            self.complete_tags.clear();
        }
        let tag = origin::tag(&entry, entry.time);
        self.complete_tags.insert(tag);
        if let Some(until) = until {
            let no_consumers = Entry::default();
            let has_past_positions = entry.time <= until
                || entry.has_same_consumers(self.before.as_ref().unwrap_or(&no_consumers));
            if has_past_positions && entry.shards.iter().all(|shard| shard.last_time() <= until) {
                self.past_tags.insert(tag);
            }
            let has_all = |after: &Entry| after.complete_time() > until;
            // A run whose clock was behind is no backup of an earlier time.
            if entry.time <= until
                && self
                    .before
                    .as_ref()
                    .is_none_or(|before| before.time <= entry.time)
            {
                self.before = Some(entry.clone());
                self.after = None;
            } else if entry.is_copied() && !self.after.as_ref().is_some_and(has_all) {
                self.after = Some(entry.clone());
            }
        }
        if self.first_whole.is_none() && entry.first_uncopied_shard().is_none() {
            self.first_whole = Some(entry.clone());
        }
        self.newest = entry;
    }

    /// The name of the stream.
    pub fn name(&self) -> &str {
        &self.newest.name
    }

    /// Tells it from other streams of that name.
    pub fn incarnation(&self) -> &str {
        &self.newest.incarnation
    }

    /// When the oldest and the newest were made.
    pub const fn times(&self) -> [Timestamp; 2] {
        [self.oldest_time, self.newest.time]
    }

    /// The size of the newest.
    pub fn bytes(&self) -> u64 {
        self.newest.bytes()
    }

    /// The configuration of the stream in the newest.
    ///
    /// # Errors This version cannot read the spec.
    pub fn spec(&self) -> Result<StreamSpec, Error> {
        spec_of(&self.newest)
    }

    pub(crate) const fn newest(&self) -> &Entry {
        &self.newest
    }

    /// The shard, the folder and the offsets of all that any backup needs.
    pub(crate) fn folders(&self) -> Vec<(usize, String, Range<u64>)> {
        let entry = &self.newest;
        if entry.is_compacted() {
            let copies = self.full_copies.iter();
            return Vec::from_iter(
                copies
                    .map(|(&(number, id), shard)| (number, entry.folder_of(number, Some(id)), 0..shard.end)),
            );
        }
        let folder = |(&number, &first): (&usize, &u64)| {
            let end = entry.shards.get(number)?.end;
            Some((number, entry.folder(number), first..end))
        };
        self.firsts.iter().filter_map(folder).collect()
    }
}

pub(crate) fn spec_of(entry: &Entry) -> Result<StreamSpec, Error> {
    parse_spec(&entry.spec)
}

pub(crate) fn parse_spec(spec: &serde_json::Value) -> Result<StreamSpec, Error> {
    StreamSpec::deserialize(spec).map_err(|error| {
        Error::Permanent(format!(
            "the spec in the backup cannot be read: {error}; use the felix that wrote it"
        ))
    })
}
