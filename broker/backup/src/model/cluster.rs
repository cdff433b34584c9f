//! A fake cluster. Its records are numbers, and its objects have those in place of batches.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use bytes::{Buf, BufMut};
use felix_admin::{GroupKind, Growth, Stream};
use felix_wire::Nanos;
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use twox_hash::XxHash64;

use super::group::{FakeGroup, GROUP, Queue};
use crate::{
    Error, Store,
    backup::{
        consumers::Consumers,
        shard::Copied,
        source::{Source, Task, unavailable},
    },
    format::{manifest::BatchId, object::Object},
    plan::{coverage, gaps::Gaps, origins::Section, point::Point, work, writer::Identity},
};

/// A worker reads the first stream, publishes a result to the second one, and then commits.
pub(super) const NAMES: [&str; 2] = ["jobs", "done"];
pub(super) const WORKER: &str = "worker";
/// Those of a new stream.
pub(super) const SHARDS: usize = 2;
const MAX_SHARDS: usize = 8;
pub(super) const EPOCH: u64 = 1_000_000_000_000_000;
/// What a real object has beside its batches.
const PADDING: usize = 28;

/// A record is its append time, which no other one has.
pub(super) type Record = Timestamp;

#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    pub(super) offsets: Range<u64>,
    pub(super) records: BTreeMap<u64, Record>,
    /// That of the worker.
    pub(super) position: Option<u64>,
    pub(super) group: Option<FakeGroup>,
    pub(super) is_down: bool,
    pub(super) follows_loss: bool,
    /// The records that users have deleted.
    pub(super) deleted: Vec<Record>,
}

/// One incarnation of a stream, with all that has happened to it.
#[derive(Clone, Debug, Default)]
pub(super) struct FakeStream {
    pub(super) name: &'static str,
    pub(super) incarnation: String,
    pub(super) cluster: usize,
    pub(super) created: Timestamp,
    pub(super) retention_seconds: u64,
    pub(super) logs: Vec<Log>,
    pub(super) growths: Vec<Growth>,
    pub(super) is_deleted: bool,
    /// How many volumes it has lost.
    pub(super) losses: u64,
    /// The records that each shard has lost with them.
    pub(super) lost: [Vec<Record>; MAX_SHARDS],
    /// The deleted records of which its backups have learnt.
    pub(super) deleted_in_backup: BTreeSet<Record>,
    /// The records that it was restored with.
    pub(super) inherited: Option<BTreeSet<Record>>,
    /// The records that its backups were given.
    pub(super) given: BTreeSet<Record>,
    /// The time of each of its backups, and its retention then.
    pub(super) backups: Vec<(Timestamp, u64)>,
    /// Whether a run has tried to copy it.
    pub(super) has_had_run: bool,
    /// Whether all copies have failed in its last run.
    pub(super) has_had_outage: bool,
}

impl FakeStream {
    pub(super) fn lose_volume(&mut self, shard: usize) {
        let start = (self.logs[shard].offsets.end / EPOCH + 1) * EPOCH;
        self.lost[shard].extend(self.logs[shard].records.values());
        self.logs[shard] = Log {
            offsets: start..start,
            follows_loss: true,
            ..Log::default()
        };
        self.losses += 1;
    }

    /// As the admin API shows it.
    pub(super) fn describe<S: Default>(&self, spec: S) -> Stream<S> {
        Stream {
            name: self.name.to_owned(),
            incarnation: self.incarnation.clone(),
            spec,
            created_at: self.created.to_string(),
            losses: (self.losses > 0).then_some(self.losses),
            restored_at: self.inherited.as_ref().map(|_| self.created.to_string()),
            growths: self.growths.clone(),
            ..Stream::default()
        }
    }
}

/// The worker's result for one job.
#[derive(Clone, Copy, Debug)]
pub(super) struct Work {
    /// The index of the job's stream, its shard and its offset.
    pub(super) job: (usize, usize, u64),
    /// The index of the result's stream, its shard and its offset.
    pub(super) result: (usize, usize, u64),
}

/// All clusters, the true time, and the random numbers.
pub(super) struct Clusters {
    seed: u64,
    draws: Cell<u64>,
    now: Cell<Timestamp>,
    pub(super) streams: RefCell<Vec<FakeStream>>,
    pub(super) work: RefCell<Vec<Work>>,
    /// Set if a group does the work, and not a named subscription.
    pub(super) queue: Option<RefCell<Queue>>,
    pub(super) has_growths: bool,
    /// Whether all brokers may go away during a run.
    pub(super) has_outages: bool,
    /// The true time at which each manifest was written, also if it has been pruned.
    pub(super) written: RefCell<BTreeMap<String, Timestamp>>,
}

