//! The transport for quorum shards between brokers: the Raft messages of their replicas, heartbeats, and claims to lead.
//!
//! A link has two QUIC streams for this, and the urgent one overtakes the one for data. Where they can, data and the responses to it go
//! [`over_tcp`] instead. Messages are dropped while there is no link or the outbox is full, and replicas retransmit what matters. No method
//! for sending blocks or calls the listener, so they may be used under a lock.

pub(crate) mod frames;
mod lease;
mod outbox;
mod over_tcp;
mod queue;
mod receiving;
mod sending;
mod stall;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, RwLock, RwLockReadGuard, Weak,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use felix_log::ShardKey;
use felix_replication::Placement;
use felix_wire::Term;
use prometheus_client::metrics::counter::Counter;
use serde::{Deserialize, Serialize};
use tokio::time;

use super::{leaders::Leaders, links::Peers, port::tcp::TcpPort};
use crate::{base::fatal, peers::liveness::Liveness};
use frames::Frame;
use lease::Lease;
pub(crate) use receiving::LinkReader;
use sending::LinkSender;

/// The interval between two heartbeats.
pub(crate) const TICK: Duration = Duration::from_millis(100);
/// The interval in ticks at which the table of leaders is pruned.
const PRUNE_TICKS: u64 = 100;

/// Which of a link's two QUIC streams for replication.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Urgent,
    Data,
}

/// Which transport carries the records to a peer.
#[derive(Debug)]
pub(crate) struct PeerTransport {
    pub(crate) name: String,
    pub(crate) is_tcp: bool,
}

/// The replicas of this broker. They are called on several threads. One sends the heartbeats, so they must never wait for a disk.
pub(crate) trait Listener: Send + Sync {
    /// Handles the messages of one read. An error closes the link.
    fn receive(&self, from: u64, messages: &mut dyn Iterator<Item = Bytes>) -> anyhow::Result<()>;
    /// A [`TICK`] or more has passed.
    fn tick(&self);
}

pub(crate) struct ReplicationTransport {
    pub(crate) leaders: Leaders,
    node_id: u64,
    peers: Arc<Peers>,
    tcp: Arc<TcpPort>,
    tcp_fallbacks: Counter,
    flows: AtomicUsize,
    /// The bytes of data that may wait for all peers together. Each has an equal part, so a slow one takes nothing from the others.
    memory: usize,
    senders: RwLock<BTreeMap<u64, Arc<LinkSender>>>,
    listener: OnceLock<Weak<dyn Listener>>,
    /// No other lock is taken while this one is held.
    lease: Mutex<Lease>,
}

impl ReplicationTransport {
    pub(crate) fn new(
        node_id: u64,
        peers: Arc<Peers>,
        tcp: Arc<TcpPort>,
        memory: usize,
        tcp_fallbacks: Counter,
    ) -> Self {
        Self {
            leaders: Leaders::new(node_id, peers.liveness.clone()),
            node_id,
            peers,
            tcp,
            tcp_fallbacks,
            flows: AtomicUsize::new(0),
            memory,
            senders: RwLock::default(),
            listener: OnceLock::new(),
            lease: Mutex::default(),
        }
    }

    /// Sets the listener. Only the first call counts.
    pub(crate) fn listen(&self, listener: Weak<dyn Listener>) {
        self.listener.set(listener).ok();
    }

    /// Sends the message that `encode` appends, ahead of all data.
    pub(crate) fn send_urgent(&self, to: u64, encode: impl FnOnce(&mut Vec<u8>)) {
        if let Some(sender) = self.senders().get(&to) {
            sender.add_urgent(|outbox| outbox.push_head(encode));
        }
    }

    /// Sends the response to data that `encode` appends. It takes TCP, which costs less, unless it would wait behind data there. So
    /// responses may overtake each other.
    pub(crate) fn send_response(&self, to: u64, encode: impl FnOnce(&mut Vec<u8>)) {
        if let Some(sender) = self.senders().get(&to) {
            sender.add_response(|outbox| outbox.push_head(encode));
        }
    }

    /// The number for a new flow: the data of one shard, which keeps its order. Flows get the TCP connections of a link in turn.
    pub(crate) fn next_flow(&self) -> usize {
        self.flows.fetch_add(1, Relaxed)
    }

    /// Sends the head that `encode` appends, with the batches that it returns.
    pub(crate) fn send_data<B: IntoIterator<Item = Bytes>>(
        &self,
        to: u64,
        flow: usize,
        encode: impl FnOnce(&mut Vec<u8>) -> B,
    ) {
        let senders = self.senders();
        if let Some(sender) = senders.get(&to) {
            sender.add_data(flow, self.data_limit(senders.len()), |outbox| {
                outbox.push_message(encode)
            });
        }
    }

