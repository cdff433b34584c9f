//! Backs up the streams in three steps: it reads all positions, then all ends, and then copies the shards.
//!
//! A consumer publishes its results before it commits, to any stream. So no position may be newer than any stream's end.
//!
//! These steps are one *pass*. If a deletion [overtakes](crate::plan::work) it, another pass copies the results of the deleted records.

use std::{collections::BTreeMap, ops::Range};

use felix_admin::{MAX_RESTORED_RANGES, Stream};
use futures::{StreamExt as _, stream};
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use super::{
    consumers::Consumers,
    shard::Copied,
    source::{Source, Task, check_count, shard_count, unavailable},
};
use crate::{
    Error, Store,
    format::manifest::{Entry, Group, Manifest, Shard},
    plan::{
        commits, entry, jobs,
        transactions::{self, Markers},
        work,
    },
};

/// How many streams are asked for their positions or ends at once.
pub(super) const STREAMS_AT_ONCE: usize = 16;
/// How many shards are copied at once. Each copy holds two objects in memory.
const COPIES_AT_ONCE: usize = 4;
/// Deletions may overtake every pass. Each further pass follows the work of the first through one more stream.
const MAX_PASSES: usize = 5;

/// What has become of the streams.
#[derive(Default)]
pub(super) struct Outcome {
    /// The positions were read before this time, and the ends after it.
    pub(super) time: Timestamp,
    /// The same for the first pass.
    pub(super) began: Timestamp,
    pub(super) entries: Vec<Entry>,
    /// The positions that the last pass has taken, by incarnation.
    consumers: BTreeMap<String, Consumers>,
    /// Whether records or streams were deleted before the last pass could copy them.
    is_overtaken: bool,
    /// The number of streams that have not failed.
    pub(super) complete: usize,
    /// The first error of each stream that has failed, by its name.
    pub(super) failures: BTreeMap<String, Error>,
    /// Where retention has outrun the backup, with the name of the stream. Only this run can report that.
    pub(super) gaps: Vec<(String, Error)>,
}

pub(super) struct Streams<'a, S> {
    pub(super) source: &'a S,
    pub(super) store: &'a Store,
    pub(super) previous: Option<&'a Manifest>,
    /// What to add to the local clock to get that of the brokers.
    pub(super) clock_offset: SignedDuration,
    pub(super) heals: bool,
    /// By incarnation, from before any position was read.
    pub(super) markers: BTreeMap<String, Markers>,
}

/// The backup of one stream while it is made.
struct StreamBackup<'a> {
    entry: Entry,
    /// It has as many shards as the stream has now.
    previous: Option<&'a Entry>,
    /// `None` if they could not be read.
    consumers: Option<Consumers>,
    /// The shards that can be copied.
    available: Vec<usize>,
    failure: Option<Error>,
}