impl Clusters {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            seed,
            draws: Cell::new(0),
            now: Cell::new("2026-05-04T00:00Z".parse().unwrap()),
            streams: RefCell::default(),
            work: RefCell::default(),
            queue: None,
            has_growths: false,
            has_outages: false,
            written: RefCell::default(),
        }
    }

    pub(super) fn random(&self) -> u64 {
        self.draws.set(self.draws.get() + 1);
        XxHash64::oneshot(self.seed, &self.draws.get().to_le_bytes())
    }

    pub(super) fn pick<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.random() as usize % choices.len()]
    }

    pub(super) fn one_in(&self, cases: u64) -> bool {
        self.random().is_multiple_of(cases)
    }

    /// Each call gets a later time.
    pub(super) fn now(&self) -> Timestamp {
        self.wait(Duration::from_millis(1));
        self.now.get()
    }

    pub(super) fn wait(&self, time: Duration) {
        self.now.set(self.now.get() + time);
    }

    /// The index of a cluster's stream.
    pub(super) fn find(&self, cluster: usize, name: &str) -> Option<usize> {
        let is_meant =
            |stream: &FakeStream| stream.cluster == cluster && stream.name == name && !stream.is_deleted;
        self.streams.borrow().iter().position(is_meant)
    }

    pub(super) fn index_of(&self, incarnation: &str) -> usize {
        let streams = self.streams.borrow();
        streams
            .iter()
            .position(|stream| stream.incarnation == incarnation)
            .unwrap()
    }

    /// The manifests of the store with their true times. Those that are new were written just now.
    pub(super) async fn manifest_times(&self, store: &Store) -> BTreeMap<String, Timestamp> {
        let mut times = BTreeMap::new();
        for name in store.manifests().await.unwrap() {
            let time = *self
                .written
                .borrow_mut()
                .entry(name.clone())
                .or_insert_with(|| self.now.get());
            times.insert(name, time);
        }
        times
    }

    pub(super) fn pick_shard(&self, stream: usize) -> usize {
        self.random() as usize % self.streams.borrow()[stream].logs.len()
    }

    /// Doubles the shards of a stream, unless it has the most.
    pub(super) fn grow(&self, stream: usize) {
        let stream = &mut self.streams.borrow_mut()[stream];
        let from = stream.logs.len();
        if from < MAX_SHARDS {
            stream.growths.push(Growth {
                from: from as u32,
                to: 2 * from as u32,
                at_ms: self.now().as_millisecond() as u64,
                keeps_ids: false,
                cuts: stream.logs.iter().map(|log| Some(log.offsets.end)).collect(),
            });
            stream.logs.resize(2 * from, Log::default());
        }
    }

    /// Returns the record's offset.
    pub(super) fn publish(&self, stream: usize, shard: usize) -> u64 {
        let log = &mut self.streams.borrow_mut()[stream].logs[shard];
        log.records.insert(log.offsets.end, self.now());
        log.offsets.end += 1;
        log.offsets.end - 1
    }

    /// Lets the worker of a cluster do one job, if it has one.
    pub(super) fn work(&self, cluster: usize) {
        let [Some(jobs), Some(done)] = NAMES.map(|name| self.find(cluster, name)) else {
            return;
        };
        if let Some(queue) = &self.queue {
            return queue.borrow_mut().work(self, jobs, done);
        }
        let shard = self.pick_shard(jobs);
        let log = self.streams.borrow()[jobs].logs[shard].clone();
        if let Some((&offset, _)) = log.records.range(log.position.unwrap_or(0)..).next() {
            let result_shard = shard % self.streams.borrow()[done].logs.len();
            self.work.borrow_mut().push(Work {
                job: (jobs, shard, offset),
                result: (done, result_shard, self.publish(done, result_shard)),
            });
            self.streams.borrow_mut()[jobs].logs[shard].position = Some(offset + 1);
        }
    }
}

