//! This broker as a member of a cluster. The modules below run the catalogue's Raft group, membership, rebalancing and repairs.

pub(crate) mod bulk;
pub(crate) mod dial;
pub(crate) mod disk;
mod full_targets;
mod isolation;
mod member_status;
pub(crate) mod membership;
pub(crate) mod moves;
pub(crate) mod own_location;
pub(crate) mod placement;
mod raft_driver;
pub(crate) mod rebalancer;
pub(crate) mod repair;
pub(crate) mod replica_status;
pub(crate) mod report;
mod routing;
pub(crate) mod shard_leader;
pub(crate) mod store;
pub(crate) mod trust;
pub(crate) mod upgrade;
pub(crate) mod upload;

use std::{sync::Arc, time::Duration};

use felix_catalogue::{Catalogue, Contact, Store};
use felix_catalogue_raft::SyncCounter;
use felix_wire::{ErrorCode, Owner};
use prometheus_client::metrics::counter::Counter;
use tokio::{sync::watch, time};

use crate::{
    base::{data_dir::Identity, metrics::LogMetrics, request_error::RequestError, settings::Settings},
    peers::{
        links::Peers,
        port::PeerPort,
        protocol::{self, PeerHello},
        replication::ReplicationTransport,
    },
    shards::catalogue::Applied,
};
use disk::{Disk, StoredState};
pub(crate) use member_status::MemberState;
use member_status::MemberStatus;
use raft_driver::RaftDriver;
use store::RaftStore;

/// How long after its start a broker waits to discover an existing cluster before it bootstraps one.
const DISCOVERY_TIME: Duration = Duration::from_secs(1);

/// The identity of this broker in its cluster, and its handles on the peers and on the catalogue's Raft group.
pub struct Cluster {
    pub(crate) node_id: u64,
    pub(crate) contact: Contact,
    kafka_address: Option<String>,
    kafka_external: Option<protocol::KafkaExternal>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) port: PeerPort,
    pub(crate) replication: Arc<ReplicationTransport>,
    /// The feature level that this broker announces to its peers. It is that of the previous release while formats are held.
    level: u32,
    pub(crate) started: SyncCounter,
    join: Vec<String>,
    /// The setting `zone`.
    zone: Option<String>,
    /// The setting `node`.
    node: Option<String>,
    pub(crate) raft: Arc<RaftDriver>,
    pub(crate) status: MemberStatus,
}

/// What a [`Cluster`] is made of.
pub(crate) struct ClusterParts {
    pub(crate) port: PeerPort,
    pub(crate) contact: Contact,
    pub(crate) kafka_address: Option<String>,
    pub(crate) kafka_external: Option<protocol::KafkaExternal>,
    pub(crate) stored: StoredState,
    /// The limit in bytes for batches that wait to be sent.
    pub(crate) replication_memory: usize,
    pub(crate) logs: Arc<LogMetrics>,
    pub(crate) tcp_fallbacks: Counter,
    pub(crate) applied: watch::Sender<Applied>,
}

impl Cluster {
    /// Starts the catalogue's Raft thread.
    pub(crate) fn new(settings: &Settings, parts: ClusterParts) -> std::io::Result<Self> {
        let ClusterParts {
            port,
            contact,
            kafka_address,
            kafka_external,
            stored,
            replication_memory,
            logs,
            tcp_fallbacks,
            applied,
        } = parts;
        let node_id = protocol::node_id_of(&contact.id);
        let started = SyncCounter {
            boot_id: rand::random_range(1..=u64::MAX),
            syncs: stored.log.syncs() + stored.detector.own_syncs,
        };
        let peers = Arc::new(Peers::new(stored.detector.clone(), started.syncs));
        let disk = Disk::new(&settings.data_dir);
        let has_marks = stored.has_marks;
        let raft = RaftDriver::start(
            raft_driver::ProcessId {
                node_id,
                boot_id: started.boot_id,
            },
            stored,
            disk.clone(),
            Arc::clone(&peers),
            logs,
        )?;
        Ok(Self {
            replication: Arc::new(ReplicationTransport::new(
                node_id,
                Arc::clone(&peers),
                Arc::clone(&port.tcp),
                replication_memory,
                tcp_fallbacks,
            )),
            status: MemberStatus::new(raft.newest.clone(), applied, Arc::clone(&peers), disk, has_marks),
            raft: Arc::new(raft),
            node_id,
            contact,
            kafka_address,
            kafka_external,
            peers,
            port,
            level: settings.formats().level(),
            started,
            join: settings.peers_to_join().map(str::to_owned).collect(),
            zone: settings.zone.clone(),
            node: settings.node.clone(),
        })
    }

