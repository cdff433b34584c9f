//! What brokers say to each other about quorum shards: the messages of their copies, pulses, and claims to lead.
//!
//! A link has two streams for this, and the urgent one overtakes the one for data. Messages are dropped while there is no
//! link or no room, and copies repeat what matters. No method blocks or calls the listener, so they may be used under a lock.

pub(crate) mod frames;
mod outbox;
mod receiving;
mod sending;

use std::{
    collections::BTreeMap,
    sync::{Arc, MutexGuard, OnceLock, RwLock, RwLockReadGuard, Weak},
    time::Duration,
};

use bytes::Bytes;
use felix_log::ShardKey;
use felix_wire::Term;
use serde::{Deserialize, Serialize};
use tokio::time;

use super::{leaders::Leaders, links::Peers};
use crate::{base::fatal, peers::liveness::Liveness};
use frames::Frame;
pub(crate) use receiving::Inlet;
use sending::Outlet;

/// The time between two pulses.
pub(crate) const TICK: Duration = Duration::from_millis(100);
/// After so many ticks the leaders of shards that are gone are forgotten.
const TIDY_TICKS: u64 = 100;

/// Which of the two streams.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Urgent,
    Data,
}

/// The copies of this broker. They are called on the thread that sends the pulses, so they must never wait for a disk.
pub(crate) trait Listener: Send + Sync {
    /// Takes the messages that have come together. An error closes the link.
    fn receive(&self, from: u64, messages: &mut dyn Iterator<Item = Bytes>) -> anyhow::Result<()>;
    /// A [`TICK`] or more has passed.
    fn tick(&self);
}

pub(crate) struct ReplicationTransport {
    pub(crate) leaders: Leaders,
    key: u64,
    peers: Arc<Peers>,
    /// The bytes of data that may wait for all peers together. Each has an equal part, so a slow one takes nothing from the others.
    memory: usize,
    outlets: RwLock<BTreeMap<u64, Arc<Outlet>>>,
    listener: OnceLock<Weak<dyn Listener>>,
}

impl ReplicationTransport {
    pub(crate) fn new(key: u64, peers: Arc<Peers>, memory: usize) -> Self {
        Self {
            leaders: Leaders::new(key, peers.liveness.clone()),
            key,
            peers,
            memory,
            outlets: RwLock::default(),
            listener: OnceLock::new(),
        }
    }

    /// Sets the listener. Only the first call counts.
    pub(crate) fn listen(&self, listener: Weak<dyn Listener>) {
        self.listener.set(listener).ok();
    }

    /// Sends the message that `encode` appends, ahead of all data.
    pub(crate) fn send_urgent(&self, to: u64, encode: impl FnOnce(&mut Vec<u8>)) {
        if let Some(outlet) = self.outlets().get(&to) {
            outlet.add_urgent(|outbox| {
                outbox.push_message(|out| {
                    encode(out);
                    None
                });
            });
        }
    }

    /// Sends the head that `encode` appends, with the batches that it returns.
    pub(crate) fn send_data<B: IntoIterator<Item = Bytes>>(
        &self,
        to: u64,
        encode: impl FnOnce(&mut Vec<u8>) -> B,
    ) {
        let outlets = self.outlets();
        if let Some(outlet) = outlets.get(&to) {
            outlet.data.add(self.data_limit(outlets.len()), |outbox| {
                outbox.push_message(encode)
            });
        }
    }

    /// Whether the link to any of these brokers keeps up with its data. Most of an outbox is left for batches that are being read.
    pub(crate) fn any_keeps_up(&self, brokers: impl IntoIterator<Item = u64>) -> bool {
        let outlets = self.outlets();
        let mut links = brokers.into_iter().filter_map(|broker| outlets.get(&broker));
        links.any(|outlet| outlet.data.outbox().bytes() < self.data_limit(outlets.len()) / 4)
    }

    /// The bytes that wait in all outboxes.
    pub(crate) fn waiting_bytes(&self) -> usize {
        let queues = self.outlets();
        queues
            .values()
            .flat_map(|outlet| [&outlet.urgent, &outlet.data])
            .map(|queue| queue.outbox().bytes())
            .sum()
    }

    /// Tells all brokers that this one leads a shard.
    pub(crate) fn claim(&self, shard: ShardKey, term: Term) {
        self.set_claim(shard, Some(term));
    }

    /// Takes a claim back.
    pub(crate) fn release(&self, shard: ShardKey) {
        self.set_claim(shard, None);
    }

    fn set_claim(&self, shard: ShardKey, term: Option<Term>) {
        // The lock makes sure that a new link gets the claim either in its first list or behind it.
        let outlets = self.outlets();
        if self.leaders.set(self.key, shard, term) {
            for outlet in outlets.values() {
                outlet.add_urgent(|outbox| outbox.push(&Frame::Claim(shard, term)));
            }
        }
    }

    pub(crate) fn is_alive(&self, broker: u64) -> bool {
        broker == self.key || self.alive_boot_id(broker).is_some()
    }

    /// Ends when a peer is not alive.
    pub(crate) async fn until_lost(&self, peer: u64) {
        let mut changes = self.leaders.changes();
        while self.is_alive(peer) && changes.changed().await.is_ok() {}
    }

    /// The run of a peer that is alive. It changes when the peer restarts.
    pub(crate) fn alive_boot_id(&self, peer: u64) -> Option<u64> {
        self.liveness().alive_boot_id(peer)
    }

    /// Sends the pulses and counts the silence of others.
    pub(crate) async fn keep_time(self: Arc<Self>) {
        let mut ticks = time::interval(TICK);
        ticks.set_missed_tick_behavior(time::MissedTickBehavior::Delay);
        for count in 1_u64.. {
            ticks.tick().await;
            self.outlets().values().for_each(|outlet| outlet.urgent.wake());
            for peer in self.peers.count_tick() {
                self.leaders.liveness_changed(peer);
            }
            self.tell(|listener| listener.tick());
            if count.is_multiple_of(TIDY_TICKS) {
                self.leaders.prune();
            }
        }
    }

    fn tell<T>(&self, call: impl FnOnce(&dyn Listener) -> T) -> Option<T> {
        Some(call(&*self.listener.get()?.upgrade()?))
    }

    fn data_limit(&self, links: usize) -> usize {
        self.memory / links.max(2)
    }

    fn outlets(&self) -> RwLockReadGuard<'_, BTreeMap<u64, Arc<Outlet>>> {
        self.outlets.read().unwrap_or_else(fatal::poisoned)
    }

    fn liveness(&self) -> MutexGuard<'_, Liveness> {
        self.peers.liveness.lock()
    }
}
