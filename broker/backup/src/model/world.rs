//! The steps of a history. `promises` checks what they do.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    time::Duration,
};

use felix_admin::Growth;
use jiff::{SignedDuration, Timestamp};

use super::cluster::{self, Clusters, EPOCH, FakeStream, Log, NAMES, Record, Run, SHARDS};
use crate::{
    BackedUp, BackupOptions, BackupSelector, Backups, History, Refusal, Store, backup, format::manifest,
};

const STEPS: usize = 80;
/// From this seed on, users delete records. The lower seeds keep the histories with which they have found faults.
pub(super) const FIRST_SEED_WITH_DELETIONS: u64 = 1000;
const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;

/// What the seeds have come across.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) restores: usize,
    pub(super) restores_to_a_time: usize,
    pub(super) restores_of_lost_records: usize,
    /// Restores to a time that have brought deleted records back.
    pub(super) restores_of_deleted_records: usize,
    /// Restores that have followed a line to a stream that was restored itself.
    pub(super) restores_of_restored: usize,
    /// Restores that have taken records from the backup of a stream's origin.
    pub(super) restores_with_origin: usize,
    /// Existing streams that have failed a restore, because they may lack records.
    pub(super) incomplete_streams: usize,
    pub(super) restores_after_a_growth: usize,
    pub(super) restores_before_a_growth: usize,
    /// Streams that a restore has named, because no run could copy them.
    pub(super) uncopied_streams: usize,
    pub(super) forks: usize,
    pub(super) pruned_manifests: usize,
    pub(super) warnings_of_other_writers: usize,
}

impl Counts {
    pub(super) fn assert_that_every_case_occurred(self) {
        let all = [
            self.restores,
            self.restores_to_a_time,
            self.restores_of_lost_records,
            self.restores_of_restored,
            self.restores_with_origin,
            self.incomplete_streams,
            self.forks,
            self.pruned_manifests,
            self.warnings_of_other_writers,
        ];
        assert!(!all.contains(&0), "{self:?}");
    }
}

/// What is known of a cluster beside its streams.
#[derive(Clone, Debug, Default)]
pub(super) struct Site {
    pub(super) is_lost: bool,
    pub(super) writer: Option<String>,
    pub(super) last_run: Timestamp,
    /// Whether its last run has had the right time, and has backed up all its streams. One run after that may have any time.
    is_settled: bool,
}

/// A stream as a restore would upload it.
pub(super) struct Upload {
    /// The index of the stream whose backup it is.
    pub(super) origin: usize,
    pub(super) logs: Vec<Log>,
    pub(super) growths: Vec<Growth>,
    pub(super) retention_seconds: u64,
    /// Whether a shard has records from the backups of several streams.
    pub(super) is_joined: bool,
    pub(super) notes: Vec<String>,
    /// The time as of which it is restored.
    pub(super) time: Timestamp,
}

impl Upload {
    pub(super) fn records(&self) -> BTreeSet<Record> {
        self.logs
            .iter()
            .flat_map(|log| log.records.values().copied())
            .collect()
    }
}

pub(super) struct World {
    pub(super) clusters: Clusters,
    pub(super) store: Store,
    pub(super) sites: Vec<Site>,
    pub(super) keep: Duration,
    /// The records that retention or a user has removed, each with the time of that.
    pub(super) removed: BTreeMap<Record, Timestamp>,
    /// The lost records that a restore may leave out with a note, each with the index of the stream that has lost it.
    pub(super) hidden: BTreeMap<Record, usize>,
    /// Whether the brokers' clock has been wrong. The times of backups then mean nothing.
    pub(super) has_wrong_times: bool,
    /// The times between the steps.
    pub(super) pauses: Vec<Timestamp>,
    has_deletions: bool,
    is_verbose: bool,
    pub(super) counts: Counts,
}

impl World {
    pub(super) fn new(seed: u64, is_verbose: bool, counts: Counts) -> Self {
        let clusters = Clusters::new(seed);
        Self {
            keep: Duration::from_secs(clusters.pick(&[60, 3 * HOUR, 7 * DAY])),
            clusters,
            store: Store::in_memory(),
            sites: vec![Site::default()],
            removed: BTreeMap::new(),
            hidden: BTreeMap::new(),
            has_wrong_times: false,
            pauses: Vec::new(),
            has_deletions: seed >= FIRST_SEED_WITH_DELETIONS,
            is_verbose,
            counts,
        }
    }

    pub(super) async fn play(mut self) -> Counts {
        self.create_streams(0);
        for _ in 0..STEPS {
            self.pause();
            self.step().await;
            self.apply_retention();
        }
        self.counts
    }

