//! What a broker with peers has beyond one without: its place in the cluster, and the parts that keep it there.

pub(crate) mod bulk;
mod cut_off;
pub(crate) mod dial;
pub(crate) mod disk;
pub(crate) mod follow;
mod full_targets;
pub(crate) mod membership;
pub(crate) mod moves;
mod raft_driver;
pub(crate) mod rebalancer;
pub(crate) mod repair;
pub(crate) mod replica_status;
pub(crate) mod report;
pub(crate) mod shard_leader;
pub(crate) mod store;
pub(crate) mod trust;

use std::{
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use felix_catalogue::{Catalogue, Contact};
use felix_catalogue_raft::SyncCounter;
use felix_wire::{ErrorCode, Owner};
use tokio::{sync::watch, time};
use tokio_util::sync::CancellationToken;

use crate::{
    base::{data_dir::Identity, metrics::LogMetrics, request_error::RequestError, settings::Settings},
    peers::{
        join_error::{Hindrance, Source},
        links::Peers,
        port::PeerPort,
        protocol::{self, PeerHello},
        rejection::{PeerRejection, RejectionCode},
        replication::ReplicationTransport,
    },
};
use disk::{Disk, Kept};
use raft_driver::RaftDriver;

/// For so long after its start a broker looks for an existing cluster before it founds one.
const LOOK_AROUND: Duration = Duration::from_secs(1);

/// This broker as a member of a cluster.
pub(crate) struct Cluster {
    pub(crate) node_id: u64,
    pub(crate) contact: Contact,
    pub(crate) peers: Arc<Peers>,
    pub(crate) port: PeerPort,
    pub(crate) replication: Arc<ReplicationTransport>,
    /// The level that this broker tells its peers. It is that of an older release while formats are held.
    level: u32,
    started: SyncCounter,
    started_at: time::Instant,
    join: Vec<String>,
    disk: Disk,
    prepared_at_start: u64,
    had_marks_at_start: bool,
    /// Whether a person has declared the data directory the newest since the start.
    is_trusted: AtomicBool,
    pub(crate) keeper: RaftDriver,
    /// The version of the catalogue that the live streams stand for.
    followed: watch::Sender<u64>,
    has_begun: AtomicBool,
    is_stopping: AtomicBool,
    refusal: OnceLock<Refusal>,
    pub(crate) refused: CancellationToken,
    hindrance: Mutex<Hindrance>,
}

/// Why this broker takes no further part.
struct Refusal {
    state: MemberState,
    code: RejectionCode,
    reason: String,
}

/// How far a broker is on its way into the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// It is no member yet.
    Waiting,
    /// No majority has noted its start yet.
    Starting,
    Serving,
    /// Its data directory cannot be trusted.
    Refused,
    /// It was removed and has no records, so it joins as a new broker at its next start.
    Removed,
}

impl Cluster {
    /// Opens the catalogue's group. `replication_memory` is the limit in bytes for batches that wait to be sent.
    pub(crate) fn new(
        settings: &Settings,
        contact: Contact,
        kept: Kept,
        port: PeerPort,
        replication_memory: usize,
        logs: Arc<LogMetrics>,
    ) -> std::io::Result<Self> {
        let key = protocol::node_id_of(&contact.id);
        let started = SyncCounter {
            boot_id: rand::random_range(1..=u64::MAX),
            syncs: kept.log.syncs() + kept.witness.own_syncs,
        };
        let peers = Arc::new(Peers::new(kept.witness.clone(), started.syncs));
        let disk = Disk::new(&settings.data_dir);
        Ok(Self {
            replication: Arc::new(ReplicationTransport::new(
                key,
                Arc::clone(&peers),
                replication_memory,
            )),
            prepared_at_start: kept.prepared,
            had_marks_at_start: kept.has_marks,
            is_trusted: AtomicBool::new(false),
            keeper: RaftDriver::start(
                (key, started.boot_id),
                kept,
                disk.clone(),
                Arc::clone(&peers),
                logs,
            )?,
            node_id: key,
            contact,
            peers,
            port,
            level: settings.formats().level(),
            started,
            started_at: time::Instant::now(),
            join: settings.peers_to_join().map(str::to_owned).collect(),
            disk,
            followed: watch::Sender::new(0),
            has_begun: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
            refusal: OnceLock::new(),
            refused: CancellationToken::new(),
            hindrance: Mutex::default(),
        })
    }

    pub(crate) fn catalogue(&self) -> Arc<Catalogue> {
        Arc::clone(&self.keeper.newest.borrow())
    }

    pub(crate) fn state(&self) -> MemberState {
        if let Some(refusal) = self.refusal.get() {
            refusal.state
        } else if self.has_begun.load(Relaxed) {
            MemberState::Serving
        } else if self.catalogue().bootstrap_id() == 0 {
            MemberState::Waiting
        } else {
            MemberState::Starting
        }
    }

    /// Waits until a majority has accepted this broker's disk.
    pub(crate) async fn until_serving(&self) {
        let mut followed = self.followed.subscribe();
        while self.state() != MemberState::Serving && followed.changed().await.is_ok() {}
    }