    /// Whether the link to any of these brokers keeps up with its data. Three quarters of an outbox are kept free for batches that are
    /// being read from the log.
    pub(crate) fn any_keeps_up(&self, brokers: impl IntoIterator<Item = u64>) -> bool {
        let senders = self.senders();
        let mut links = brokers.into_iter().filter_map(|broker| senders.get(&broker));
        links.any(|sender| sender.data_bytes() < self.data_limit(senders.len()) / 4)
    }

    /// Sets the shortages of memory that the next heartbeats announce.
    pub(crate) fn set_shortages(&self, shortages: u8) {
        self.peers.own_shortages.store(shortages, Relaxed);
    }

    /// The peers that are alive and have announced shortages of memory, with those.
    pub(crate) fn short_peers(&self) -> BTreeMap<u64, u8> {
        self.liveness().short_peers()
    }

    /// The bytes that wait in all outboxes.
    pub(crate) fn waiting_bytes(&self) -> usize {
        let waiting = |sender: &Arc<LinkSender>| sender.urgent.bytes() + sender.data_bytes();
        self.senders().values().map(waiting).sum()
    }

    /// Whether TCP carries the records to this peer now.
    pub(crate) fn is_over_tcp(&self, peer: u64) -> bool {
        self.senders()
            .get(&peer)
            .is_some_and(|sender| sender.is_over_tcp())
    }

    /// The transport of each link at this moment.
    pub(crate) fn transports(&self) -> Vec<PeerTransport> {
        let transport = |sender: &Arc<LinkSender>| PeerTransport {
            name: sender.peer_name.clone(),
            is_tcp: sender.is_over_tcp(),
        };
        self.senders().values().map(transport).collect()
    }

    /// The sorted names of the peers that have no TCP, or to which it has failed.
    pub(crate) fn peers_over_udp(&self) -> Vec<String> {
        let senders = self.senders();
        let over_udp = senders.values().filter(|sender| sender.lacks_tcp.load(Relaxed));
        let mut names: Vec<_> = over_udp.map(|sender| sender.peer_name.clone()).collect();
        names.sort();
        names
    }

    /// Announces to all brokers that this one leads a shard.
    pub(crate) fn claim(&self, shard: ShardKey, term: Term) {
        self.set_claim(shard, Some(term));
    }

    /// Withdraws a claim.
    pub(crate) fn release(&self, shard: ShardKey) {
        self.set_claim(shard, None);
    }

    fn set_claim(&self, shard: ShardKey, term: Option<Term>) {
        // The lock makes sure that a new link gets the claim either in its first list or after it.
        let senders = self.senders();
        if self.leaders.set(self.node_id, shard, term) {
            for sender in senders.values() {
                sender.add_urgent(|outbox| outbox.push(&Frame::Claim(shard, term)));
            }
        }
    }

    pub(crate) fn is_alive(&self, broker: u64) -> bool {
        broker == self.node_id || self.alive_boot_id(broker).is_some()
    }

    /// Waits until a peer is not alive.
    pub(crate) async fn until_lost(&self, peer: u64) {
        let mut changes = self.leaders.changes();
        while self.is_alive(peer) && changes.changed().await.is_ok() {}
    }

    /// The boot id of a peer that is alive. It changes when the peer restarts.
    pub(crate) fn alive_boot_id(&self, peer: u64) -> Option<u64> {
        self.liveness().alive_boot_id(peer)
    }

    /// See [`Lease::holds`]. The leader of a shard without followers always has it.
    pub(crate) fn has_lease(&self, placement: &Placement) -> bool {
        let brokers = placement.brokers.values().copied();
        let mut followers = brokers.filter(|broker| *broker != self.node_id).peekable();
        followers.peek().is_none() || self.lease().holds(followers, Instant::now())
    }

    /// Sends the heartbeats, counts the silence of peers, and ticks the replicas.
    pub(crate) async fn run_heartbeats(self: Arc<Self>) {
        let mut ticks = time::interval(TICK);
        ticks.set_missed_tick_behavior(time::MissedTickBehavior::Delay);
        for count in 1_u64.. {
            ticks.tick().await;
            self.lease().tick(Instant::now());
            self.senders().values().for_each(|sender| sender.tick());
            for peer in self.peers.count_tick() {
                self.leaders.liveness_changed(peer);
            }
            self.with_listener(|listener| listener.tick());
            if count.is_multiple_of(PRUNE_TICKS) {
                self.leaders.prune();
            }
        }
    }

    fn with_listener<T>(&self, call: impl FnOnce(&dyn Listener) -> T) -> Option<T> {
        Some(call(&*self.listener.get()?.upgrade()?))
    }

    fn data_limit(&self, links: usize) -> usize {
        self.memory / links.max(2)
    }

    fn senders(&self) -> RwLockReadGuard<'_, BTreeMap<u64, Arc<LinkSender>>> {
        self.senders.read().unwrap_or_else(fatal::poisoned)
    }

    fn lease(&self) -> MutexGuard<'_, Lease> {
        self.lease.lock().unwrap_or_else(fatal::poisoned)
    }

    fn liveness(&self) -> MutexGuard<'_, Liveness> {
        self.peers.liveness.lock()
    }
}
