//! One live stream: its spec, the locations of its shards, and handles for those that this broker serves.

use std::{
    sync::{
        Arc, Mutex, OnceLock, RwLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use felix_catalogue::{MAX_AGE_SECONDS, OverloadPolicy, Partitioner, ShardEntry, StreamEntry, StreamSpec};
use felix_core::{Dropped, Shard, ShardConfig};
use felix_log::{ShardKey, Status, Volume};
use felix_wire::{
    Compression, Incarnation, Nanos, Reached, ShardId, StreamClass, StreamName, Term, is_within_retention,
};

use super::growth::LiveGrowths;
use crate::{
    base::{fatal, metrics::StreamCounters},
    shards::{
        backend::{Backend, durable::DurableBackend},
        memory_account::{Holder, MemoryAccount, ShardMemory},
        replicas::{LocalReplica, LocalReplicas},
        shard::ShardHandle,
        slot::{CreditSignals, ShardSlot, limits},
    },
};

/// One incarnation of a stream.
pub struct Stream {
    name: StreamName,
    incarnation: Incarnation,
    spec: ArcSwap<StreamSpec>,
    growths: LiveGrowths,
    /// See [`Self::shards_of_successor`].
    pub(super) shards_of_successor: OnceLock<u32>,
    locations: RwLock<Vec<ShardLocation>>,
    /// `Some` for a quorum stream. The replicas know its leaders, which the catalogue does not.
    replicas: Option<Arc<LocalReplicas>>,
    /// The records that former incarnations of its shards have dropped here.
    formerly_dropped: Mutex<Dropped>,
    /// Batches that the rate limit has delayed or refused here.
    throttled: AtomicU64,
    counters: StreamCounters,
    /// The kinds of warnings that are logged once for each stream, and have been.
    warned: Mutex<Vec<&'static str>>,
}

/// A record is scheduled for a time at which the stream may no longer have it.
#[derive(Debug, thiserror::Error)]
#[error(
    "the time in the header felix.deliver-at is not within the stream's retention of {seconds} s; give an earlier deliver_at, or raise retention.age"
)]
pub struct BeyondRetention {
    /// The stream's retention.
    pub seconds: u64,
}

/// Where a shard is, and in which incarnation.
#[derive(Clone, Default)]
pub struct ShardLocation {
    /// The node id of its leader; 0 for a quorum shard without one.
    pub broker: u64,
    /// See [`ShardEntry::incarnation_version`].
    pub incarnation_version: u64,
    /// `None` unless this broker serves it.
    pub(crate) shard: Option<Arc<ShardHandle>>,
    /// The shard's tail when this broker last lost touch with the catalogue.
    tail_when_isolated: u64,
}

/// Where a shard that is not replicated stores its records.
#[derive(Clone, Copy)]
pub(super) enum Logs<'a> {
    InMemory,
    On(&'a Volume, &'a Arc<CreditSignals>),
}

impl Logs<'_> {
    fn open_slot(self, config: ShardConfig, spec: &StreamSpec, memory: ShardMemory) -> Arc<ShardSlot> {
        let Self::On(volume, credit_signals) = self else {
            let slot = ShardSlot::in_memory(config, memory);
            slot.set_rate_limit(spec);
            return slot;
        };
        let key = ShardKey {
            incarnation: config.incarnation,
            shard: config.shard,
        };
        let backend = |log, _: &_| Backend::Durable(DurableBackend::new(config, log));
        ShardSlot::with_log(volume, credit_signals, key, spec, memory, backend).0
    }
}

impl Stream {
    pub(super) fn new(name: &StreamName, entry: &StreamEntry, replicas: Option<&Arc<LocalReplicas>>) -> Self {
        // The catalogue was checked when it was written; a damaged id only has to differ from every other.
        let incarnation = entry
            .incarnation
            .parse()
            .unwrap_or_else(|_| Incarnation(rand::random()));
        let is_quorum = entry.spec.class == felix_catalogue::StreamClass::Quorum;
        Self {
            name: name.clone(),
            incarnation,
            spec: ArcSwap::from_pointee(entry.spec.clone()),
            growths: LiveGrowths::default(),
            shards_of_successor: OnceLock::new(),
            locations: RwLock::new(vec![ShardLocation::default(); entry.shards.len()]),
            replicas: if is_quorum { replicas.cloned() } else { None },
            formerly_dropped: Mutex::default(),
            throttled: AtomicU64::new(0),
            counters: StreamCounters::default(),
            warned: Mutex::default(),
        }
    }

