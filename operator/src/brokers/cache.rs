//! A cache that the FelixStreams of a cluster share: the cluster's settings, a connection to one broker, and that broker's stream
//! list.
//!
//! The list may only confirm that nothing has changed. Before any write, the stream is read from the broker by name.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use felix_admin::Stream;
use felix_crds::{AuthenticationSpec, FelixCluster};
use parking_lot::Mutex as ShortMutex;
use tokio::{sync::Mutex, time::Instant};

use crate::{
    brokers::{api::BrokerApi, version},
    k8s::names::ClusterNames,
};

/// Maximum age of a cache entry with a broker. Watches invalidate entries earlier; this covers what they miss.
const BROKER_AGE: Duration = Duration::from_secs(60);
/// Maximum age of a cache entry that says that no broker is reachable.
const NO_BROKER_AGE: Duration = Duration::from_secs(5);
/// Maximum age of a stream list.
const LIST_AGE: Duration = Duration::from_secs(15);
/// An entry is dropped after this time without use, in case the deletion of its cluster was missed.
const UNUSED: Duration = Duration::from_secs(300);

/// The result of looking for a broker of a stream's cluster.
pub(crate) enum Broker {
    /// There is no such cluster, or it is being deleted.
    ClusterGone,
    /// The cluster exists, but no broker is reachable, for this reason.
    NotYet(String),
    /// A broker has this version, which is too old, so nothing may be changed at any of them.
    TooOld(String),
    /// A broker is reachable.
    At(Box<SharedBroker>),
}

/// A reachable broker, with the settings of its cluster.
pub(crate) struct SharedBroker {
    /// Its admin API.
    pub(crate) api: BrokerApi,
    /// Its FelixCluster as it was read.
    pub(crate) cluster: Arc<FelixCluster>,
    /// When the lookup began.
    pub(crate) looked_up_at: Instant,
    /// Whether its cluster is being deleted, and waits only for streams that are to be deleted.
    pub(crate) is_terminating: bool,
    /// The broker's memory budget in bytes, if it is known.
    pub(crate) memory: Option<i64>,
    /// `spec.limits.defaultRetentionBytes` of its cluster.
    pub(crate) default_retention_bytes: Option<u64>,
    /// How many brokers its cluster should have.
    pub(crate) replicas: u32,
    /// `spec.authentication` of its cluster.
    pub(crate) authentication: Arc<AuthenticationSpec>,
    /// Whether both spec and status of its cluster say that clients need no token.
    pub(crate) is_open: bool,
    /// Whether its cluster may still restore streams from a backup.
    pub(crate) is_recovering: bool,
    list: Arc<Mutex<Option<List>>>,
    list_age: Duration,
}

/// The streams of a broker at one time.
pub(crate) struct List {
    listed_at: Instant,
    /// Empty if listing failed. Each stream is then read by name.
    streams: BTreeMap<String, Stream>,
}

/// How fresh a cache entry must be.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CachePolicy {
    /// Any entry within its maximum age.
    Shared,
    /// The lookup must have begun at this time or later. An entry without a broker may be older, because it leads to no write at
    /// a broker.
    After(Instant),
}

/// The cache. It has one entry for each FelixCluster that a stream refers to.
#[derive(Default)]
pub(crate) struct BrokerCache(ShortMutex<HashMap<ClusterNames, CacheEntry>>);

struct CacheEntry {
    used: Instant,
    /// Locked during a lookup, so that concurrent streams wait for its result.
    lookup: Arc<Mutex<Option<Lookup>>>,
}