    pub(super) fn say(&self, cluster: usize, what: &str) {
        if self.is_verbose {
            println!(
                "{} cluster {cluster} {what}",
                self.pauses.last().copied().unwrap_or_default()
            );
        }
    }

    fn pause(&mut self) {
        let seconds = match self.clusters.random() % 40 {
            0 => 8 * DAY,
            1..5 => 2 * HOUR,
            _ => 60,
        };
        self.clusters.wait(Duration::from_secs(seconds));
        self.pauses.push(self.clusters.now());
        self.clusters.wait(Duration::from_secs(10));
        self.apply_retention();
    }

    async fn step(&mut self) {
        let running = Vec::from_iter((0..self.sites.len()).filter(|site| !self.sites[*site].is_lost));
        let cluster = self.clusters.pick(&running);
        match self.clusters.random() % 100 {
            0..6 if self.has_deletions => self.delete_records(cluster),
            6..11 if self.clusters.has_growths => self.grow(cluster),
            0..25 => self.publish(cluster),
            25..60 => drop(self.back_up(cluster).await),
            60..72 => self.change_stream(cluster),
            72..75 => self.create_streams(cluster),
            75..80 => self.restore(Some(cluster)).await,
            80..84 => self.add_cluster(&running).await,
            _ => self.restore(None).await,
        }
    }

    pub(super) fn create_streams(&mut self, cluster: usize) {
        for name in NAMES {
            if self.clusters.find(cluster, name).is_none() {
                let stream = FakeStream {
                    name,
                    incarnation: format!("{:016x}{:016x}", self.clusters.random(), self.clusters.random()),
                    cluster,
                    created: self.clusters.now(),
                    retention_seconds: self.clusters.pick(&[5 * HOUR, 10 * DAY, 365 * DAY]),
                    logs: vec![Log::default(); SHARDS],
                    ..FakeStream::default()
                };
                self.say(cluster, &format!("creates {stream:?}"));
                self.add_stream(stream);
            }
        }
    }

    fn add_stream(&mut self, stream: FakeStream) {
        self.sites[stream.cluster].is_settled = false;
        self.clusters.streams.borrow_mut().push(stream);
    }

    fn publish(&self, cluster: usize) {
        self.say(cluster, "publishes");
        for stream in NAMES.iter().filter_map(|name| self.clusters.find(cluster, name)) {
            for _ in 0..self.clusters.random() % 6 {
                self.clusters.publish(stream, self.clusters.pick_shard(stream));
            }
        }
        self.clusters.work(cluster);
    }

    fn grow(&self, cluster: usize) {
        let name = self.clusters.pick(&NAMES);
        if let Some(stream) = self.clusters.find(cluster, name) {
            self.say(cluster, &format!("grows {name}"));
            self.clusters.grow(stream);
            self.publish(cluster);
        }
    }

    fn delete_records(&mut self, cluster: usize) {
        let Some(index) = self.clusters.find(cluster, self.clusters.pick(&NAMES)) else {
            return;
        };
        let stream = &mut self.clusters.streams.borrow_mut()[index];
        let shard = self.clusters.random() as usize % stream.logs.len();
        let log = &mut stream.logs[shard];
        if log.records.is_empty() {
            return;
        }
        let below = *self.clusters.pick(&Vec::from_iter(log.records.keys())) + 1;
        log.offsets.start = below;
        let kept = log.records.split_off(&below);
        log.deleted
            .extend(mem::replace(&mut log.records, kept).into_values());
        // Lost records stay in the stream's own backup. Those that only its origin has look as if they were deleted too.
        let lost = stream.lost[shard].iter();
        let hidden = lost.filter(|record| !stream.given.contains(record));
        self.hidden.extend(hidden.map(|record| (*record, index)));
        let now = self.clusters.now();
        for record in &log.deleted {
            self.removed.entry(*record).or_insert(now);
        }
        self.say(
            cluster,
            &format!("{} ({shard}) deletes below {below}", stream.incarnation),
        );
    }

    fn change_stream(&self, cluster: usize) {
        let Some(index) = self.clusters.find(cluster, self.clusters.pick(&NAMES)) else {
            return;
        };
        let stream = &mut self.clusters.streams.borrow_mut()[index];
        let shard = self.clusters.random() as usize % stream.logs.len();
        let what = match self.clusters.random() % 4 {
            0 => {
                stream.is_deleted = true;
                "is deleted"
            }
            1 => {
                stream.retention_seconds = self.clusters.pick(&[300, 5 * HOUR, 365 * DAY]);
                "gets another retention"
            }
            2 => {
                stream.logs[shard].is_down = true;
                "is down in the next run"
            }
            _ => {
                stream.lose_volume(shard);
                "loses its volume"
            }
        };
        self.say(cluster, &format!("{} ({shard}) {what}", stream.incarnation));
    }