    /// Its name in the catalogue.
    pub fn name(&self) -> &StreamName {
        &self.name
    }

    /// Tells it from a former stream of the same name.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// Where it keeps its records, and what an ack means.
    pub fn class(&self) -> StreamClass {
        let spec = self.spec.load();
        match spec.class {
            felix_catalogue::StreamClass::Memory => StreamClass::Memory,
            felix_catalogue::StreamClass::Durable if !spec.syncs_before_ack() => StreamClass::PeriodicSync,
            felix_catalogue::StreamClass::Durable => StreamClass::Durable,
            felix_catalogue::StreamClass::Quorum => StreamClass::Quorum,
        }
    }

    /// Its fields as they are now.
    pub fn spec(&self) -> Arc<StreamSpec> {
        self.spec.load_full()
    }

    /// Whether batches are refused, rather than delayed, when memory is used up or the rate limit is reached.
    pub fn sheds(&self) -> bool {
        self.spec.load().overload == OverloadPolicy::Shed
    }

    /// Whether it keeps the latest record of each key, and takes no record without one.
    pub fn is_compacted(&self) -> bool {
        self.spec.load().compaction.is_some()
    }

    /// The age at which retention may remove a scheduled record, if no group exists yet. A memory stream has no such age, and a compacted
    /// one keeps the latest record of each key at any age.
    pub fn job_retention(&self) -> Option<Duration> {
        let spec = self.spec.load();
        (spec.class.has_logs() && spec.compaction.is_none()).then(|| spec.retention_age())
    }

    /// The age at which retention removes a record although a group has yet to finish it.
    pub(crate) fn unfinished_job_retention(&self) -> Option<Duration> {
        let age = self.job_retention()?;
        // A member that was told of a shorter age can only be told another one.
        let forever = Duration::from_secs(MAX_AGE_SECONDS);
        Some(if self.spec.load().keeps_unfinished() {
            forever
        } else {
            age
        })
    }

    /// How the stream's publishers are to compress.
    pub fn compression(&self) -> Option<Compression> {
        match self.spec.load().compression {
            felix_catalogue::Compression::None => None,
            felix_catalogue::Compression::Zstd => Some(Compression::Zstd),
            felix_catalogue::Compression::Lz4 => Some(Compression::Lz4),
        }
    }

    /// Fails with the stream's retention if that may remove a record that is stored `now` before it is `needed_until`.
    pub(crate) fn check_kept_until(&self, needed_until: Nanos, now: Nanos) -> Result<(), BeyondRetention> {
        match self.job_retention() {
            Some(age) if !is_within_retention(needed_until, now, age) => Err(BeyondRetention {
                seconds: age.as_secs(),
            }),
            Some(_) | None => Ok(()),
        }
    }

    /// Whether Kafka's clients choose among several shards, so that a key may be in any of them.
    pub fn has_kafka_partitioner(&self) -> bool {
        let spec = self.spec.load();
        spec.partitioner == Partitioner::Kafka && spec.shards > 1
    }

    /// What clients of this broker publish and receive, in whichever term or incarnation of a shard.
    pub(crate) const fn counters(&self) -> &StreamCounters {
        &self.counters
    }

    /// Returns whether this is the stream's first warning of its kind.
    pub fn record_warning(&self, kind: &'static str) -> bool {
        let mut warned = self.warned.lock().unwrap_or_else(fatal::poisoned);
        let is_first = !warned.contains(&kind);
        if is_first {
            warned.push(kind);
        }
        is_first
    }

    pub(crate) fn record_throttled(&self) {
        self.throttled.fetch_add(1, Relaxed);
    }

