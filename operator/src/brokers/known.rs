//! The brokers that the streams of a cluster share: one look at the cluster, one connection, and one list of what the broker holds.
//!
//! The list is only ever good for finding that nothing has changed: before anything is written, the stream is asked for by name.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex as ShortMutex, MutexGuard, PoisonError},
    time::Duration,
};

use felix_admin::Stream;
use felix_crds::AuthenticationSpec;
use tokio::{sync::Mutex, time::Instant};

use crate::{broker_api::BrokerApi, k8s::names::ClusterNames};

/// How long a broker that was found is taken without another look. What changes is told by watches; this is for what they
/// miss.
const BROKER_AGE: Duration = Duration::from_secs(60);
/// How long it is taken for granted that no broker can be asked.
const NO_BROKER_AGE: Duration = Duration::from_secs(5);
/// How old a list of a broker's streams may be.
const LIST_AGE: Duration = Duration::from_secs(15);
/// After this time without use a cluster is forgotten: its end may have been missed.
const UNUSED: Duration = Duration::from_secs(300);

/// What a stream's cluster can do for it at present.
pub(crate) enum Broker {
    /// There is no such cluster, or it is being deleted.
    ClusterGone,
    /// The cluster is there; none of its brokers can be asked, for this reason.
    NotYet(String),
    /// A broker can be asked.
    At(Box<SharedBroker>),
}

/// A broker that can be asked.
pub(crate) struct SharedBroker {
    /// Its admin API.
    pub(crate) api: BrokerApi,
    /// When its cluster was looked at.
    pub(crate) looked_at: Instant,
    /// Whether its cluster is being deleted, and waits only for streams that are to be deleted.
    pub(crate) leaves: bool,
    /// What it may hold in memory, in bytes, where that is known.
    pub(crate) memory: Option<i64>,
    /// How many brokers its cluster should have.
    pub(crate) replicas: u32,
    /// What its cluster's spec says about tokens.
    pub(crate) authentication: Arc<AuthenticationSpec>,
    /// Whether both spec and status of its cluster say that it lets everybody in.
    pub(crate) is_open: bool,
    list: Arc<Mutex<Option<List>>>,
    list_age: Duration,
}

/// The streams of a broker at one time.
pub(crate) struct List {
    listed_at: Instant,
    /// Empty where they could not be listed: each is asked for by name then.
    streams: BTreeMap<String, Stream>,
}

/// How fresh a look at a cluster must be.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Look {
    /// One that others have taken a short while ago will do.
    Shared,
    /// Not begun before this time. That no broker can be asked may be older: nothing is written on that word.
    After(Instant),
}

/// The clusters that were looked at. There are as many as FelixClusters that streams name.
#[derive(Default)]
pub(crate) struct Brokers(ShortMutex<HashMap<ClusterNames, Known>>);

struct Known {
    used: Instant,
    /// Held while the cluster is looked at: who comes meanwhile waits for that look.
    seen: Arc<Mutex<Option<Seen>>>,
}

/// A look at a cluster that is there.
pub(crate) struct Seen {
    /// When it was begun.
    pub(crate) looked_at: Instant,
    /// See [`SharedBroker`].
    pub(crate) leaves: bool,
    /// See [`SharedBroker`].
    pub(crate) memory: Option<i64>,
    /// See [`SharedBroker`].
    pub(crate) authentication: Arc<AuthenticationSpec>,
    /// See [`SharedBroker`].
    pub(crate) is_open: bool,
    /// See [`SharedBroker`].
    pub(crate) replicas: u32,
    /// Whether its brokers start or restart as planned.
    pub(crate) is_planned: bool,
    /// Or why none can be asked.
    pub(crate) broker: Result<BrokerApi, String>,
    /// What the broker holds.
    pub(crate) list: Arc<Mutex<Option<List>>>,
}

impl Brokers {
    /// Forgets a cluster that has changed or gone, and closes the connection to its broker.
    pub(crate) fn forget(&self, cluster: &ClusterNames) {
        self.lock().remove(cluster);
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    /// Where the look at a cluster is kept. It is held while the cluster is looked at: who comes meanwhile waits for that look.
    pub(crate) fn known(&self, cluster: &ClusterNames) -> Arc<Mutex<Option<Seen>>> {
        let now = Instant::now();
        let mut all = self.lock();
        all.retain(|_, known| now.duration_since(known.used) < UNUSED);
        let known = all.entry(cluster.clone()).or_insert_with(|| Known {
            used: now,
            seen: Arc::default(),
        });
        known.used = now;
        known.seen.clone()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<ClusterNames, Known>> {
        // Entries come and go whole: a panic elsewhere cannot have left half of one.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Seen {
    /// `resync` is how often the user wants everything to be looked at again.
    pub(crate) fn is_fresh(&self, look: Look, resync: Duration) -> bool {
        let age = if self.broker.is_ok() {
            BROKER_AGE
        } else {
            NO_BROKER_AGE
        };
        let recent = self.looked_at.elapsed() < age.min(resync);
        match look {
            Look::Shared => recent,
            Look::After(time) => self.looked_at >= time || (self.broker.is_err() && recent),
        }
    }

    /// What it has found.
    pub(crate) fn broker(&self, resync: Duration) -> Broker {
        match self.broker.clone() {
            Err(why) => Broker::NotYet(why),
            Ok(api) => Broker::At(Box::new(SharedBroker {
                api,
                looked_at: self.looked_at,
                leaves: self.leaves,
                memory: self.memory,
                replicas: self.replicas,
                authentication: self.authentication.clone(),
                is_open: self.is_open,
                list: self.list.clone(),
                list_age: LIST_AGE.min(resync),
            })),
        }
    }
}

impl SharedBroker {
    /// A stream as it was listed a short while ago. `None`: it was not there, or could not be listed; only asking for it
    /// tells.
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
                    tracing::debug!(%error, "the streams were not listed; each is asked for by name");
                    BTreeMap::new()
                }
            };
            *list = Some(List { listed_at, streams });
        }
        list.as_ref()?.streams.get(name).cloned()
    }
}