/// The result of a lookup of an existing cluster.
pub(crate) struct Lookup {
    /// The FelixCluster as it was read.
    pub(crate) cluster: Arc<FelixCluster>,
    /// When the lookup began.
    pub(crate) looked_up_at: Instant,
    /// See [`SharedBroker`].
    pub(crate) is_terminating: bool,
    /// See [`SharedBroker`].
    pub(crate) memory: Option<i64>,
    /// See [`SharedBroker`].
    pub(crate) authentication: Arc<AuthenticationSpec>,
    /// See [`SharedBroker`].
    pub(crate) is_open: bool,
    /// See [`SharedBroker`].
    pub(crate) is_recovering: bool,
    /// See [`SharedBroker`].
    pub(crate) replicas: u32,
    /// See [`SharedBroker`].
    pub(crate) default_retention_bytes: Option<u64>,
    /// Whether its brokers start or restart as planned.
    pub(crate) is_planned: bool,
    /// The broker's admin API, or why none is reachable.
    pub(crate) broker: Result<BrokerApi, String>,
    /// The broker's stream list.
    pub(crate) list: Arc<Mutex<Option<List>>>,
}

impl BrokerCache {
    /// Drops the entry of a cluster that has changed or was deleted, which closes the connection to its broker.
    pub(crate) fn forget(&self, cluster: &ClusterNames) {
        self.0.lock().remove(cluster);
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// The entry of a cluster. The caller locks it during a lookup, so that concurrent streams wait for the result.
    pub(crate) fn entry(&self, cluster: &ClusterNames) -> Arc<Mutex<Option<Lookup>>> {
        let now = Instant::now();
        let mut all = self.0.lock();
        all.retain(|_, entry| now.duration_since(entry.used) < UNUSED);
        let entry = all.entry(cluster.clone()).or_insert_with(|| CacheEntry {
            used: now,
            lookup: Arc::default(),
        });
        entry.used = now;
        entry.lookup.clone()
    }
}

impl Lookup {
    /// Whether the entry may be used. It is never older than the `resync` period.
    pub(crate) fn is_fresh(&self, freshness: CachePolicy, resync: Duration) -> bool {
        let age = if self.broker.is_ok() {
            BROKER_AGE
        } else {
            NO_BROKER_AGE
        };
        let recent = self.looked_up_at.elapsed() < age.min(resync);
        match freshness {
            CachePolicy::Shared => recent,
            CachePolicy::After(time) => self.looked_up_at >= time || (self.broker.is_err() && recent),
        }
    }

    /// The broker that the lookup has found.
    pub(crate) fn broker(&self, resync: Duration) -> Broker {
        if let Some(broker) = version::too_old_in_status(&self.cluster) {
            return Broker::TooOld(broker.version.clone());
        }
        match self.broker.clone() {
            Err(why) => Broker::NotYet(why),
            Ok(api) => Broker::At(Box::new(SharedBroker {
                api,
                cluster: self.cluster.clone(),
                looked_up_at: self.looked_up_at,
                is_terminating: self.is_terminating,
                memory: self.memory,
                replicas: self.replicas,
                default_retention_bytes: self.default_retention_bytes,
                authentication: self.authentication.clone(),
                is_open: self.is_open,
                is_recovering: self.is_recovering,
                list: self.list.clone(),
                list_age: LIST_AGE.min(resync),
            })),
        }
    }
}

impl SharedBroker {
    /// A stream from the cached list, which is refreshed when it is too old. `None`: the caller has to read the stream by name.
    pub(crate) async fn listed(&self, name: &str) -> Option<Stream> {
        let mut list = self.list.lock().await;
        let fresh = list
            .as_ref()
            .is_some_and(|list| list.listed_at.elapsed() < self.list_age);
        if !fresh {
            let listed_at = Instant::now();
            let streams = match self.api.streams().await {
                Ok(list) => list
                    .streams
                    .into_iter()
                    .map(|stream| (stream.name.clone(), stream))
                    .collect(),
                Err(error) => {
                    tracing::debug!(%error, "the streams could not be listed, so each is requested by name");
                    BTreeMap::new()
                }
            };
            *list = Some(List { listed_at, streams });
        }
        list.as_ref()?.streams.get(name).cloned()
    }
}