    /// Records expire also where they are only in a backup.
    fn apply_retention(&mut self) {
        let now = self.clusters.now();
        for stream in self.clusters.streams.borrow_mut().iter_mut() {
            let mut retention = stream.retention_seconds;
            // Only backups have a deleted stream, and they know no retention that was raised after their last run.
            if stream.is_deleted
                && let Some((_, backed_up)) = stream.backups.last()
            {
                retention = retention.min(*backed_up);
            }
            let oldest = now - Duration::from_secs(retention);
            let mut expired = Vec::from_iter(stream.given.range(..=oldest).copied());
            expired.extend(
                stream
                    .inherited
                    .iter()
                    .flat_map(|records| records.range(..=oldest)),
            );
            for log in &mut stream.logs {
                while let Some(first) = log.records.first_entry().filter(|first| *first.get() <= oldest) {
                    log.offsets.start = first.key() + 1;
                    expired.push(first.remove());
                }
            }
            for record in expired {
                self.removed.entry(record).or_insert(now);
            }
        }
    }

    /// A drill, or the successor of a lost cluster. GitOps may create its streams before anyone restores.
    async fn add_cluster(&mut self, running: &[usize]) {
        if running.len() > 1 || self.clusters.one_in(2) {
            let lost = self.clusters.pick(running);
            self.say(lost, "is lost");
            self.sites[lost].is_lost = true;
        }
        let cluster = self.sites.len();
        self.sites.push(Site::default());
        if self.clusters.one_in(3) {
            self.create_streams(cluster);
        } else {
            self.restore(Some(cluster)).await;
        }
    }

    pub(super) async fn back_up(&mut self, cluster: usize) -> BackedUp {
        let error = SignedDuration::from_hours(self.clusters.pick(&[-720, -24, 24, 720]));
        let mut run = Run {
            clusters: &self.clusters,
            cluster,
            local_error: SignedDuration::ZERO,
            broker_error: SignedDuration::ZERO,
            has_outage: self.clusters.has_outages && self.clusters.one_in(2),
        };
        if self.clusters.queue.is_none() && self.clusters.one_in(6) {
            run.local_error = error;
            if self.sites[cluster].is_settled && self.clusters.one_in(4) {
                run.broker_error = error;
                self.has_wrong_times = true;
            }
        }
        let options = BackupOptions {
            keep: self.keep,
            heals: false,
        };
        let before = self.store.manifests().await.unwrap();
        let done = backup::run(&run, &self.store, options).await.unwrap();
        let errors = [run.local_error, run.broker_error];
        self.say(
            cluster,
            &format!("backs up with clocks off by {errors:?}: {done:?}"),
        );
        let now = self.clusters.now();
        self.sites[cluster] = Site {
            is_lost: false,
            writer: Some(done.writer.clone()),
            last_run: now,
            is_settled: run.broker_error.is_zero() && done.failures.is_empty(),
        };
        let mut pruned = before;
        let after = Vec::from_iter(self.clusters.manifest_times(&self.store).await.into_keys());
        pruned.retain(|name| !after.contains(name));
        self.check_run(cluster, &done, &pruned);
        let name = after
            .iter()
            .rfind(|name| manifest::writer_of(name) == done.writer)
            .unwrap();
        for entry in self.store.manifest(name).await.unwrap().unwrap().streams {
            let index = self.clusters.index_of(&entry.incarnation);
            let stream = &mut self.clusters.streams.borrow_mut()[index];
            if entry.time == done.time && entry.is_copied() {
                stream.backups.push((now, stream.retention_seconds));
            }
            stream.logs.iter_mut().for_each(|log| log.is_down = false);
        }
        for index in NAMES.iter().filter_map(|name| self.clusters.find(cluster, name)) {
            let stream = &mut self.clusters.streams.borrow_mut()[index];
            stream.has_had_run = true;
            stream.has_had_outage = run.has_outage;
        }
        self.counts.pruned_manifests += pruned.len();
        let shared = done
            .warnings
            .iter()
            .filter(|warning| warning.contains("another cluster writes"));
        self.counts.warnings_of_other_writers += shared.count();
        done
    }