    /// How many batches the rate limit has delayed or refused here. `None` if there is no limit, and none was reached.
    pub(crate) fn throttled(&self) -> Option<u64> {
        let batches = self.throttled.load(Relaxed);
        (batches > 0 || self.spec.load().publish_bytes_per_second.is_some()).then_some(batches)
    }

    /// Its number of shards, which a growth raises.
    pub fn shard_count(&self) -> u32 {
        self.spec.load().shards.into()
    }

    /// Its growths, with their cuts.
    pub(crate) const fn growths(&self) -> &LiveGrowths {
        &self.growths
    }

    /// The shards that this broker serves, with their numbers.
    pub(crate) fn shards(&self) -> Vec<(usize, Arc<ShardHandle>)> {
        if self.replicas.is_some() {
            return self
                .replicas()
                .filter_map(|replica| Some((replica.key.shard.0 as usize, replica.served()?)))
                .collect();
        }
        let locations = self.locations.read().unwrap_or_else(fatal::poisoned);
        locations
            .iter()
            .enumerate()
            .filter_map(|(number, location)| Some((number, location.shard.clone()?)))
            .collect()
    }

    /// The state of each shard that this broker stores, as a leader or as a follower. Closed logs are left out, or every stop would look
    /// like a failed disk.
    pub fn stored(&self) -> Vec<(usize, Status)> {
        let mut stored: Vec<_> = if self.replicas.is_some() {
            self.replicas()
                .map(|replica| (replica.key.shard.0 as usize, replica.log.status()))
                .collect()
        } else {
            self.shards()
                .into_iter()
                .map(|(number, shard)| (number, shard.status()))
                .collect()
        };
        stored.retain(|(_, status)| !status.is_closed());
        stored
    }

    /// Visits each shard that holds memory on this broker, as a leader or as a follower.
    pub(crate) fn for_each_holder(&self, mut visit: impl FnMut(&dyn Holder)) {
        if self.replicas.is_some() {
            self.replicas().for_each(|replica| visit(replica.holder()));
        } else {
            self.shards().iter().for_each(|(_, shard)| visit(shard.holder()));
        }
    }

    fn replicas(&self) -> impl Iterator<Item = Arc<LocalReplica>> {
        self.replicas
            .iter()
            .flat_map(|replicas| replicas.of(self.incarnation))
    }

    /// `None` if it has no such shard.
    pub fn location(&self, shard: ShardId) -> Option<ShardLocation> {
        if let Some(replicas) = &self.replicas {
            let key = ShardKey {
                incarnation: self.incarnation,
                shard,
            };
            return (shard.0 < self.shard_count()).then(|| ShardLocation {
                broker: replicas.leader(key).unwrap_or(0),
                shard: replicas.get(key).and_then(|replica| replica.served()),
                ..ShardLocation::default()
            });
        }
        self.locations
            .read()
            .unwrap_or_else(fatal::poisoned)
            .get(shard.0 as usize)
            .cloned()
    }

    /// The brokers that lead its shards, that of shard 0 first.
    pub fn leaders(&self) -> Vec<u64> {
        self.shards_by_leader()
            .into_iter()
            .map(|(leader, _)| leader)
            .collect()
    }

    /// The same brokers, each with the shards that it leads.
    pub(crate) fn shards_by_leader(&self) -> Vec<(u64, Vec<ShardId>)> {
        let mut leaders: Vec<(u64, Vec<ShardId>)> = Vec::new();
        for shard in (0..self.shard_count()).map(ShardId) {
            let Some(location) = self.location(shard) else {
                continue;
            };
            match leaders.iter_mut().find(|(leader, _)| *leader == location.broker) {
                Some((_, shards)) => shards.push(shard),
                None => leaders.push((location.broker, vec![shard])),
            }
        }
        leaders
    }

    /// The incarnation of a shard with this [`ShardEntry::incarnation_version`].
    pub(crate) fn incarnation_of(&self, incarnation_version: u64) -> Incarnation {
        self.incarnation.of_shard(incarnation_version)
    }