impl<S: Source> Streams<'_, S> {
    pub(super) async fn back_up(&self) -> Result<Outcome, Error> {
        let previous = self.previous.map_or(&[][..], |manifest| &manifest.streams);
        let mut outcome = self.pass(previous, BTreeMap::new(), self.heals).await?;
        let began = outcome.time;
        for _ in 1..MAX_PASSES {
            // No pass can copy the results in a stream that fails.
            if !outcome.is_overtaken || !outcome.failures.is_empty() {
                break;
            }
            let mut next = self.pass(&outcome.entries, outcome.consumers, false).await?;
            next.gaps.splice(..0, outcome.gaps);
            outcome = next;
        }
        outcome.began = began;
        self.record_transactions(previous, &mut outcome).await;
        jobs::limit(&mut outcome.entries, MAX_RESTORED_RANGES);
        Ok(outcome)
    }

    /// This comes after the copies, because that of a compacted shard may read beyond the end that the pass has found.
    async fn record_transactions(&self, previous: &[Entry], outcome: &mut Outcome) {
        // Without an answer, transactions count as having run.
        let after = self.source.markers().await.unwrap_or_default();
        for entry in &mut outcome.entries {
            let incarnation = &entry.incarnation;
            entry.transactions = transactions::record(
                find(previous, incarnation).and_then(|previous| previous.transactions.as_ref()),
                self.markers.get(incarnation),
                after.get(incarnation),
                outcome.failures.is_empty(),
            );
        }
    }

    /// Continues the `previous` entries. `taken` has the positions of the pass before this one.
    async fn pass(
        &self,
        previous: &[Entry],
        mut taken: BTreeMap<String, Consumers>,
        heals: bool,
    ) -> Result<Outcome, Error> {
        let mut consumers = self.read_consumers().await?;
        let mut outcome = Outcome {
            time: in_microseconds(self.source.now() + self.clock_offset),
            ..Outcome::default()
        };
        // The streams are listed again, because a consumer may have published its results to one that was created meanwhile.
        let listed = self.source.streams().await?;
        let mut widened = Vec::new();
        for stream in &listed {
            let entry = find(previous, &stream.incarnation);
            widened.extend(entry.map(|entry| entry.with_growths(&stream.growths)));
        }
        let read = stream::iter(&listed).map(|stream| self.offsets_of(stream, previous));
        let offsets: Vec<_> = read.buffered(STREAMS_AT_ONCE).collect().await;
        let mut backups = Vec::new();
        for (stream, offsets) in listed.iter().zip(offsets) {
            let consumers = consumers.remove(&stream.incarnation);
            let mut consumers = consumers.unwrap_or_else(|| Ok(Consumers::default()));
            let previous = find(&widened, &stream.incarnation).filter(|entry| entry.is_copied());
            if let Ok(consumers) = &mut consumers {
                consumers.add_shards(shard_count(stream));
                if let (Some(earlier), Some(copied)) = (taken.remove(&stream.incarnation), previous) {
                    *consumers = earlier.for_next_pass(consumers, copied);
                }
                outcome
                    .consumers
                    .insert(stream.incarnation.clone(), consumers.clone());
            }
            backups.push(self.begin(stream, previous, outcome.time, consumers, offsets));
        }
        for (index, number, copied) in self.copy(&backups, heals).await {
            let backup = &mut backups[index];
            let gap = backup.take_copy(number, copied);
            outcome
                .gaps
                .extend(gap.map(|gap| (backup.entry.name.clone(), gap)));
        }
        let is_complete = backups.iter().all(|backup| backup.failure.is_none());
        let mut shards = backups.iter().flat_map(|backup| &backup.entry.shards);
        outcome.is_overtaken = shards.any(|shard| shard.overtaken_below.is_some());
        if !is_complete {
            let left = self.source.streams().await.unwrap_or(listed);
            let exists = |entry: &Entry| left.iter().any(|stream| stream.incarnation == entry.incarnation);
            outcome.is_overtaken |= backups.iter().any(|backup| !exists(&backup.entry));
            backups.retain(|backup| backup.failure.is_none() || exists(&backup.entry));
        }
        for backup in backups {
            outcome.add(backup, previous, is_complete);
        }
        Ok(outcome)
    }

    /// The positions of each stream's consumers, by the stream's incarnation.
    async fn read_consumers(&self) -> Result<BTreeMap<String, Result<Consumers, Error>>, Error> {
        let read = async |stream: Stream<Value>| {
            let consumers = self.consumers_of(&stream).await;
            (stream.incarnation, consumers)
        };
        let reads = stream::iter(self.source.streams().await?).map(read);
        Ok(reads.buffer_unordered(STREAMS_AT_ONCE).collect().await)
    }

    /// A worker commits before it deletes. So in this order, its position is not below the first offset.
    async fn consumers_of(&self, stream: &Stream<Value>) -> Result<Consumers, Error> {
        let firsts = self.source.firsts(stream).await?;
        let consumers = self.source.consumers(stream).await?;
        Ok(Consumers { firsts, ..consumers })
    }

    /// See [`Source::offsets`]. The stream has to continue its entry among the `previous` ones.
    async fn offsets_of(
        &self,
        stream: &Stream<Value>,
        previous: &[Entry],
    ) -> Result<Vec<Option<Range<u64>>>, Error> {
        let mut offsets = check_count(stream, self.source.offsets(stream).await?)?;
        if let Some(previous) = find(previous, &stream.incarnation)
            && let Some(lost) = previous.first_growth_beside(&stream.growths)
        {
            return Err(Error::Permanent(format!(
                "it has lost its growth to {} shards, as after the volumes were put back from snapshots; back up to a new prefix",
                lost.to
            )));
        }
        // With a key's record in an added shard, the backup must have the earlier ones too. So the parents' ends are read last.
        if let Some(growth) = stream.growths.last().filter(|_| stream.is_growing()) {
            let later = check_count(stream, self.source.offsets(stream).await?)?;
            let parents = ..growth.from as usize;
            offsets[parents].clone_from_slice(&later[parents]);
        }
        Ok(offsets)
    }

    fn begin<'a>(
        &self,
        stream: &Stream<Value>,
        previous: Option<&'a Entry>,
        time: Timestamp,
        consumers: Result<Consumers, Error>,
        offsets: Result<Vec<Option<Range<u64>>>, Error>,
    ) -> StreamBackup<'a> {
        let mut spec = stream.spec.clone();
        // The cluster that restores the stream may not have its team yet.
        if let Some(bytes) = stream.default_max_bytes {
            spec["maxBytes"] = bytes.into();
        }
        let mut backup = StreamBackup {
            entry: Entry {
                name: stream.name.clone(),
                incarnation: stream.incarnation.clone(),
                created_at: stream.created_at.parse().unwrap_or_default(),
                time,
                spec,
                default_retention_bytes: stream.default_retention_bytes,
                topic_settings: (stream.owner.as_deref() == Some(felix_admin::KAFKA_OWNER))
                    .then(|| stream.topic_settings.clone()),
                topic_replicas: stream.topic_replicas,
                growths: stream.growths.clone(),
                group_settings: group_settings(stream),
                ..Entry::default()
            },
            previous,
            consumers: None,
            available: Vec::new(),
            failure: None,
        };
        // The backup drops records by their age only if the local clock, the brokers' clock and the last run all agree.
        let earlier_time = time - self.clock_offset.max(SignedDuration::ZERO);
        let steady_time = self
            .previous
            .map_or(earlier_time, |previous| previous.clock().min(earlier_time));
        let offsets = backup
            .note(offsets)
            .unwrap_or_else(|| vec![None; shard_count(stream)]);
        for (number, kept) in offsets.into_iter().enumerate() {
            let shard = match backup.note(kept.ok_or_else(|| unavailable(number))) {
                Some(mut kept) => {
                    if let Ok(consumers) = &consumers {
                        kept.start = kept.start.min(consumers.first(number));
                    }
                    backup.available.push(number);
                    let previous = backup.previous_shard(number);
                    let mut shard = entry::shard(&backup.entry, kept, previous, steady_time);
                    if previous.is_none() && stream.losses.is_none() {
                        shard.first_copied = Some(0);
                    }
                    shard
                }
                None => backup.failed_shard(number),
            };
            backup.entry.shards.push(shard);
        }
        backup.consumers = backup.note(consumers);
        backup
    }

    /// Returns the index of each stream and the number of each shard with its result.
    async fn copy(
        &self,
        backups: &[StreamBackup<'_>],
        heals: bool,
    ) -> Vec<(usize, usize, Result<Copied, Error>)> {
        let mut shards = Vec::new();
        for (index, backup) in backups.iter().enumerate() {
            shards.extend(backup.available.iter().map(|number| (index, *number)));
        }
        // Copies that may wait for a transaction come last, so that retention does not overtake the others.
        shards.sort_by_key(|(index, _)| {
            let markers = self.markers.get(&backups[*index].entry.incarnation);
            markers.is_some_and(|markers| !markers.last_offsets.is_empty())
        });
        let copy = async |(index, number): (usize, usize)| {
            let task = Task {
                entry: &backups[index].entry,
                number,
                previous: backups[index].previous_shard(number),
                heals,
            };
            (index, number, self.source.copy(self.store, task).await)
        };
        let copies = stream::iter(shards).map(copy);
        copies.buffer_unordered(COPIES_AT_ONCE).collect().await
    }
}

