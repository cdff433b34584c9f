//! What runs and restores promise. The checks use only what has truly happened, and nothing that a manifest says.

use std::{collections::BTreeSet, time::Duration};

use felix_admin::StreamSpec;
use jiff::Timestamp;

use super::{
    cluster::{FakeStream, Log, NAMES, Record},
    world::{Upload, World},
};
use crate::{BackedUp, BackupSelector, Backups, Choice, History, format::manifest};

/// The time of a backup is this exact if the local clock is wrong.
const SLACK: Duration = Duration::from_secs(3);

impl World {
    /// `pruned` has the names of the manifests that the run has removed.
    pub(super) fn check_run(&self, cluster: usize, done: &BackedUp, pruned: &[String]) {
        let now = self.clusters.now();
        assert!(
            done.failures.iter().all(|(what, _)| what.starts_with("stream")),
            "only streams fail: {done:?}"
        );
        for (index, site) in self
            .sites
            .iter()
            .enumerate()
            .filter(|(index, _)| *index != cluster)
        {
            assert_ne!(
                site.writer.as_ref(),
                Some(&done.writer),
                "a writer's id never repeats"
            );
            let is_pruned = pruned
                .iter()
                .any(|name| Some(manifest::writer_of(name)) == site.writer.as_deref());
            let is_silent = site.last_run + Duration::from_hours(7 * 24) < now + SLACK;
            assert!(
                !is_pruned || is_silent,
                "no run prunes the backups of the running cluster {index}"
            );
        }
        let written = self.clusters.written.borrow();
        for name in pruned {
            // Pruning writes what it keeps of a manifest under a name with another checksum.
            let (run, _) = name.rsplit_once('-').unwrap();
            let versions = written.iter().filter(|(other, _)| other.starts_with(run));
            let time = versions.map(|(_, time)| *time).min().unwrap();
            assert!(time + self.keep < now + SLACK, "a wrong clock prunes nothing");
        }
    }

    /// The records of a stream's backups that nothing had removed by this time.
    fn owed(&self, stream: &FakeStream, until: Option<Timestamp>) -> BTreeSet<Record> {
        let is_owed = |record: &&Record| match (until, self.removed.get(*record)) {
            (None, removed) => removed.is_none(),
            (Some(until), removed) => **record <= until && removed.is_none_or(|time| *time > until),
        };
        stream.given.iter().filter(is_owed).copied().collect()
    }

    /// The same for all streams of a name.
    fn owed_by_name(&self, name: &str) -> BTreeSet<Record> {
        let streams = self.clusters.streams.borrow();
        let named = streams.iter().filter(|stream| stream.name == name);
        named.flat_map(|stream| self.owed(stream, None)).collect()
    }

    pub(super) fn check_fork(&self, candidates: &[&Backups]) {
        for backups in candidates {
            let namesakes = candidates.iter().filter(|other| other.name() == backups.name());
            assert!(namesakes.count() > 1, "a user is asked only if there is a choice");
        }
    }

    /// A restore has failed although the user has chosen where asked to.
    pub(super) fn check_refusal(&self, selector: BackupSelector<'_>, until: Option<Timestamp>) {
        if until.is_some() || selector.writer.is_some() {
            return;
        }
        match selector.stream {
            Some(name) => assert!(
                self.owed_by_name(name).is_empty(),
                "a named stream can be restored"
            ),
            None => NAMES.iter().for_each(|name| self.check_is_deleted(name)),
        }
    }

    fn check_is_deleted(&self, name: &str) {
        let mut owed = self.owed_by_name(name);
        for stream in self
            .clusters
            .streams
            .borrow()
            .iter()
            .filter(|stream| stream.is_deleted)
        {
            owed.retain(|record| !stream.has_had(record));
        }
        assert!(
            owed.is_empty(),
            "a restore leaves out only deleted streams, but {name} has {owed:?}"
        );
    }