/// One cluster during one run.
pub(super) struct Run<'a> {
    pub(super) clusters: &'a Clusters,
    pub(super) cluster: usize,
    /// By how much the clock of the run's machine is ahead.
    pub(super) local_error: SignedDuration,
    /// The same for the brokers.
    pub(super) broker_error: SignedDuration,
    /// Whether all copies fail.
    pub(super) has_outage: bool,
}

impl Run<'_> {
    /// The clients go on during a run.
    fn logs(&self, stream: &Stream<Value>) -> Vec<Log> {
        let index = self.clusters.index_of(&stream.incarnation);
        if self.clusters.has_growths && self.clusters.one_in(40) {
            self.clusters.grow(index);
        }
        self.clusters.work(self.cluster);
        self.clusters.streams.borrow()[index].logs.clone()
    }
}

impl Source for Run<'_> {
    fn now(&self) -> Timestamp {
        self.clusters.now() + self.local_error
    }

    fn timeout(&self) -> Duration {
        Duration::ZERO
    }

    async fn broker_time(&self) -> Result<Option<Timestamp>, Error> {
        let time = self.clusters.now() + self.broker_error;
        Ok(Timestamp::from_second(time.as_second()).ok())
    }

    async fn identity(&self) -> Result<Identity, Error> {
        let streams = self.streams().await?.into_iter();
        Ok(Identity {
            cluster_id: "the same in all".to_owned(),
            brokers: [format!("broker of {}", self.cluster)].into(),
            incarnations: streams.map(|stream| stream.incarnation).collect(),
        })
    }

    async fn streams(&self) -> Result<Vec<Stream<Value>>, Error> {
        let describe = |index: usize| {
            let stream = &self.clusters.streams.borrow()[index];
            let retention = json!({ "ageSeconds": stream.retention_seconds });
            stream
                .describe(json!({ "class": "durable", "shards": stream.logs.len(), "retention": retention }))
        };
        let found = NAMES
            .iter()
            .filter_map(|name| self.clusters.find(self.cluster, name));
        let mut streams = Vec::from_iter(found.map(describe));
        streams.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(streams)
    }

    async fn firsts(&self, stream: &Stream<Value>) -> Result<Vec<u64>, Error> {
        let index = self.clusters.index_of(&stream.incarnation);
        let logs = &self.clusters.streams.borrow()[index].logs;
        Ok(logs.iter().map(|log| log.offsets.start).collect())
    }

    async fn consumers(&self, stream: &Stream<Value>) -> Result<Consumers, Error> {
        let mut consumers = Consumers::default();
        for (number, log) in self.logs(stream).iter().enumerate() {
            if let Some(group) = &log.group {
                let jobs = group.unfinished();
                let (_, positions) = consumers
                    .groups
                    .entry(GROUP.to_owned())
                    .or_insert((GroupKind::Shared, BTreeMap::new()));
                positions.insert(number, jobs.position());
                consumers
                    .unfinished
                    .entry(GROUP.to_owned())
                    .or_default()
                    .insert(number, jobs);
            }
            if log.is_down {
                return Err(unavailable(number));
            } else if let Some(position) = log.position {
                let positions = consumers.subscriptions.entry(WORKER.to_owned());
                positions.or_default().insert(number, position);
            }
        }
        Ok(consumers)
    }

    async fn offsets(&self, stream: &Stream<Value>) -> Result<Vec<Option<Range<u64>>>, Error> {
        let logs = self.logs(stream).into_iter();
        Ok(logs.map(|log| (!log.is_down).then_some(log.offsets)).collect())
    }

    async fn copy(&self, store: &Store, task: Task<'_>) -> Result<Copied, Error> {
        if self.has_outage {
            return Err(unavailable(task.number));
        } else if self.clusters.queue.is_some() {
            self.clusters.work(self.cluster);
        }
        let index = self.clusters.index_of(&task.entry.incarnation);
        let log = self.clusters.streams.borrow()[index].logs[task.number].clone();
        let mut shard = task.entry.shards[task.number];
        let folder = task.entry.folder(task.number);
        let from = task
            .previous
            .map_or(shard.first, |previous| previous.end.min(shard.first));
        let mut missed_below = 0;
        for lacking in coverage::lacking(&store.objects(&folder).await?, from..shard.end) {
            if lacking.start < log.offsets.start {
                missed_below = log.offsets.start.min(lacking.end);
            }
            put(store, &folder, &log, lacking).await?;
        }
        if self.clusters.one_in(40) {
            return Err(Error::Transient("its broker has died during the copy".to_owned()));
        }
        let objects = store.objects(&folder).await?;
        shard.bytes = coverage::bytes(&objects, shard.first..shard.end);
        let first_copied = coverage::first_with_records(&objects, shard.first..shard.end);
        shard.first_copied = shard.first_copied.or(first_copied);
        let last = log
            .records
            .range(..shard.end)
            .next_back()
            .map(|(&offset, time)| BatchId {
                offset,
                append_time: time.as_nanosecond() as u64,
            });
        shard.last_batch = last.or_else(|| task.previous?.last_batch);
        let given = log.records.range(..shard.end).map(|(_, record)| record);
        let stream = &mut self.clusters.streams.borrow_mut()[index];
        stream.given.extend(given);
        // A backup that keeps lost records keeps all later ones too.
        if !log.follows_loss {
            stream.deleted_in_backup.extend(&log.deleted);
        }
        Ok(Copied {
            end_of_gaps: work::end_of_gaps(missed_below, &objects),
            ..Copied::of(shard)
        })
    }

    async fn manifest_times(&self, store: &Store) -> Result<BTreeMap<String, Timestamp>, Error> {
        Ok(self.clusters.manifest_times(store).await)
    }
}