impl Outcome {
    /// A stream whose shards have all failed keeps its entry among the `previous` ones. `is_complete` says that no stream has failed.
    fn add(&mut self, mut backup: StreamBackup<'_>, previous: &[Entry], is_complete: bool) {
        let entry = &backup.entry;
        match backup.failure.take() {
            Some(failure) => drop(self.failures.insert(entry.name.clone(), failure)),
            None => self.complete += 1,
        }
        let have_all_failed = entry.shards.iter().all(|shard| shard.as_of.is_some());
        let unchanged = find(previous, &entry.incarnation).filter(|_| have_all_failed);
        self.entries
            .push(unchanged.cloned().unwrap_or_else(|| backup.finish(is_complete)));
    }
}

impl<'a> StreamBackup<'a> {
    /// Returns the value of a success, and remembers the first error.
    fn note<T>(&mut self, result: Result<T, Error>) -> Option<T> {
        match result {
            Ok(done) => Some(done),
            Err(error) => {
                self.failure.get_or_insert(error);
                None
            }
        }
    }

    fn previous_shard(&self, number: usize) -> Option<&'a Shard> {
        self.previous?.copied(number)
    }

    fn failed_shard(&self, number: usize) -> Shard {
        let (Some(previous), Some(shard)) = (self.previous, self.previous_shard(number)) else {
            return Shard {
                as_of: Some(self.entry.created_at),
                ..Shard::default()
            };
        };
        Shard {
            as_of: shard.as_of.or(Some(previous.time)),
            ..*shard
        }
    }

    /// Takes the result of a shard's copy. Returns an error if retention has removed records before they were copied.
    fn take_copy(&mut self, number: usize, copied: Result<Copied, Error>) -> Option<Error> {
        let Some(copied) = self.note(copied) else {
            self.entry.shards[number] = self.failed_shard(number);
            return None;
        };
        self.entry.shards[number] = copied.shard;
        if !self.entry.is_compacted() {
            let first = self
                .consumers
                .as_ref()
                .map_or(copied.shard.first, |consumers| consumers.first(number));
            self.entry.shards[number].overtaken_below =
                work::overtaken_below(copied.end_of_gaps, first, self.previous_shard(number));
        }
        copied.missed.map(|missed| {
            Error::Permanent(format!(
                "retention has removed the offsets from {} to {} of shard {number} before they were copied, so the backup has a gap; back up more often, or raise the retention",
                missed.start, missed.end
            ))
        })
    }

    /// `is_complete` says that no stream of the run has failed.
    fn finish(self, is_complete: bool) -> Entry {
        let mut entry = self.entry;
        // Where a consumer has no position, it repeats all records rather than skip one.
        let positions = |known: BTreeMap<usize, u64>| {
            let shards = entry.shards.iter().enumerate();
            Vec::from_iter(shards.map(|(number, shard)| known.get(&number).copied().unwrap_or(shard.first)))
        };
        if let Some(mut consumers) = self.consumers {
            if let Some(previous) = self.previous {
                consumers.recall_lost_groups(&entry, previous);
            }
            entry.group_names = consumers.group_names;
            for (name, known) in consumers.subscriptions {
                entry.subscriptions.insert(name, positions(known));
            }
            for (name, (kind, known)) in consumers.groups {
                let uncommitted = commits::missing(&name, &known, entry.shards.len());
                let positions = positions(known);
                let mut group = Group {
                    kind,
                    positions,
                    uncommitted,
                    unfinished: BTreeMap::new(),
                    share: consumers.share_groups.remove(&name),
                };
                for (number, jobs) in consumers.unfinished.remove(&name).unwrap_or_default() {
                    group.set_jobs(number, jobs);
                }
                if let Some(earlier) = self.previous.and_then(|previous| previous.groups.get(&name)) {
                    group.keep_due_times_of(earlier);
                }
                entry.groups.insert(name, group);
            }
        } else if let Some(previous) = self.previous {
            entry.subscriptions.clone_from(&previous.subscriptions);
            entry.groups.clone_from(&previous.groups);
            entry.group_names.clone_from(&previous.group_names);
        }
        entry::hold_back_positions(&mut entry, self.previous, is_complete);
        entry
    }
}

/// A warning is about this cluster at this moment.
fn group_settings(stream: &Stream<Value>) -> BTreeMap<String, felix_admin::StoredGroup> {
    let mut groups = stream.groups.clone();
    for group in groups.values_mut() {
        group.warning = None;
    }
    groups
}

fn find<'a>(entries: &'a [Entry], incarnation: &str) -> Option<&'a Entry> {
    entries.iter().find(|entry| entry.incarnation == incarnation)
}

/// Cuts a time to microseconds. It is printed in full so that it can be given to a restore, and other programs read no more digits.
fn in_microseconds(time: Timestamp) -> Timestamp {
    Timestamp::from_microsecond(time.as_microsecond()).unwrap_or(time)
}
