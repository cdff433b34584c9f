//! What this broker knows of other brokers at first hand: its links to them, their marks, and when they were last heard.

use std::{
    collections::HashMap,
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
    protocol::{self, Answer, MAX_FRAME_BYTES, PeerHello, REQUEST_TIMEOUT, Request, node_id_of},
    rejection::PeerRejection,
};
use crate::base::{fatal, request_error::RequestError};

/// A broker that is no member is forgotten after so many rounds of silence.
const STRANGER_ROUNDS: u32 = 60;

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
    /// The rounds since each was heard. They are counted and not read from the clock, so that a pause of this broker counts as one.
    silences: HashMap<u64, u32>,
    /// The runs that the catalogue named in the last round.
    noted: HashMap<u64, u64>,
}

impl Peers {
    pub(crate) fn new(witness: RollbackDetector, own_syncs: u64) -> Self {
        Self {
            state: Mutex::new(State {
                witness,
                ..State::default()
            }),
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
        state.end_silence(key, other.run);
        self.changed.notify_waiters();
        Ok(key)
    }

    /// Notes a sign of life. Returns false if another process has taken the sender's place.
    pub(crate) fn hear(&self, key: u64, mark: SyncCounter) -> bool {
        let mut state = self.lock();
        let counts = state.witness.observe(key, mark);
        if counts {
            state.end_silence(key, mark.boot_id);
        }
        counts
    }

    /// Counts a round of silence for everybody, up to `most`, and returns the counts.
    pub(crate) fn count_round(&self, catalogue: &Catalogue, most: u32) -> HashMap<u64, u32> {
        let State {
            witness,
            links,
            greetings,
            silences,
            noted,
        } = &mut *self.lock();
        noted.retain(|key, _| catalogue.members().contains_key(key));
        for (key, member) in catalogue.members() {
            if noted.insert(*key, member.boot_id) != Some(member.boot_id) {
                silences.insert(*key, 0);
            }
        }
        silences.retain(|key, rounds| {
            let is_member = catalogue.members().contains_key(key);
            *rounds = rounds
                .saturating_add(1)
                .min(if is_member { most } else { STRANGER_ROUNDS });
            is_member || *rounds < STRANGER_ROUNDS
        });
        links.retain(|_, link| link.connection.close_reason().is_none());
        greetings.retain(|key, _| silences.contains_key(key));
        witness.retain(|key| silences.contains_key(&key));
        silences.clone()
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

    /// The run in a peer's latest greeting.
    pub(crate) fn run(&self, key: u64) -> Option<u64> {
        self.lock().greetings.get(&key).map(|greeting| greeting.run)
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
    /// A process whose start is never noted, for example because its disk is full, serves nothing and counts as silent.
    fn end_silence(&mut self, key: u64, run: u64) {
        if self.noted.get(&key).is_none_or(|noted| *noted == run) {
            self.silences.insert(key, 0);
        }
    }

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
