//! [`ClientState`]: what a client tells its program about its connections and shards.
//!
//! The state is computed when the program asks for it, so nothing is counted or announced on the path of a record.

mod observer;
mod shards;
mod waits;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use crate::link::Links;
use crate::lock::lock;
use crate::transport::SlowTcp;
pub(crate) use observer::Observer;
pub(crate) use shards::{Reopening, TrackedShard, TrackedShards};
pub use waits::{TransactionWaits, WaitLog};

/// How often [`StateChanges::next`] computes the state while it waits.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);

/// The state of a client at one moment; see [`Client::state`](crate::Client::state).
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct ClientState {
    /// Whether the client is connected to at least one broker.
    pub is_connected: bool,
    /// For each stream, the shards that a publisher, subscription, table, member or requester of this client cannot reach, in
    /// ascending order. Streams without such shards are left out.
    pub unreachable_shards: BTreeMap<String, Vec<u32>>,
    /// The smoothed round-trip time to a broker; `None` without a connection.
    pub round_trip: Option<Duration>,
    /// See [`Client::reconnects`](crate::Client::reconnects).
    pub reconnects: u64,
    /// The bytes that all publishers hold until they are acknowledged, before compression and with the headers of their batches.
    pub unacknowledged_bytes: u64,
    /// For each stream, the shards in which a subscription, table or member of this client waits for an open transaction, in ascending
    /// order. The client is healthy all the same.
    pub waiting_for_transactions: BTreeMap<String, Vec<u32>>,
    /// For each stream that has grown, the added shards that a subscription, table or ordered member of this client does not read yet.
    /// Each maps to the shard whose earlier records have to be finished first. The client is healthy all the same.
    pub waiting_for_parents: BTreeMap<String, BTreeMap<u32, u32>>,
    /// The addresses of the brokers to which the transport `auto` avoids TCP for now, because it was slower than UDP.
    pub slow_tcp: BTreeMap<String, SlowTcp>,
    /// The records that are certainly not stored, and whose failure no [`Ack`](crate::Ack) has reported: it was dropped, or the publisher is
    /// [`FireAndForget`](crate::FireAndForget). The client is healthy all the same.
    pub dropped_records: u64,
    /// The same for the records that were sent and not acknowledged. They may be stored.
    pub unknown_records: u64,
}

impl ClientState {
    pub(crate) fn of(links: &Arc<Links>) -> Self {
        Observer::start(links);
        let link = links.established();
        let mut unreachable_shards = BTreeMap::<_, Vec<_>>::new();
        for tracked in unreachable(links, link.is_some(), links.shards().all()) {
            let shards = unreachable_shards.entry(tracked.stream.to_string());
            shards.or_default().push(tracked.shard.0);
        }
        let mut waiting_for_transactions = BTreeMap::<_, Vec<_>>::new();
        for wait in TransactionWaits::new(links).all() {
            waiting_for_transactions
                .entry(wait.stream)
                .or_default()
                .push(wait.shard);
        }
        for shards in unreachable_shards
            .values_mut()
            .chain(waiting_for_transactions.values_mut())
        {
            shards.sort_unstable();
            shards.dedup();
        }
        let undelivered = links.undelivered().total();
        Self {
            dropped_records: undelivered.dropped,
            unknown_records: undelivered.unknown,
            is_connected: link.is_some(),
            unreachable_shards,
            round_trip: link.map(|link| link.connection.stats().path.rtt),
            slow_tcp: links.slow_tcp(),
            reconnects: links.reconnects(),
            unacknowledged_bytes: links.waiting().unacknowledged_bytes(),
            waiting_for_transactions,
            waiting_for_parents: waiting_for_parents(links),
        }
    }

    /// Whether the client is connected, and reaches all shards that it uses.
    pub fn is_healthy(&self) -> bool {
        self.is_connected && self.unreachable_shards.is_empty()
    }

    /// The other fields change all the time.
    fn is_change_from(&self, former: &Self) -> bool {
        self.is_connected != former.is_connected
            || self.reconnects != former.reconnects
            || self.slow_tcp != former.slow_tcp
            || self.unreachable_shards != former.unreachable_shards
            || self.waiting_for_transactions != former.waiting_for_transactions
            || self.waiting_for_parents != former.waiting_for_parents
    }
}

fn waiting_for_parents(links: &Links) -> BTreeMap<String, BTreeMap<u32, u32>> {
    let mut waiting = BTreeMap::<_, BTreeMap<_, _>>::new();
    for tracked in links.shards().all() {
        if let Some(parent) = tracked.awaited_parent().filter(|_| !links.is_closed()) {
            let shards = waiting.entry(tracked.stream.to_string()).or_default();
            shards.insert(tracked.shard.0, parent.0);
        }
    }
    waiting
}

/// Keeps the shards that are unreachable. A closed client uses no shards.
fn unreachable(
    links: &Links,
    is_connected: bool,
    mut shards: Vec<Arc<TrackedShard>>,
) -> Vec<Arc<TrackedShard>> {
    if links.is_closed() {
        return Vec::new();
    }
    let now = Instant::now();
    shards.retain(|shard| shard.is_unreachable(is_connected, now));
    shards
}

/// Yields the state of a client each time that it changes. It does not keep the client open.
#[derive(Debug)]
pub struct StateChanges {
    links: Weak<Links>,
    reported: Option<ClientState>,
}

impl StateChanges {
    pub(crate) fn new(links: &Arc<Links>) -> Self {
        Observer::start(links);
        Self {
            links: Arc::downgrade(links),
            reported: None,
        }
    }

    /// The first call returns the present state. Each later one waits until `is_connected`, `slow_tcp`, `unreachable_shards`, `reconnects` or
    /// what readers wait for differs from the last result. Returns `None` once the client is closed. Dropping the future loses nothing.
    ///
    /// States are not queued, so a slow caller gets the newest one. A very short outage may show only in `reconnects`.
    pub async fn next(&mut self) -> Option<ClientState> {
        loop {
            let state = self.sample()?;
            if self
                .reported
                .as_ref()
                .is_none_or(|former| state.is_change_from(former))
            {
                self.reported = Some(state.clone());
                return Some(state);
            }
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    }

    fn sample(&self) -> Option<ClientState> {
        let links = self.links.upgrade()?;
        let state = ClientState::of(&links);
        (!links.is_closed()).then_some(state)
    }
}

/// The shards of one publisher or subscription. The Python binding checks them while a commit has borrowed the subscription.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Reachability {
    links: Weak<Links>,
    shards: Arc<Mutex<Vec<Weak<TrackedShard>>>>,
}

impl Reachability {
    pub(crate) fn new<'a>(links: &Arc<Links>, shards: impl Iterator<Item = &'a Arc<TrackedShard>>) -> Self {
        Self {
            links: Arc::downgrade(links),
            shards: Arc::new(Mutex::new(shards.map(Arc::downgrade).collect())),
        }
    }

    /// Adds a shard, also to the clones.
    pub(crate) fn add(&self, shard: &Arc<TrackedShard>) {
        lock(&self.shards).push(Arc::downgrade(shard));
    }

    /// Those of the shards that are unreachable now, in ascending order.
    pub fn unreachable_shards(&self) -> Vec<u32> {
        let Some(links) = self.links.upgrade() else {
            return Vec::new();
        };
        Observer::start(&links);
        let shards = lock(&self.shards).iter().filter_map(Weak::upgrade).collect();
        let shards = unreachable(&links, links.established().is_some(), shards);
        let numbers: BTreeSet<_> = shards.iter().map(|tracked| tracked.shard.0).collect();
        numbers.into_iter().collect()
    }
}