    pub(super) fn check_restore(
        &mut self,
        choice: &Choice<'_>,
        uploads: &[Upload],
        selector: BackupSelector<'_>,
        until: Option<Timestamp>,
        into: Option<usize>,
    ) {
        if until.is_some() && self.has_wrong_times {
            return;
        }
        let has_chosen = selector.writer.is_some() || selector.incarnation.is_some();
        for upload in uploads {
            let origin = self.clusters.streams.borrow()[upload.origin].clone();
            let records = upload.records();
            let mut owed = self.owed(&origin, until);
            if !has_chosen && until.is_none() {
                owed = self.owed_by_name(origin.name);
                self.counts.restores_of_restored += usize::from(origin.inherited.is_some());
            }
            let mut missing = Vec::from_iter(owed.difference(&records));
            let is_noted = upload.notes.iter().any(|note| note.contains("--incarnation"));
            // The note belongs to the restore of the stream that has lost the records.
            missing.retain(|record| {
                self.hidden
                    .get(*record)
                    .is_none_or(|stream| *stream == upload.origin && !is_noted)
            });
            assert!(
                missing.is_empty(),
                "the restore of {} lacks {missing:?}",
                origin.name
            );
            let is_stale = origin.has_had_outage && until.is_none();
            assert!(
                !is_stale
                    || upload
                        .notes
                        .iter()
                        .any(|note| note.contains("has failed in later backups")),
                "a restore says that a stream is older than the last run"
            );
            let has_deleted = !records.is_disjoint(&origin.deleted_in_backup);
            assert!(
                until.is_some() || !has_deleted,
                "a restore keeps deleted records deleted"
            );
            self.counts.restores_of_deleted_records += usize::from(has_deleted);
            let is_past = |(time, _): &&(Timestamp, u64)| until.is_none_or(|until| *time <= until);
            let oldest = self.clusters.now() - self.keep;
            // An older backup may have been pruned.
            if let Some((time, retention)) = origin.backups.iter().rfind(is_past)
                && *time > oldest + SLACK
                && !self.has_wrong_times
            {
                assert_eq!(
                    upload.retention_seconds, *retention,
                    "a restore has the spec of its time"
                );
            }
            let live = BTreeSet::from_iter(origin.logs.iter().flat_map(|log| log.records.values().copied()));
            self.check_growths(upload, &origin, until);
            self.counts.restores += 1;
            self.counts.restores_with_origin += usize::from(upload.is_joined);
            self.counts.restores_to_a_time += usize::from(until.is_some());
            self.counts.restores_of_lost_records += usize::from(until.is_none() && !owed.is_subset(&live));
        }
        self.check_work(uploads);
        if selector.stream.is_none() && !has_chosen && until.is_none() {
            let tried = choice.restores.iter().chain(&choice.blocked);
            let tried = Vec::from_iter(tried.map(|backups| backups.name()));
            for name in NAMES.iter().filter(|name| !tried.contains(name)) {
                self.check_left_out(name, into);
            }
            self.check_uncopied(choice, into);
        }
    }

    /// A stream that has failed in all its runs is named, unless the cluster has it or it can be restored from its origin. That is
    /// optional if the restore takes a stream of its name that was created after those runs.
    fn check_uncopied(&mut self, choice: &Choice<'_>, into: Option<usize>) {
        if self.has_wrong_times {
            return;
        }
        let streams = self.clusters.streams.borrow();
        for stream in streams
            .iter()
            .filter(|stream| stream.has_had_run && !stream.is_deleted)
        {
            let last_run = self.sites[stream.cluster].last_run;
            let taken = choice.restores.iter().chain(&choice.present);
            let mut taken = taken.map(|backups| &streams[self.clusters.index_of(backups.incarnation())]);
            let has_successor = taken.any(|other| other.name == stream.name && other.created > last_run);
            let mut chosen = choice
                .restores
                .iter()
                .chain(&choice.present)
                .chain(&choice.blocked);
            if chosen.any(|backups| backups.incarnation() == stream.incarnation) {
                assert!(
                    !stream.backups.is_empty() || stream.inherited.is_some(),
                    "a restore takes no stream without a backup"
                );
                continue;
            }
            let is_meant =
                |note: &String| note.contains(&stream.incarnation[..8]) && note.contains("has failed");
            let is_named = choice.notes.iter().any(is_meant);
            let is_missing = stream.backups.is_empty() && into != Some(stream.cluster);
            assert!(
                !is_named || stream.given.is_empty(),
                "a restore names no stream whose records were copied"
            );
            assert!(
                is_named || !is_missing || has_successor,
                "a restore names the streams that have no backup: {stream:?}"
            );
            self.counts.uncopied_streams += usize::from(is_named);
        }
    }