    /// Ends the shards that have moved or got a new incarnation, and opens those for which `logs` gives a place. Returns the number of
    /// records that the ended incarnations took while this broker was cut off.
    pub(super) fn follow<'a>(
        &self,
        entry: &StreamEntry,
        logs: impl Fn(&ShardEntry) -> Option<Logs<'a>>,
        memory: &MemoryAccount,
    ) -> u64 {
        let mut locations = self.locations.write().unwrap_or_else(fatal::poisoned);
        locations.resize(entry.shards.len(), ShardLocation::default());
        self.growths.follow(entry);
        let mut abandoned = 0;
        for ((number, wanted), location) in (0..).zip(&entry.shards).zip(locations.iter_mut()) {
            if (location.broker, location.incarnation_version) != (wanted.broker, wanted.incarnation_version)
            {
                if let Some(moved) = location.shard.as_ref().filter(|shard| shard.disk_log().is_some()) {
                    moved.step_down();
                } else if let Some(shard) = &location.shard {
                    shard.end();
                    abandoned += shard
                        .tail()
                        .map_or(0, |tail| tail.0.saturating_sub(location.tail_when_isolated));
                    self.count_formerly_dropped(shard.read_core(Shard::dropped));
                }
                *location = ShardLocation {
                    broker: wanted.broker,
                    incarnation_version: wanted.incarnation_version,
                    ..ShardLocation::default()
                };
            }
            if let (None, Some(logs)) = (&location.shard, logs(wanted)) {
                let config = ShardConfig {
                    incarnation: self.incarnation_of(wanted.incarnation_version),
                    shard: ShardId(number),
                    term: Term(u64::from(wanted.term)),
                    reached: if entry.spec.syncs_before_ack() {
                        Reached::Synced
                    } else {
                        Reached::InMemory
                    },
                    ring_bytes: entry.spec.ring_bytes,
                    limits: limits(&entry.spec),
                };
                let memory = memory.for_shard_of(self.name.as_str());
                location.shard = ShardHandle::of(&logs.open_slot(config, &entry.spec, memory));
            }
        }
        abandoned
    }

    pub(super) fn record_isolation(&self) {
        for location in self.locations.write().unwrap_or_else(fatal::poisoned).iter_mut() {
            let tail = location.shard.as_ref().and_then(|shard| shard.tail().ok());
            location.tail_when_isolated = tail.map_or(0, |tail| tail.0);
        }
    }

    pub(super) fn change_spec(&self, spec: &StreamSpec) {
        if **self.spec.load() != *spec {
            self.spec.store(Arc::new(spec.clone()));
            if self.replicas.is_some() {
                self.replicas().for_each(|replica| replica.change_spec(spec));
            } else {
                self.shards()
                    .iter()
                    .for_each(|(_, shard)| shard.change_spec(spec));
            }
        }
    }

    pub(super) fn end(&self) {
        for (_, shard) in self.shards() {
            shard.end();
        }
    }

    /// The records that its subscriptions have dropped on this broker.
    pub(crate) fn dropped(&self) -> Dropped {
        // A shard that moves goes from one summand to the other under this lock.
        let locations = self.locations.read().unwrap_or_else(fatal::poisoned);
        let mut sum = *self.formerly_dropped.lock().unwrap_or_else(fatal::poisoned);
        for shard in locations.iter().filter_map(|location| location.shard.as_ref()) {
            add(&mut sum, shard.read_core(Shard::dropped));
        }
        sum
    }

    /// Continues the count of the incarnation that a growth has replaced.
    pub(super) fn inherit_dropped(&self, former: &Self) {
        self.count_formerly_dropped(former.dropped());
    }

    fn count_formerly_dropped(&self, dropped: Dropped) {
        add(
            &mut self.formerly_dropped.lock().unwrap_or_else(fatal::poisoned),
            dropped,
        );
    }
}

const fn add(sum: &mut Dropped, dropped: Dropped) {
    sum.drop_new += dropped.drop_new;
    sum.drop_old += dropped.drop_old;
}
