//! The live streams: those that the catalogue names, with the shards that this broker serves.

mod growth;
mod stream;

use std::{
    collections::HashMap,
    sync::{Arc, RwLock},
};

use felix_catalogue::{Catalogue, ReplicaStatus, ShardEntry, ShardRef};
use felix_wire::{StreamClass, StreamName};

use crate::{
    base::fatal,
    shards::{
        memory_account::MemoryAccount,
        replicas::{LocalReplica, LocalReplicas},
        storage::Storage,
    },
};
use stream::Logs;
pub use stream::{BeyondRetention, ShardLocation, Stream};

/// Maximum number of streams with their own series in a metric. Further ones are counted together as [`OTHERS`].
pub(crate) const MAX_SERIES: usize = 1000;
/// [`StreamName`] reserves this name.
pub(crate) const OTHERS: &str = "_others";

/// All live streams by name.
pub struct LiveStreams {
    broker: u64,
    live: RwLock<HashMap<StreamName, Arc<Stream>>>,
    storage: Arc<Storage>,
    replicas: Option<Arc<LocalReplicas>>,
    memory: MemoryAccount,
}

impl LiveStreams {
    pub(crate) fn new(broker: u64, memory: MemoryAccount, storage: Arc<Storage>) -> Self {
        Self {
            broker,
            storage,
            replicas: None,
            live: RwLock::default(),
            memory,
        }
    }

    /// A broker with peers also has replicas of quorum shards.
    pub(crate) fn with_replicas(self, replicas: Option<Arc<LocalReplicas>>) -> Self {
        Self { replicas, ..self }
    }

    /// `None` for a broker without peers.
    pub(crate) fn replicas(&self) -> Option<&LocalReplicas> {
        self.replicas.as_deref()
    }

    /// The statuses of the replicas on this broker that `choose` selects.
    pub(crate) fn replica_statuses(
        &self,
        choose: fn(&LocalReplicas) -> Vec<Arc<LocalReplica>>,
    ) -> Vec<(ShardRef, ReplicaStatus)> {
        let chosen = self.replicas.iter().flat_map(|replicas| choose(replicas));
        chosen
            .filter_map(|replica| Some((replica.name.clone(), replica.status()?)))
            .collect()
    }

    /// This broker's node id in the catalogue.
    pub const fn broker(&self) -> u64 {
        self.broker
    }

    pub(crate) const fn has_peers(&self) -> bool {
        self.broker != 0
    }

    /// Records the tails of the shards when this broker loses touch with the catalogue. From now on, other brokers may give the shards
    /// a new incarnation without this one knowing.
    pub(crate) fn record_isolation(&self) {
        for stream in self.live.read().unwrap_or_else(fatal::poisoned).values() {
            stream.record_isolation();
        }
    }

    pub(crate) const fn memory(&self) -> &MemoryAccount {
        &self.memory
    }

    pub(crate) fn storage(&self) -> &Arc<Storage> {
        &self.storage
    }

    /// All streams, in any order.
    pub fn all(&self) -> Vec<Arc<Stream>> {
        let live = self.live.read().unwrap_or_else(fatal::poisoned);
        live.values().cloned().collect()
    }

    /// The durable and quorum streams, in any order.
    pub fn durable(&self) -> Vec<Arc<Stream>> {
        let live = self.live.read().unwrap_or_else(fatal::poisoned);
        live.values()
            .filter(|stream| stream.class() != StreamClass::Memory)
            .cloned()
            .collect()
    }

    /// The stream of a name.
    pub fn get(&self, name: &str) -> Option<Arc<Stream>> {
        self.live
            .read()
            .unwrap_or_else(fatal::poisoned)
            .get(name)
            .cloned()
    }

    /// The stream of a name, if it has this incarnation.
    pub(crate) fn get_incarnation(&self, name: &str, incarnation: &str) -> Option<Arc<Stream>> {
        self.get(name)
            .filter(|stream| stream.incarnation().to_string() == incarnation)
    }

    #[cfg(test)]
    pub(crate) fn follow(&self, catalogue: &Catalogue) {
        self.follow_prepared(catalogue, u64::MAX);
    }

    /// Makes the live streams match the catalogue: starts new ones, updates changed ones, and ends the others. Durable shards that were
    /// placed after the version `prepared` wait for their folders. Returns how many records were abandoned.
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
        let mut outgrown = HashMap::new();
        for stream in ended.iter().filter_map(|name| live.remove(name)) {
            let entry = catalogue.streams().get(stream.name().as_str());
            if entry.is_some_and(|entry| stream.is_outgrown_by(entry)) {
                outgrown.insert(stream.name().clone(), stream);
            } else {
                stream.end();
            }
        }
        let mut abandoned = 0;
        let credit_signals = self.storage.credit_signals();
        for (name, entry) in catalogue.streams() {
            let Ok(name) = StreamName::in_catalogue(name) else {
                tracing::error!(name, "the catalogue names a stream that cannot be served");
                continue;
            };
            let stream = live
                .entry(name)
                .or_insert_with_key(|name| Arc::new(Stream::new(name, entry, self.replicas.as_ref())));
            let logs = |shard: &ShardEntry| match entry.spec.class {
                _ if shard.broker != self.broker => None,
                felix_catalogue::StreamClass::Quorum => None,
                felix_catalogue::StreamClass::Memory => Some(Logs::InMemory),
                felix_catalogue::StreamClass::Durable if shard.placed > prepared => None,
                felix_catalogue::StreamClass::Durable => self
                    .storage
                    .volume()
                    .map(|volume| Logs::On(volume, credit_signals)),
            };
            // Added shards have their locations before the spec counts them.
            abandoned += stream.follow(entry, logs, &self.memory);
            stream.change_spec(&entry.spec);
            if let Some(former) = outgrown.remove(stream.name()) {
                former.hand_over_to(stream);
                former.end();
                stream.inherit_dropped(&former);
            }
        }
        drop(live);
        if let Some((replicas, volume)) = self.replicas().zip(self.storage.volume()) {
            replicas.follow(catalogue, prepared, volume, credit_signals, |key| {
                self.storage.jump_target(key)
            });
        }
        abandoned
    }

    /// Bytes held beside the rings, without those of waiting writes.
    pub(crate) fn bytes_beside_rings(&self) -> u64 {
        let mut bytes = self.replicas().map_or(0, LocalReplicas::held_bytes);
        for stream in self.all() {
            stream.for_each_holder(|holder| bytes += holder.bytes_beside_ring());
        }
        bytes
    }
}

#[cfg(test)]
mod tests;
