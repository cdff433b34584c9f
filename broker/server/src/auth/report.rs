//! The list of clients that the admin API shows: who they are, what they use, and how far behind they are.

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    net::SocketAddr,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use felix_wire::{Offset, StreamName};
use serde::{Deserialize, Serialize};

use super::{audit::Subject, policy::Action};
use crate::{auth::sessions::Gate, cluster::Cluster, shards::shard::ShardHandle};

const MAX_CLIENTS: usize = 100;
/// Most streams in each of a client's two lists.
const MAX_STREAMS: usize = 16;

/// Up to where a subscription was sent its shard.
pub(crate) struct Progress {
    shard: Weak<ShardHandle>,
    next: AtomicU64,
}

impl Progress {
    pub(crate) fn new(shard: &Arc<ShardHandle>, from: Offset) -> Arc<Self> {
        Arc::new(Self {
            shard: Arc::downgrade(shard),
            next: AtomicU64::new(from.0),
        })
    }

    pub(crate) fn advance(&self, next: Offset) {
        self.next.store(next.0, Relaxed);
    }

    fn lag(&self) -> u64 {
        let tail = self.shard.upgrade().map_or(0, |shard| shard.tail().0);
        tail.saturating_sub(self.next.load(Relaxed))
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ClientsReport {
    total: usize,
    would_be_refused: usize,
    clients: Vec<ClientReport>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ClientReport {
    #[serde(skip_serializing_if = "Option::is_none")]
    broker: Option<String>,
    who: Option<String>,
    address: SocketAddr,
    agent: String,
    connected_seconds: u64,
    publishes: BTreeSet<String>,
    subscribes: BTreeSet<String>,
    lag_records: u64,
    pub(super) would_be_refused: Option<String>,
}

impl ClientsReport {
    /// Counts all clients, and lists first those that would be refused and then the slowest.
    pub(crate) async fn of(gate: &Gate, cluster: Option<&Cluster>) -> Self {
        let mut all = Self::default();
        for session in gate.sessions() {
            let mut client = session.report();
            client.broker = cluster.map(|cluster| cluster.contact.name.clone());
            all.total += 1;
            all.would_be_refused += usize::from(client.would_be_refused.is_some());
            all.insert(client);
            tokio::task::consume_budget().await;
        }
        all
    }

    /// Adds the clients of another broker.
    pub(crate) fn merge(mut self, other: Self) -> Self {
        self.total += other.total;
        self.would_be_refused += other.would_be_refused;
        other.clients.into_iter().for_each(|client| self.insert(client));
        self
    }

    fn insert(&mut self, client: ClientReport) {
        let rank = |client: &ClientReport| {
            (
                client.would_be_refused.is_none(),
                Reverse(client.lag_records),
                client.address,
            )
        };
        let index = self.clients.partition_point(|other| rank(other) <= rank(&client));
        self.clients.insert(index, client);
        self.clients.truncate(MAX_CLIENTS);
    }
}

impl ClientReport {
    pub(super) fn new(subject: Subject<'_>, connected: Duration) -> Self {
        Self {
            broker: None,
            who: subject.who,
            address: subject.address,
            agent: subject.agent.to_owned(),
            connected_seconds: connected.as_secs(),
            publishes: BTreeSet::new(),
            subscribes: BTreeSet::new(),
            lag_records: 0,
            would_be_refused: None,
        }
    }

    /// Adds a publisher or a subscription.
    pub(super) fn add(&mut self, stream: &StreamName, action: Action, progress: Option<&Progress>) {
        let streams = match action {
            Action::Publish => &mut self.publishes,
            Action::Subscribe => &mut self.subscribes,
            Action::Metadata => return,
        };
        streams.insert(stream.to_string());
        if streams.len() > MAX_STREAMS {
            streams.pop_last();
        }
        self.lag_records += progress.map_or(0, Progress::lag);
    }
}
