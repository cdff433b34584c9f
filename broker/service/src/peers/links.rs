//! The links to other brokers, their hellos and sync counters, and the sending of requests to them.

use std::{
    collections::{BTreeSet, HashMap},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU8, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use felix_catalogue::{Catalogue, Release};
use felix_catalogue_raft::{RollbackDetector, SyncCounter};
use felix_quic::{Connection, VarInt};
use futures::future::join_all;
use tokio::{
    sync::{Notify, Semaphore, mpsc},
    time,
};

use super::{
    liveness::SharedLiveness,
    protocol::{self, KafkaExternal, MAX_FRAME_BYTES, PeerHello, REQUEST_TIMEOUT, Response, node_id_of},
    rejection::PeerRejection,
    requests::{PeerRequest, Ping},
};
use crate::base::{fatal, request_error::RequestError};

/// Maximum number of connections for forwarded clients that are being made to one peer at once. Their handshakes run on the threads
/// that send both brokers' heartbeats, so those of a crowd would cause elections. Eight peers together stay below a port's limit of
/// handshakes, which leaves room for links.
pub(crate) const MAX_RELAY_HANDSHAKES: usize = 3;
/// A member that was rejected as too old counts as running for this long. Both sides dial again well within this time.
const OLDER_MEMBER_LIFETIME: Duration = Duration::from_secs(10);

/// A connection that this broker has dialled. It carries everything that this broker sends to one peer, apart from forwarded clients,
/// bulk transfers and the records that take TCP.
#[derive(Clone)]
pub struct Link {
    pub(crate) connection: Connection,
    /// Identifies the peer's process.
    pub boot_id: u64,
    pub(crate) level: u32,
    pub(crate) outbox: mpsc::Sender<Vec<u8>>,
    /// Has [`MAX_RELAY_HANDSHAKES`] permits.
    pub relay_handshakes: Arc<Semaphore>,
}

pub(crate) struct Peers {
    state: Mutex<State>,
    pub(super) liveness: SharedLiveness,
    /// The sync counter of this broker's disk, as far as it is durable.
    own_syncs: AtomicU64,
    /// The shortages of memory that this broker's heartbeats announce.
    pub(super) own_shortages: AtomicU8,
    /// Notified when a peer's hello is accepted or a link is made.
    pub(crate) changed: Notify,
}

#[derive(Default)]
struct State {
    detector: RollbackDetector,
    links: HashMap<u64, Link>,
    hellos: HashMap<u64, PeerHello>,
    /// When each member was last rejected as too old.
    older_members: HashMap<u64, time::Instant>,
}

impl Peers {
    pub(crate) fn new(detector: RollbackDetector, own_syncs: u64) -> Self {
        Self {
            state: Mutex::new(State {
                detector,
                ..State::default()
            }),
            liveness: SharedLiveness::default(),
            own_syncs: own_syncs.into(),
            own_shortages: AtomicU8::new(0),
            changed: Notify::new(),
        }
    }

    pub(crate) fn own_syncs(&self) -> u64 {
        self.own_syncs.load(Relaxed)
    }

    pub(crate) fn set_own_syncs(&self, syncs: u64) {
        self.own_syncs.store(syncs, Relaxed);
    }

    pub(crate) fn detector(&self) -> RollbackDetector {
        self.lock().detector.clone()
    }

    /// Accepts or rejects the hello of another broker, and returns its node id.
    pub(crate) async fn accept_hello(
        &self,
        own: &PeerHello,
        other: &PeerHello,
        catalogue: &Catalogue,
    ) -> Result<u64, PeerRejection> {
        let node_id = node_id_of(&other.contact.id);
        if let Some(rejection) = check_hello(own, other, catalogue.has_removed(node_id)) {
            return Err(rejection);
        }
        if other.level < Release::PREVIOUS.level() {
            if catalogue.members().contains_key(&node_id) {
                self.lock().older_members.insert(node_id, time::Instant::now());
            }
            return Err(PeerRejection::too_old(&other.contact.name));
        }
        // The link to a killed process stays open for a while, so only a response proves that two processes have the same id.
        let former = self.link(node_id).filter(|link| link.boot_id != other.boot_id);
        let living = match &former {
            Some(link) => self
                .request_on(link, &Ping, REQUEST_TIMEOUT)
                .await
                .map(|_| link.boot_id),
            None => None,
        };
        let mut state = self.lock();
        state.detector.check_handshake(
            node_id,
            SyncCounter {
                boot_id: other.boot_id,
                syncs: other.syncs_at_start,
            },
            living,
        )?;
        if let Some(former) = former {
            former
                .connection
                .close(VarInt::default(), b"another process has this id now");
        }
        state.hellos.insert(node_id, other.clone());
        self.liveness.lock().record_message(node_id, other.boot_id);
        self.changed.notify_waiters();
        Ok(node_id)
    }

    /// Records a message from a peer. Returns false if another process has taken over the sender's node id.
    pub(crate) fn record_message(&self, node_id: u64, counter: SyncCounter) -> bool {
        let is_current = self.record_syncs(node_id, counter);
        if is_current {
            self.liveness.lock().record_message(node_id, counter.boot_id);
        }
        is_current
    }

    /// Does the same for the sync counter alone, for a caller that has updated the liveness table itself.
    pub(super) fn record_syncs(&self, node_id: u64, counter: SyncCounter) -> bool {
        self.lock().detector.observe(node_id, counter)
    }

    /// Counts a tick without heartbeats, and returns the peers that were alive until now.
    pub(super) fn count_tick(&self) -> Vec<u64> {
        let state = self.lock();
        self.liveness
            .lock()
            .count_tick(|peer| Some(state.hellos.get(&peer)?.boot_id))
    }

    /// Counts a round of silence, forgets closed links and silent non-members, and returns the members that are down.
    pub(crate) fn count_round(&self, catalogue: &Catalogue, has_leader: bool) -> BTreeSet<u64> {
        let members = catalogue
            .members()
            .iter()
            .map(|(node_id, member)| (*node_id, member.boot_id))
            .collect();
        let mut state = self.lock();
        state
            .links
            .retain(|_, link| link.connection.close_reason().is_none());
        let mut liveness = self.liveness.lock();
        let down = liveness.count_round(&members, has_leader);
        state.hellos.retain(|node_id, _| liveness.remembers(*node_id));
        state.detector.retain(|node_id| liveness.remembers(node_id));
        down
    }

    /// The addresses in the peers' hellos, which may be newer than the catalogue's.
    pub(crate) fn addresses(&self) -> Vec<(u64, String)> {
        self.lock()
            .hellos
            .iter()
            .map(|(node_id, hello)| (*node_id, hello.contact.peer_address.clone()))
            .collect()
    }

    /// Whether a member is running with a release or a hold that is older than the previous release.
    pub(crate) fn is_older(&self, node_id: u64) -> bool {
        let rejected_at = self.lock().older_members.get(&node_id).copied();
        rejected_at.is_some_and(|at| at.elapsed() < OLDER_MEMBER_LIFETIME)
    }

    /// Where Kafka's clients reach a peer to which this broker has a link.
    pub(crate) fn kafka_address(&self, node_id: u64) -> Option<String> {
        let state = self.lock();
        state.link(node_id)?;
        state.hellos.get(&node_id)?.kafka_address.clone()
    }

    /// The external port of a peer to which this broker has a link, and the connection of that link.
    pub(crate) fn kafka_external(&self, node_id: u64) -> Option<(KafkaExternal, Connection)> {
        let state = self.lock();
        let link = state.link(node_id)?;
        Some((
            state.hellos.get(&node_id)?.kafka_external.clone()?,
            link.connection,
        ))
    }

    /// Records that a peer has become a member since its hello.
    pub(crate) fn record_member(&self, node_id: u64) {
        if let Some(hello) = self.lock().hellos.get_mut(&node_id) {
            hello.has_catalogue = true;
        }
    }

    /// The name of a peer that has a catalogue.
    pub(crate) fn peer_with_catalogue(&self) -> Option<String> {
        self.lock()
            .hellos
            .values()
            .find(|hello| hello.has_catalogue)
            .map(|hello| hello.contact.name.clone())
    }

    /// Adds a link, or returns the one that the peer already has through another of its addresses.
    pub(crate) fn add_link(&self, node_id: u64, link: Link) -> Result<(), Link> {
        let mut state = self.lock();
        if let Some(first) = state.link(node_id) {
            return Err(first);
        }
        state.links.insert(node_id, link);
        self.changed.notify_waiters();
        Ok(())
    }

    pub(crate) fn link(&self, node_id: u64) -> Option<Link> {
        self.lock().link(node_id)
    }

    /// The link to a peer, if there is one or it is made within a short timeout.
    pub(crate) async fn wait_for_link(&self, node_id: u64) -> Option<Link> {
        let deadline = time::Instant::now() + protocol::SHORT_TIMEOUT;
        loop {
            let changed = self.changed.notified();
            if let Some(link) = self.link(node_id) {
                return Some(link);
            }
            time::timeout_at(deadline, changed).await.ok()?;
        }
    }

    /// Sends a Raft message of the catalogue. It is dropped if there is no link, or the link's queue is full.
    pub(crate) fn send(&self, to: u64, message: Vec<u8>) {
        if let Some(link) = self.link(to) {
            link.outbox.try_send(message).ok();
        }
    }

    /// Sends a request. `None` if the peer does not respond.
    pub(crate) async fn request<R: PeerRequest>(
        &self,
        node_id: u64,
        request: &R,
    ) -> Option<Result<R::Response, RequestError>> {
        self.request_on(&self.wait_for_link(node_id).await?, request, REQUEST_TIMEOUT)
            .await
    }

    /// Sends a request to all peers at once, and returns the responses that come within `time`.
    pub(crate) async fn request_all<R: PeerRequest>(
        &self,
        request: &R,
        time: Duration,
    ) -> Vec<Result<R::Response, RequestError>> {
        let links: Vec<Link> = self.lock().links.values().cloned().collect();
        join_all(links.iter().map(|link| self.request_on(link, request, time)))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    async fn request_on<R: PeerRequest>(
        &self,
        link: &Link,
        request: &R,
        time: Duration,
    ) -> Option<Result<R::Response, RequestError>> {
        let exchange = async {
            let (mut send, mut recv) = link.connection.open_bi().await?;
            protocol::write(&mut send, &(self.own_syncs(), request.message())).await?;
            protocol::read::<Response<R::Response>>(&mut recv, MAX_FRAME_BYTES).await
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
    fn link(&self, node_id: u64) -> Option<Link> {
        self.links
            .get(&node_id)
            .filter(|link| link.connection.close_reason().is_none())
            .cloned()
    }
}

/// Checks everything in a hello apart from the sync counter.
fn check_hello(own: &PeerHello, other: &PeerHello, was_removed: bool) -> Option<PeerRejection> {
    if other.boot_id == own.boot_id {
        Some(PeerRejection::itself())
    } else if other.contact.id == own.contact.id {
        Some(PeerRejection::temporary(
            "both brokers have the same id; stop the one whose data directory is a copy",
        ))
    } else if own.bootstrap_id == 0 {
        None
    } else if other.bootstrap_id == 0 && other.has_catalogue {
        let reason = "the data directory has the catalogue of a broker without peers, and the cluster has its own; put the newest directory back, or move this one aside, so that the broker joins as a new one";
        Some(PeerRejection::permanent(reason))
    } else if ![0, own.bootstrap_id].contains(&other.bootstrap_id) {
        Some(PeerRejection::temporary(
            "the brokers belong to two clusters that were founded with the same cluster_id; correct join, or move the data directories of one of them aside",
        ))
    } else {
        was_removed.then(PeerRejection::removed)
    }
}