/// Writes a gap for the offsets that the log no longer has, and one object for the others.
async fn put(store: &Store, folder: &str, log: &Log, offsets: Range<u64>) -> Result<(), Error> {
    let start = log.offsets.start.clamp(offsets.start, offsets.end);
    if offsets.start < start {
        let gap = Object::gap(offsets.start..start);
        store.put(folder, &gap.name(), Vec::new().into()).await?;
    }
    if start < offsets.end {
        let mut bytes = vec![0; PADDING];
        for (offset, record) in log.records.range(start..offsets.end) {
            bytes.put_u64(*offset);
            bytes.put_i64(record.as_microsecond());
        }
        let object = Object {
            offsets: start..offsets.end,
            is_gap: false,
            is_compressed: false,
            bytes: 0,
        };
        store.put(folder, &object.name(), bytes.into()).await?;
    }
    Ok(())
}

/// The log that a restore uploads.
pub(super) async fn read(store: &Store, point: &Point, number: usize) -> Log {
    let shard = point.entry.shards[number];
    let mut log = Log {
        offsets: shard.first..shard.end,
        ..Log::default()
    };
    for section in &point.sections[number] {
        for (offset, record) in read_section(store, section).await {
            if point.cut.is_some_and(|cut| record > cut) {
                log.offsets.end = log.offsets.end.min(offset);
            } else {
                log.records.insert(offset, record);
            }
        }
    }
    let positions = point.entry.subscriptions.get(WORKER);
    log.position = positions.map(|positions| positions[number].min(log.offsets.end));
    log.group = point
        .entry
        .groups
        .get(GROUP)
        .map(|group| FakeGroup::restored(&group.jobs(number), &log));
    log
}

/// What a restore says about the gaps that it meets while it uploads this `log`.
pub(super) async fn gap_notes(store: &Store, point: &Point, number: usize, log: &Log) -> Vec<String> {
    let mut gaps = Gaps::default();
    for section in &point.sections[number] {
        let objects = store.objects(&section.folder).await.unwrap();
        for (offsets, object) in coverage::cover(&objects, section.offsets.clone()) {
            if offsets.start < log.offsets.end && object.is_some_and(|object| object.is_gap) {
                gaps.add_gap(&point.entry, offsets.clone());
            }
            for (_, record) in log.records.range(offsets) {
                gaps.add_batch(Nanos(record.as_nanosecond() as u64));
            }
        }
    }
    gaps.notes(number, point.entry.time).collect()
}

async fn read_section(store: &Store, section: &Section) -> BTreeMap<u64, Record> {
    let objects = store.objects(&section.folder).await.unwrap();
    let mut records = BTreeMap::new();
    for (offsets, object) in coverage::cover(&objects, section.offsets.clone()) {
        let object = object.expect("the store has an object for each offset of a backup");
        if object.is_gap {
            continue;
        }
        let bytes = store.get(&section.folder, &object.name()).await.unwrap().unwrap();
        for mut stored in bytes[PADDING..].chunks(16) {
            let offset = stored.get_u64();
            if offsets.contains(&offset) {
                records.insert(offset, Timestamp::from_microsecond(stored.get_i64()).unwrap());
            }
        }
    }
    records
}
