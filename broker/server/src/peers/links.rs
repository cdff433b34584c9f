//! What this broker knows of other brokers at first hand: its links to them, their marks, and when they were last heard.

use std::{
    collections::{BTreeSet, HashMap},
    sync::{
        Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use felix_catalogue::Catalogue;
use felix_catalogue_raft::{RollbackDetector, SyncCounter};
use felix_quic::{Connection, VarInt};
use futures::future::join_all;
use serde::de::DeserializeOwned;
use tokio::{
    sync::{Notify, mpsc},
    time,
};

use super::{
    liveness::SharedLiveness,
    protocol::{self, Answer, MAX_FRAME_BYTES, PeerHello, REQUEST_TIMEOUT, Request, node_id_of},
    rejection::PeerRejection,
};
use crate::base::{fatal, request_error::RequestError};

/// A connection that this broker has dialled. It carries all that it has to say to one peer, apart from the streams of clients.
#[derive(Clone)]
pub(crate) struct Link {
    pub(crate) connection: Connection,
    pub(crate) boot_id: u64,
    pub(crate) level: u32,
    pub(crate) outbox: mpsc::Sender<Vec<u8>>,
}

pub(crate) struct Peers {
    state: Mutex<State>,
    pub(super) liveness: SharedLiveness,
    /// The number of the own disk, as far as it is safe there.
    own_syncs: AtomicU64,
    /// Woken when a peer has greeted or a link was made.
    pub(crate) changed: Notify,
}

#[derive(Default)]
struct State {
    witness: RollbackDetector,
    links: HashMap<u64, Link>,
    greetings: HashMap<u64, PeerHello>,
}

impl Peers {
    pub(crate) fn new(witness: RollbackDetector, own_syncs: u64) -> Self {
        Self {
            state: Mutex::new(State {
                witness,
                ..State::default()
            }),
            liveness: SharedLiveness::default(),
            own_syncs: own_syncs.into(),
            changed: Notify::new(),
        }
    }

    pub(crate) fn own_syncs(&self) -> u64 {
        self.own_syncs.load(Relaxed)
    }

    pub(crate) fn set_own_syncs(&self, syncs: u64) {
        self.own_syncs.store(syncs, Relaxed);
    }

    pub(crate) fn witness(&self) -> RollbackDetector {
        self.lock().witness.clone()
    }

    /// Decides whether a broker is listened to, and returns its key.
    pub(crate) async fn meet(
        &self,
        own: &PeerHello,
        other: &PeerHello,
        catalogue: &Catalogue,
    ) -> Result<u64, PeerRejection> {
        let key = node_id_of(&other.contact.id);
        if let Some(rebuff) = objection(own, other, catalogue.has_removed(key)) {
            return Err(rebuff);
        }
        // The link to a killed process stays open for a while, so only an answer shows that there are two.
        let former = self.link(key).filter(|link| link.boot_id != other.run);
        let living = match &former {
            Some(link) => self
                .ask_on::<()>(link, &Request::Ping, REQUEST_TIMEOUT)
                .await
                .map(|_| link.boot_id),
            None => None,
        };
        let mut state = self.lock();
        state.witness.check_handshake(
            key,
            SyncCounter {
                boot_id: other.run,
                syncs: other.syncs_at_start,
            },
            living,
        )?;
        if let Some(former) = former {
            former
                .connection
                .close(VarInt::default(), b"another process has this id now");
        }
        state.greetings.insert(key, other.clone());
        self.liveness.lock().record_message(key, other.run);
        self.changed.notify_waiters();
        Ok(key)
    }

    /// Records a message from a peer. Returns false if another process has taken over the sender's node id.
    pub(crate) fn record_message(&self, key: u64, counter: SyncCounter) -> bool {
        let is_current = self.record_syncs(key, counter);
        if is_current {
            self.liveness.lock().record_message(key, counter.boot_id);
        }
        is_current
    }

    /// Does the same for the sync counter alone, for a caller that has updated the liveness table itself.
    pub(super) fn record_syncs(&self, key: u64, counter: SyncCounter) -> bool {
        self.lock().witness.observe(key, counter)
    }

    /// Counts a tick without heartbeats, and returns the peers that were alive until now.
    pub(super) fn count_tick(&self) -> Vec<u64> {
        let state = self.lock();
        self.liveness
            .lock()
            .count_tick(|peer| Some(state.greetings.get(&peer)?.run))
    }

    /// Counts a round of silence, forgets closed links and silent non-members, and returns the members that are down.
    pub(crate) fn count_round(&self, catalogue: &Catalogue, has_leader: bool) -> BTreeSet<u64> {
        let members = catalogue
            .members()
            .iter()
            .map(|(key, member)| (*key, member.boot_id))
            .collect();
        let mut state = self.lock();
        state
            .links
            .retain(|_, link| link.connection.close_reason().is_none());
        let mut liveness = self.liveness.lock();
        let down = liveness.count_round(&members, has_leader);
        state.greetings.retain(|key, _| liveness.remembers(*key));
        state.witness.retain(|key| liveness.remembers(key));
        down
    }

    /// The addresses that brokers have named as their own, which may be newer than the catalogue's.
    pub(crate) fn addresses(&self) -> Vec<(u64, String)> {
        self.lock()
            .greetings
            .iter()
            .map(|(key, greeting)| (*key, greeting.contact.peer_address.clone()))
            .collect()
    }

    /// The level in a peer's latest greeting.
    pub(crate) fn level(&self, key: u64) -> Option<u32> {
        self.lock().greetings.get(&key).map(|greeting| greeting.level)
    }

    /// Notes that a peer has become a member since its greeting.
    pub(crate) fn note_member(&self, key: u64) {
        if let Some(greeting) = self.lock().greetings.get_mut(&key) {
            greeting.has_catalogue = true;
        }
    }

    /// The name of a peer that has a catalogue.
    pub(crate) fn holder_of_a_catalogue(&self) -> Option<String> {
        self.lock()
            .greetings
            .values()
            .find(|greeting| greeting.has_catalogue)
            .map(|greeting| greeting.contact.name.clone())
    }

    /// Takes a link into use, or returns the one that the peer has already, by another of its addresses.
    pub(crate) fn add_link(&self, key: u64, link: Link) -> Result<(), Link> {
        let mut state = self.lock();
        if let Some(first) = state.link(key) {
            return Err(first);
        }
        state.links.insert(key, link);
        self.changed.notify_waiters();
        Ok(())
    }

    pub(crate) fn link(&self, key: u64) -> Option<Link> {
        self.lock().link(key)
    }

    /// The link to a peer, if there is one or it is made within a moment.
    pub(crate) async fn wait_for_link(&self, key: u64) -> Option<Link> {
        let deadline = time::Instant::now() + protocol::SHORT_TIMEOUT;
        loop {
            let changed = self.changed.notified();
            if let Some(link) = self.link(key) {
                return Some(link);
            }
            time::timeout_at(deadline, changed).await.ok()?;
        }
    }

    /// Sends a message of the group, or drops it.
    pub(crate) fn send(&self, to: u64, message: Vec<u8>) {
        if let Some(link) = self.link(to) {
            link.outbox.try_send(message).ok();
        }
    }

    /// `None` if the peer does not answer.
    pub(crate) async fn request<T: DeserializeOwned>(
        &self,
        key: u64,
        request: &Request,
    ) -> Option<Result<T, RequestError>> {
        self.ask_on(&self.wait_for_link(key).await?, request, REQUEST_TIMEOUT)
            .await
    }

    /// Asks all peers at once, and returns the answers that come in time.
    pub(crate) async fn request_all<T: DeserializeOwned>(
        &self,
        request: &Request,
        time: Duration,
    ) -> Vec<Result<T, RequestError>> {
        let links: Vec<Link> = self.lock().links.values().cloned().collect();
        join_all(links.iter().map(|link| self.ask_on(link, request, time)))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    async fn ask_on<T: DeserializeOwned>(
        &self,
        link: &Link,
        request: &Request,
        time: Duration,
    ) -> Option<Result<T, RequestError>> {
        let exchange = async {
            let (mut send, mut recv) = link.connection.open_bi().await?;
            protocol::write(&mut send, &(self.own_syncs(), request)).await?;
            protocol::read::<Answer<T>>(&mut recv, MAX_FRAME_BYTES).await
        };
        Some(
            time::timeout(time, exchange)
                .await
                .ok()?
                .ok()?
                .map_err(protocol::refused),
        )
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(fatal::poisoned)
    }
}

impl State {
    fn link(&self, key: u64) -> Option<Link> {
        self.links
            .get(&key)
            .filter(|link| link.connection.close_reason().is_none())
            .cloned()
    }
}

/// What speaks against another broker apart from its marks.
fn objection(own: &PeerHello, other: &PeerHello, was_removed: bool) -> Option<PeerRejection> {
    if other.run == own.run {
        Some(PeerRejection::itself())
    } else if other.contact.id == own.contact.id {
        Some(PeerRejection::for_now(
            "both brokers have the same id; stop the one whose data directory is a copy",
        ))
    } else if own.founding == 0 {
        None
    } else if other.founding == 0 && other.has_catalogue {
        let reason = "the data directory has the catalogue of a broker without peers, and the cluster has its own; put the newest directory back, or move this one aside, so that the broker joins as a new one";
        Some(PeerRejection::for_good(reason))
    } else if ![0, own.founding].contains(&other.founding) {
        Some(PeerRejection::for_now(
            "the brokers belong to two clusters that were founded with the same cluster_id; correct join, or move the data directories of one of them aside",
        ))
    } else {
        was_removed.then(PeerRejection::removed)
    }
}