    fn check_growths(&mut self, upload: &Upload, origin: &FakeStream, until: Option<Timestamp>) {
        assert!(
            origin.growths.starts_with(&upload.growths),
            "a restore keeps the cuts"
        );
        if let (Some(last), Some(until)) = (upload.growths.last(), until) {
            assert!(
                last.at_ms <= until.as_millisecond() as u64,
                "a restore has no shards from after its time"
            );
        }
        self.counts.restores_after_a_growth += usize::from(!upload.growths.is_empty());
        self.counts.restores_before_a_growth +=
            usize::from(until.is_some() && upload.growths != origin.growths);
    }

    /// A stream that stays as it is has the history of its name, or a restore has made it.
    fn check_left_out(&self, name: &str, into: Option<usize>) {
        if let Some(index) = into.and_then(|cluster| self.clusters.find(cluster, name)) {
            let existing = self.clusters.streams.borrow()[index].clone();
            let owed = self.owed_by_name(name);
            if existing.inherited.is_some() || owed.iter().all(|record| existing.has_had(record)) {
                return;
            }
        }
        self.check_is_deleted(name);
    }

    /// A restore succeeds only if the `existing` stream has all that its backups were given.
    pub(super) fn check_present(
        &mut self,
        history: &History,
        backups: &Backups,
        existing: &str,
        until: Option<Timestamp>,
    ) {
        let find = |incarnation| self.clusters.streams.borrow()[self.clusters.index_of(incarnation)].clone();
        let existing = find(existing);
        let backed_up = find(backups.incarnation());
        let shards = Vec::from_iter(existing.logs.iter().map(|log| felix_admin::Shard {
            next_offset: log.offsets.end,
            ..felix_admin::Shard::default()
        }));
        if history
            .lacking(backups, &existing.describe(StreamSpec::default()), &shards)
            .is_some()
        {
            self.counts.incomplete_streams += 1;
        } else if until.is_none() || (!self.has_wrong_times && history.point(backups).is_ok()) {
            let mut missing = self.owed(&backed_up, None);
            missing.retain(|record| until.is_none_or(|until| *record <= until));
            for record in existing.logs.iter().flat_map(|log| log.records.values()) {
                missing.remove(record);
            }
            assert!(
                missing.is_empty(),
                "{} stays, and lacks {missing:?}",
                existing.name
            );
        }
    }

    /// Each job has its result, or comes again.
    fn check_work(&self, uploads: &[Upload]) {
        let upload_of = |stream: usize| uploads.iter().find(|upload| upload.origin == stream);
        for work in self.clusters.work.borrow().iter() {
            let (jobs, shard, offset) = work.job;
            if let (Some(jobs), Some(done)) = (upload_of(jobs), upload_of(work.result.0)) {
                let (_, result_shard, result_offset) = work.result;
                let skips = |log: &Log| log.records.contains_key(&offset) && log.position > Some(offset);
                let has_result = |log: &Log| result_offset < log.offsets.end;
                assert!(
                    !jobs.logs.get(shard).is_some_and(skips)
                        || done.logs.get(result_shard).is_some_and(has_result),
                    "a restore moves no consumer past work whose result it lacks: {work:?}"
                );
            }
        }
    }
}

impl FakeStream {
    fn has_had(&self, record: &Record) -> bool {
        self.given.contains(record) || self.inherited.iter().any(|records| records.contains(record))
    }
}
