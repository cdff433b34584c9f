//! What a broker with peers has beyond one without: its place in the cluster, and the parts that keep it there.

pub(crate) mod bulk;
mod cut_off;
pub(crate) mod dial;
pub(crate) mod disk;
mod full_targets;
mod member_status;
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

use std::{sync::Arc, time::Duration};

use felix_catalogue::{Catalogue, Contact, Store};
use felix_catalogue_raft::SyncCounter;
use felix_wire::{ErrorCode, Owner};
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
use disk::{Disk, Kept};
pub(crate) use member_status::MemberState;
use member_status::MemberStatus;
use raft_driver::RaftDriver;
use store::RaftStore;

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
    pub(crate) started: SyncCounter,
    join: Vec<String>,
    pub(crate) keeper: Arc<RaftDriver>,
    pub(crate) status: MemberStatus,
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
        applied: watch::Sender<Applied>,
    ) -> std::io::Result<Self> {
        let key = protocol::node_id_of(&contact.id);
        let started = SyncCounter {
            boot_id: rand::random_range(1..=u64::MAX),
            syncs: kept.log.syncs() + kept.witness.own_syncs,
        };
        let peers = Arc::new(Peers::new(kept.witness.clone(), started.syncs));
        let disk = Disk::new(&settings.data_dir);
        let has_marks = kept.has_marks;
        let keeper = RaftDriver::start(
            (key, started.boot_id),
            kept,
            disk.clone(),
            Arc::clone(&peers),
            logs,
        )?;
        Ok(Self {
            replication: Arc::new(ReplicationTransport::new(
                key,
                Arc::clone(&peers),
                replication_memory,
            )),
            status: MemberStatus::new(
                keeper.newest.clone(),
                applied,
                Arc::clone(&peers),
                disk,
                has_marks,
            ),
            keeper: Arc::new(keeper),
            node_id: key,
            contact,
            peers,
            port,
            level: settings.formats().level(),
            started,
            join: settings.peers_to_join().map(str::to_owned).collect(),
        })
    }

    pub(crate) fn catalogue(&self) -> Arc<Catalogue> {
        Arc::clone(&self.keeper.newest.borrow())
    }

    /// Reports each new version of the catalogue.
    pub(crate) fn watch(&self) -> watch::Receiver<Arc<Catalogue>> {
        self.keeper.newest.clone()
    }

    /// The store through which the catalogue is changed.
    pub(crate) fn store(&self) -> Arc<dyn Store> {
        Arc::new(RaftStore {
            keeper: Arc::clone(&self.keeper),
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
            time::sleep_until(self.status.started_at + LOOK_AROUND).await;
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

    /// Waits until this broker learns that it was removed. Says whether that was before this start, and a further start makes it join.
    pub(crate) async fn until_removed(&self) -> bool {
        self.status.refused.cancelled().await;
        if self.state() != MemberState::Removed {
            return std::future::pending().await;
        }
        !self.status.has_served() && !self.join.is_empty()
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
