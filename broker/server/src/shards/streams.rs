//! The live streams: what the catalogue names, with their shards, ready to publish to and to subscribe to.

mod stream;

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex, RwLock},
};

use felix_catalogue::{Catalogue, ReplicaStatus, ShardEntry, ShardRef, SlowSubscriberPolicy};
use felix_wire::{StreamClass, StreamName};

use crate::{
    base::{fatal, metrics},
    shards::{
        memory_account::MemoryAccount,
        replicas::{LocalReplica, LocalReplicas},
        storage::Storage,
    },
};
use stream::Logs;
pub(crate) use stream::{Place, Stream};

/// Series of their own that streams have in the metrics; further ones are counted together as [`OTHERS`].
pub(crate) const MAX_SERIES: usize = 1000;
/// No stream can have this name.
pub(crate) const OTHERS: &str = "_others";

/// All live streams by name.
pub(crate) struct LiveStreams {
    broker: u64,
    live: RwLock<HashMap<StreamName, Arc<Stream>>>,
    /// What former lives dropped.
    former: Mutex<DropSeries>,
    storage: Arc<Storage>,
    copies: Option<Arc<LocalReplicas>>,
    memory: MemoryAccount,
}

impl LiveStreams {
    pub(crate) fn new(broker: u64, memory: MemoryAccount, storage: Arc<Storage>) -> Self {
        Self {
            broker,
            storage,
            copies: None,
            live: RwLock::default(),
            former: Mutex::default(),
            memory,
        }
    }

    /// A broker with peers also has copies of quorum shards.
    pub(crate) fn with_replicas(self, copies: Option<Arc<LocalReplicas>>) -> Self {
        Self { copies, ..self }
    }

    /// `None` for a broker without peers.
    pub(crate) fn replicas(&self) -> Option<&LocalReplicas> {
        self.copies.as_deref()
    }

    /// What the chosen copies on this broker say about themselves.
    pub(crate) fn replica_statuses(
        &self,
        choose: fn(&LocalReplicas) -> Vec<Arc<LocalReplica>>,
    ) -> Vec<(ShardRef, ReplicaStatus)> {
        let chosen = self.copies.iter().flat_map(|copies| choose(copies));
        chosen
            .filter_map(|copy| Some((copy.name.clone(), copy.status()?)))
            .collect()
    }

    /// This broker's key in the catalogue.
    pub(crate) const fn broker(&self) -> u64 {
        self.broker
    }

    pub(crate) const fn has_peers(&self) -> bool {
        self.broker != 0
    }

    /// Notes where the shards end, since other brokers may give them a new life from now on without this one knowing.
    pub(crate) fn record_isolation(&self) {
        for stream in self.live.read().unwrap_or_else(fatal::poisoned).values() {
            stream.record_isolation();
        }
    }

    pub(crate) fn storage(&self) -> &Arc<Storage> {
        &self.storage
    }

    /// The durable and quorum streams, in any order.
    pub(crate) fn durable(&self) -> Vec<Arc<Stream>> {
        let live = self.live.read().unwrap_or_else(fatal::poisoned);
        live.values()
            .filter(|stream| stream.class() != StreamClass::Memory)
            .cloned()
            .collect()
    }

    /// The stream of a name.
    pub(crate) fn get(&self, name: &str) -> Option<Arc<Stream>> {
        self.live
            .read()
            .unwrap_or_else(fatal::poisoned)
            .get(name)
            .cloned()
    }

    /// Makes the live streams those of the document: new ones begin, changed ones change, others end.
    #[cfg(test)]
    pub(crate) fn follow(&self, catalogue: &Catalogue) {
        self.follow_prepared(catalogue, u64::MAX);
    }