    /// Restores into a cluster, or else only checks what a restore would give. The user chooses if asked to.
    async fn restore(&mut self, into: Option<usize>) {
        let until = self.clusters.one_in(3).then(|| self.clusters.pick(&self.pauses));
        let history = crate::history(&self.store, until).await.unwrap();
        let mut present = BTreeMap::new();
        for index in NAMES.iter().filter_map(|name| self.clusters.find(into?, name)) {
            let stream = &self.clusters.streams.borrow()[index];
            present.insert(stream.name.to_owned(), stream.incarnation.clone());
        }
        let mut selector = BackupSelector::default();
        let name = self.clusters.pick(&NAMES);
        if !present.contains_key(name) && self.clusters.one_in(3) {
            selector.stream = Some(name);
        }
        let mut choice = history.choose(selector, &present);
        if let Err(Refusal::Several(candidates)) = &choice {
            self.counts.forks += 1;
            self.check_fork(candidates);
            let chosen = self.clusters.pick(candidates);
            match selector.stream {
                Some(_) => selector.incarnation = Some(chosen.incarnation()),
                None => selector.writer = Some(&chosen.writer),
            }
            choice = history.choose(selector, &present);
        }
        let what = format!("{selector:?} until {until:?} into {into:?}");
        let Ok(choice) = choice else {
            self.say(0, &format!("cannot restore {what}"));
            return self.check_refusal(selector, until);
        };
        let taken = Vec::from_iter(choice.restores.iter().map(|backups| backups.incarnation()));
        self.say(0, &format!("restores {what}: {taken:?}, {:?}", choice.notes));
        let mut uploads = Vec::new();
        for backups in &choice.restores {
            uploads.extend(self.upload(&history, backups, until).await);
        }
        self.check_restore(&choice, &uploads, selector, until, into);
        for backups in &choice.present {
            self.check_present(&history, backups, &present[backups.name()], until);
        }
        for upload in uploads {
            if let Some(cluster) = into {
                self.finish_restore(cluster, upload, &history);
            }
        }
    }

    pub(super) async fn upload(
        &self,
        history: &History,
        backups: &Backups,
        until: Option<Timestamp>,
    ) -> Option<Upload> {
        if history.point(backups).is_err() {
            assert!(until.is_some(), "the newest backup can be restored");
            return None;
        }
        let point = crate::restore::jobs::read_point(&self.store, history, backups, false).await;
        let mut point = point.expect("the store has each job list that a restore needs");
        assert_eq!(point.entry.spec["shards"], point.entry.shards.len());
        let mut logs = vec![Log::default(); point.entry.shards.len()];
        for (number, log) in logs.iter_mut().enumerate() {
            *log = cluster::read(&self.store, &point, number).await;
            let gaps = cluster::gap_notes(&self.store, &point, number, log).await;
            point.notes.extend(gaps);
        }
        Some(Upload {
            origin: self.clusters.index_of(backups.incarnation()),
            logs,
            is_joined: point.sections.iter().any(|sections| sections.len() > 1),
            retention_seconds: point.entry.retention_age()?,
            growths: point.entry.growths,
            notes: point.notes,
            time: point.time,
        })
    }

    pub(super) fn finish_restore(&mut self, cluster: usize, mut upload: Upload, history: &History) {
        let origin = self.clusters.streams.borrow()[upload.origin].clone();
        let backups = history.find(origin.name, &origin.incarnation)[0];
        let records = upload.records();
        let now = self.clusters.now();
        // The user gives up what the cluster has had under this name, if the restore lacks it.
        for stream in self.clusters.streams.borrow().iter() {
            if stream.cluster == cluster && stream.name == origin.name {
                let had = stream.given.iter().chain(stream.inherited.iter().flatten());
                for record in had.filter(|record| !records.contains(record)) {
                    self.removed.entry(*record).or_insert(now);
                }
            }
        }
        let ends = history.highest_ends(backups, origin.name, false);
        for (number, log) in upload.logs.iter_mut().enumerate() {
            log.offsets.end = (ends[number] / EPOCH + 1) * EPOCH;
            let mut namesakes = history
                .all()
                .into_iter()
                .filter(|other| other.name() == origin.name);
            let is_below = |other: &Backups| {
                let shard = other.newest().shards.get(number);
                shard.is_none_or(|shard| shard.end <= log.offsets.end)
            };
            assert!(
                namesakes.all(is_below),
                "new records get no offset that a backup has"
            );
        }
        let stream = FakeStream {
            name: origin.name,
            incarnation: format!(
                "{:016x}{:016x}",
                self.clusters.random(),
                history.origin_tag(backups).unwrap()
            ),
            cluster,
            created: now,
            retention_seconds: upload.retention_seconds,
            logs: upload.logs,
            growths: upload.growths,
            inherited: Some(records),
            ..FakeStream::default()
        };
        self.say(cluster, &format!("gets {stream:?}"));
        self.add_stream(stream);
    }
}