    /// Why this broker does not serve, and what helps.
    pub(crate) fn problem(&self) -> Option<String> {
        if self.state() == MemberState::Waiting
            && let Some(name) = self.peers.holder_of_a_catalogue()
        {
            return Some(self.with_hindrance(&format!("broker {name} has a catalogue, and has not taken this broker in yet; ask it why with GET /api/v1/cluster")));
        }
        let wait = match self.state() {
            MemberState::Serving => return None,
            MemberState::Refused if self.is_trusted.load(Relaxed) => return Some(trust::TRUSTED.to_owned()),
            MemberState::Refused | MemberState::Removed => {
                return self.refusal.get().map(|refusal| refusal.reason.clone());
            }
            MemberState::Waiting => {
                "the broker has not joined a cluster yet; check join, or found a new cluster with POST /api/v1/cluster/found"
            }
            MemberState::Starting => {
                "the broker waits for a majority of its cluster; start the other brokers"
            }
        };
        Some(self.with_hindrance(wait))
    }

    fn with_hindrance(&self, wait: &str) -> String {
        self.hindrance()
            .reason()
            .map_or_else(|| wait.to_owned(), |hindrance| format!("{wait} ({hindrance})"))
    }

    /// What a client is told about `what` it needs from a broker that does not answer.
    pub(crate) fn unreachable_error(&self, broker: u64, what: &str) -> RequestError {
        let catalogue = self.catalogue();
        let name = catalogue
            .members()
            .get(&broker)
            .map_or("", |member| &member.contact.name);
        let message = format!(
            "{what} is on broker {name}, which does not answer; quorum shards elect another leader, durable shards wait for it and its volume, and memory shards begin again elsewhere after 10 s"
        );
        RequestError::new(ErrorCode::NotLeader, message)
    }

    fn is_reached(&self, broker: u64) -> bool {
        broker == self.node_id || self.peers.link(broker).is_some()
    }

    /// Makes this broker the first member, unless it is a member already.
    pub(crate) async fn found(&self) -> Result<(), String> {
        if !self.join.is_empty() {
            time::sleep_until(self.started_at + LOOK_AROUND).await;
        }
        if self.catalogue().bootstrap_id() != 0 {
            return Ok(());
        }
        if let Some(name) = self.peers.holder_of_a_catalogue() {
            return Err(format!(
                "broker {name} has a catalogue; let this broker join with an empty data directory, and found the cluster there if that is not done yet"
            ));
        }
        self.keeper
            .found(self.contact.clone())
            .await
            .ok_or_else(|| self.problem().unwrap_or_default())
    }

    /// Makes this broker's catalogue the truth, after most volumes were lost.
    pub(crate) async fn recover(&self) -> Result<(), String> {
        match self.state() {
            MemberState::Waiting | MemberState::Refused | MemberState::Removed => {
                Err(self.problem().unwrap_or_default())
            }
            MemberState::Starting | MemberState::Serving if self.keeper.catch_up().await.is_ok() => {
                Err("the cluster has a majority and needs no recovery".to_owned())
            }
            MemberState::Starting | MemberState::Serving => self
                .keeper
                .recover()
                .await
                .ok_or_else(|| "the broker is busy or stops; try again".to_owned()),
        }
    }

    pub(crate) fn greeting(&self) -> PeerHello {
        let catalogue = self.catalogue();
        PeerHello {
            contact: self.contact.clone(),
            run: self.started.boot_id,
            syncs_at_start: self.started.syncs,
            founding: catalogue.bootstrap_id(),
            has_catalogue: catalogue.version() > 1,
            level: self.level,
        }
    }

    pub(crate) fn refuse(&self, rebuff: &PeerRejection) {
        self.refusal.get_or_init(|| {
            let code = rebuff.code();
            // This waits for the disk, but nothing is served any more.
            let (state, reason) = if code == RejectionCode::Removed && self.disk.note_removed().unwrap_or(false) {
                let reason = "the broker was removed from the cluster; stop it, or start it again with join, so that it joins as a new one";
                tracing::info!("{reason}");
                (MemberState::Removed, reason)
            } else {
                let reason = trust::explain_rebuff(self, rebuff);
                tracing::error!(reason, "the broker cannot be a part of its cluster, and serves nobody");
                (MemberState::Refused, reason)
            };
            Refusal { state, code, reason: reason.to_owned() }
        });
        self.refused.cancel();
    }

    /// Waits until this broker learns that it was removed. Says whether that was before this start, and a further start makes it join.
    pub(crate) async fn until_removed(&self) -> bool {
        self.refused.cancelled().await;
        if self.state() != MemberState::Removed {
            return std::future::pending().await;
        }
        !self.has_begun.load(Relaxed) && !self.join.is_empty()
    }

    fn note_hindrance(&self, source: Source, reason: String) {
        tracing::debug!(reason, "a peer cannot be used");
        self.hindrance().note(source, reason, self.started_at.elapsed());
    }

    fn hindrance(&self) -> MutexGuard<'_, Hindrance> {
        self.hindrance.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// How others know and reach a broker that has these ports for clients and for peers.
pub(crate) fn contact(settings: &Settings, identity: &Identity, (clients, peers): (u16, u16)) -> Contact {
    let host = settings
        .advertised_host
        .clone()
        .unwrap_or_else(|| settings.peer_bind.ip().to_string());
    let at = |port| {
        if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        }
    };
    let machine = || rustix::system::uname().nodename().to_string_lossy().into_owned();
    Contact {
        id: identity.broker_id.clone(),
        name: settings.broker_name.clone().unwrap_or_else(machine),
        address: at(clients),
        peer_address: at(peers),
        tls_name: settings.advertised_tls_name.clone().unwrap_or(host),
    }
}

/// A broker as it is named to clients.
pub(crate) fn as_owner(contact: &Contact) -> Owner {
    Owner {
        broker_id: contact.id.clone(),
        address: contact.address.clone(),
        server_name: contact.tls_name.clone(),
    }
}