    /// Does the same, but durable shards that were placed after the version `prepared` wait for their folders. Returns how many
    /// records were abandoned.
    pub(crate) fn follow_prepared(&self, catalogue: &Catalogue, prepared: u64) -> u64 {
        let mut live = self.live.write().unwrap_or_else(fatal::poisoned);
        let ended: Vec<StreamName> = live
            .values()
            .filter(|stream| match catalogue.streams().get(stream.name().as_str()) {
                Some(entry) => entry.incarnation != stream.incarnation().to_string(),
                None => true,
            })
            .map(|stream| stream.name().clone())
            .collect();
        for name in ended {
            if let Some(stream) = live.remove(&name) {
                self.bury(&stream);
            }
        }
        let mut abandoned = 0;
        for (name, entry) in catalogue.streams() {
            let Ok(name) = StreamName::new(name) else {
                tracing::error!(name, "the catalogue names a stream that cannot be served");
                continue;
            };
            let stream = live
                .entry(name)
                .or_insert_with_key(|name| Arc::new(Stream::new(name, entry, self.copies.as_ref())));
            let logs = |shard: &ShardEntry| match entry.spec.class {
                _ if shard.broker != self.broker => None,
                felix_catalogue::StreamClass::Quorum => None,
                felix_catalogue::StreamClass::Memory => Some(Logs::InMemory),
                felix_catalogue::StreamClass::Durable => self
                    .storage
                    .volume()
                    .filter(|_| shard.placed <= prepared)
                    .map(Logs::On),
            };
            stream.change_spec(&entry.spec);
            abandoned += stream.follow(entry, logs, &self.memory);
        }
        drop(live);
        if let Some((copies, volume)) = self.replicas().zip(self.storage.volume()) {
            copies.follow(catalogue, prepared, volume, |key| self.storage.floor(key));
        }
        abandoned
    }

    /// Records dropped by stream and policy since the process began, with a bound on the number of series.
    pub(crate) fn dropped(&self) -> Vec<metrics::Dropped> {
        let live = self.live.read().unwrap_or_else(fatal::poisoned);
        let mut former = self.former.lock().unwrap_or_else(fatal::poisoned);
        let mut present = Vec::new();
        for stream in live.values() {
            for (policy, records) in stream.dropped() {
                // Its series is kept from now on.
                former.add(stream.name(), policy, 0);
                present.push((stream.name(), policy, records));
            }
        }
        let mut sums = former.clone();
        drop(former);
        for (stream, policy, records) in present {
            sums.add(stream, policy, records);
        }
        let series = sums.0.into_iter();
        series
            .map(|((stream, policy), records)| metrics::Dropped {
                stream,
                policy,
                records,
            })
            .collect()
    }

    /// Bytes held beside the rings, but for writes.
    pub(crate) fn bytes_beside_rings(&self) -> u64 {
        let live = self.live.read().unwrap_or_else(fatal::poisoned);
        live.values()
            .flat_map(|stream| stream.shards())
            .map(|(_, shard)| shard.holder().bytes_beside_ring())
            .chain(self.replicas().map(LocalReplicas::held_bytes))
            .sum()
    }

    fn bury(&self, stream: &Stream) {
        stream.end();
        let mut former = self.former.lock().unwrap_or_else(fatal::poisoned);
        for (policy, records) in stream.dropped() {
            former.add(stream.name(), policy, records);
        }
    }
}

/// Records dropped by stream and policy. Who has a series keeps it, and who found no place for one never gets it, so no
/// counter goes back while the process lives.
#[derive(Clone, Debug, Default)]
struct DropSeries(BTreeMap<(String, SlowSubscriberPolicy), u64>);

impl DropSeries {
    fn add(&mut self, stream: &StreamName, policy: SlowSubscriberPolicy, records: u64) {
        let own = (stream.as_str().to_owned(), policy);
        let has_place = self.0.len() < MAX_SERIES || self.0.contains_key(&own);
        let series = if has_place {
            own
        } else {
            (OTHERS.to_owned(), policy)
        };
        *self.0.entry(series).or_default() += records;
    }
}

#[cfg(test)]
mod tests;
