//! The list of clients that the admin API shows: who they are, what they use, how far behind they are, and what they have lost.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashSet},
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use felix_admin::{ClientInfo, ClientList};
use felix_catalogue::ReaderCost;
use felix_wire::{MemberId, Offset, StreamName, SubscriptionName};

use super::{
    losses::{self, Identified, Members},
    policy::Action,
};
use crate::{
    auth::sessions::Sessions,
    cluster::Cluster,
    shards::shard::{Attached, ShardHandle},
};

const MAX_CLIENTS: usize = 100;
/// Maximum number of entries in each of a client's lists.
const MAX_STREAMS: usize = 16;

/// What the list shows of a publisher or subscription, beside its stream.
pub enum Detail {
    /// A subscription, with its position.
    Subscription(Arc<Progress>),
    /// It is a member of this group, with this id.
    Member(SubscriptionName, MemberId),
    /// A publisher whose records are requests.
    Requester,
}

/// The offset up to which a subscription has been sent its shard, from which its lag is computed.
pub struct Progress {
    shard: Weak<ShardHandle>,
    /// Dangling in a stream with a log.
    pub(super) attached: Weak<Attached>,
    next: AtomicU64,
    pub(crate) cost: ReaderCost,
}

impl Progress {
    pub(crate) fn new(
        shard: &Arc<ShardHandle>,
        attached: Weak<Attached>,
        from: Offset,
        cost: ReaderCost,
    ) -> Arc<Self> {
        Arc::new(Self {
            shard: Arc::downgrade(shard),
            attached,
            next: AtomicU64::new(from.0),
            cost,
        })
    }

    pub(crate) fn advance(&self, next: Offset) {
        self.next.store(next.0, Relaxed);
    }

    fn lag(&self) -> u64 {
        let next = Offset(self.next.load(Relaxed));
        let Some(shard) = self.shard.upgrade() else {
            return 0;
        };
        shard
            .tail()
            .map_or(0, |tail| shard.jumps().records_in(next..tail))
    }
}

/// Counts all clients, and lists first those that would be refused and then the slowest.
pub(crate) async fn list_clients(sessions: &Sessions, cluster: Option<&Cluster>) -> ClientList {
    let mut all = ClientList::default();
    let mut connected = HashSet::new();
    let mut members = Members::new();
    for session in sessions.all() {
        session.collect_losses(&mut members);
        let mut client = session.report();
        let ip = client.address.map(|address| address.ip());
        connected.insert((client.pod.clone(), client.who.clone(), ip, client.agent.clone()));
        client.broker = cluster.map(|cluster| cluster.contact.name.clone());
        all.total += 1;
        all.would_be_refused += usize::from(client.would_be_refused.is_some());
        insert(&mut all, client);
        tokio::task::consume_budget().await;
    }
    losses::collect_of_groups(sessions, &members);
    let groups: HashSet<_> = members
        .keys()
        .map(|(stream, group)| (stream.as_str(), group.as_str()))
        .collect();
    let mut losses = sessions.losses.lock().list(Instant::now());
    for loss in &mut losses {
        let ip = loss.address.map(|address| address.ip());
        loss.connected = match &loss.group {
            Some(group) if ip.is_none() => groups.contains(&(loss.stream.as_str(), group.as_str())),
            Some(_) | None => {
                connected.contains(&(loss.pod.clone(), loss.who.clone(), ip, loss.agent.clone()))
            }
        };
    }
    all.losses = Some(losses);
    all
}

/// Combines the lists of those brokers that have responded, out of this number of `brokers`.
pub(crate) fn merge(lists: Vec<ClientList>, brokers: usize) -> ClientList {
    let mut all = ClientList::default();
    let mut losses = Vec::new();
    for list in lists {
        all.total += list.total;
        all.would_be_refused += list.would_be_refused;
        list.clients
            .into_iter()
            .for_each(|client| insert(&mut all, client));
        losses.extend(list.losses);
    }
    all.missing_brokers = brokers.checked_sub(losses.len()).filter(|missing| *missing > 0);
    all.losses = Some(losses::merge(losses.into_iter().flatten()));
    all
}

fn insert(all: &mut ClientList, client: ClientInfo) {
    let rank = |client: &ClientInfo| {
        (
            client.would_be_refused.is_none(),
            Reverse(client.lag_records),
            client.address,
        )
    };
    let index = all.clients.partition_point(|other| rank(other) <= rank(&client));
    all.clients.insert(index, client);
    all.clients.truncate(MAX_CLIENTS);
}

/// The entry of a client, without its publishers and subscriptions.
pub(super) fn describe(client: Identified, connected: Duration) -> ClientInfo {
    ClientInfo {
        who: client.who,
        pod: client.pod,
        address: Some(client.address),
        agent: client.agent,
        connected_seconds: connected.as_secs(),
        ..ClientInfo::default()
    }
}

/// Adds a publisher or a subscription to the entry of its client.
pub(super) fn add_stream(
    client: &mut ClientInfo,
    stream: &StreamName,
    action: Action,
    detail: Option<&Detail>,
) {
    let streams = match action {
        Action::Publish => &mut client.publishes,
        Action::Read | Action::Subscribe => &mut client.subscribes,
        Action::Metadata | Action::Manage => return,
    };
    insert_bounded(streams, stream.to_string());
    match detail {
        Some(Detail::Subscription(progress)) => client.lag_records += progress.lag(),
        Some(Detail::Member(group, _)) => insert_bounded(&mut client.groups, format!("{stream}/{group}")),
        Some(Detail::Requester) => insert_bounded(&mut client.requests, stream.to_string()),
        None => {}
    }
}

fn insert_bounded(list: &mut BTreeSet<String>, entry: String) {
    list.insert(entry);
    if list.len() > MAX_STREAMS {
        list.pop_last();
    }
}