    /// The newest catalogue, which this broker's shards may not follow yet.
    pub fn catalogue(&self) -> Arc<Catalogue> {
        Arc::clone(&self.raft.newest.borrow())
    }

    /// Reports each new version of the catalogue.
    pub fn watch(&self) -> watch::Receiver<Arc<Catalogue>> {
        self.raft.newest.clone()
    }

    /// The store through which the catalogue is changed.
    pub(crate) fn store(&self) -> Arc<dyn Store> {
        Arc::new(RaftStore {
            raft: Arc::clone(&self.raft),
            peers: Arc::clone(&self.peers),
        })
    }

    pub(crate) fn state(&self) -> MemberState {
        self.status.state()
    }

    /// Why this broker does not serve, and what helps.
    pub(crate) fn problem(&self) -> Option<String> {
        self.status.problem()
    }

    /// The error for a client that needs `what` from a broker that does not respond.
    pub fn unreachable_error(&self, broker: u64, what: &str) -> RequestError {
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

    /// Whether `join` has any address but this broker's own.
    pub(crate) fn expects_peers(&self) -> bool {
        self.join
            .iter()
            .any(|address| *address != self.contact.peer_address)
    }

    fn is_reached(&self, broker: u64) -> bool {
        broker == self.node_id || self.peers.link(broker).is_some()
    }

    /// Makes this broker the first member, unless it is a member already.
    pub(crate) async fn bootstrap(&self) -> Result<(), String> {
        time::sleep_until(self.status.started_at + DISCOVERY_TIME).await;
        if self.catalogue().bootstrap_id() != 0 {
            return Ok(());
        }
        if let Some(name) = self.peers.peer_with_catalogue() {
            return Err(format!(
                "broker {name} has a catalogue; let this broker join with an empty data directory, and found the cluster there if that is not done yet"
            ));
        }
        self.raft
            .bootstrap(self.contact.clone())
            .await
            .ok_or_else(|| self.problem().unwrap_or_default())
    }

    /// Restarts the Raft group from this broker's catalogue, after most volumes were lost.
    pub(crate) async fn recover(&self) -> Result<(), String> {
        match self.state() {
            MemberState::Waiting | MemberState::Refused | MemberState::Removed => {
                Err(self.problem().unwrap_or_default())
            }
            MemberState::Starting | MemberState::Serving if self.raft.catch_up().await.is_ok() => {
                Err("the cluster has a majority and needs no recovery".to_owned())
            }
            MemberState::Starting | MemberState::Serving => self
                .raft
                .recover()
                .await
                .ok_or_else(|| "the broker is busy or stops; try again".to_owned()),
        }
    }

    pub(crate) fn hello(&self) -> PeerHello {
        let catalogue = self.catalogue();
        PeerHello {
            contact: self.contact.clone(),
            boot_id: self.started.boot_id,
            syncs_at_start: self.started.syncs,
            bootstrap_id: catalogue.bootstrap_id(),
            has_catalogue: catalogue.version() > 1,
            level: self.level,
            listens_on_tcp: self.port.tcp_listener.is_some(),
            checks_shards: true,
            kafka_address: self.kafka_address.clone(),
            kafka_external: self.kafka_external.clone(),
        }
    }

    /// Waits until this broker learns that it was removed. Returns true if that happened before this start, and a restart makes it join
    /// again.
    pub(crate) async fn until_removed(&self) -> bool {
        self.status.refused.cancelled().await;
        if self.state() != MemberState::Removed {
            return std::future::pending().await;
        }
        !self.status.has_served()
    }
}

/// The name and the addresses that this broker advertises, given its ports for clients and for peers.
pub(crate) fn contact(settings: &Settings, identity: &Identity, clients: u16, peers: u16) -> Contact {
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
        // With two certificates, no single name suits all clients. An empty name lets each client check the one that it connected with.
        tls_name: match settings.extra_tls_cert {
            Some(_) => String::new(),
            None => settings.advertised_tls_name.clone().unwrap_or(host),
        },
    }
}

/// Describes a broker to clients. The wire protocol calls the leader of a shard its owner.
pub fn as_owner(contact: &Contact) -> Owner {
    Owner {
        broker_id: contact.id.clone(),
        address: contact.address.clone(),
        server_name: contact.tls_name.clone(),
    }
}
