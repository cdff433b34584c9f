//! The parts of the broker that all its replicas use.

use std::sync::Arc;

use felix_log::ShardKey;
use felix_replication::PeerStatus;

use super::CatchUpReads;
use crate::{
    base::{clock::Clock, metrics::ClusterMetrics},
    peers::replication::ReplicationTransport,
    shards::memory_account::MemoryAccount,
};

pub(crate) struct ReplicaContext {
    /// This broker's node id.
    pub(crate) broker: u64,
    pub(crate) replication: Arc<ReplicationTransport>,
    pub(crate) reads: Arc<CatchUpReads>,
    pub(crate) memory: MemoryAccount,
    pub(crate) metrics: Arc<ClusterMetrics>,
    pub(crate) clock: Clock,
}

impl ReplicaContext {
    /// `None` unless the peer is alive.
    pub(super) fn peer_status(&self, peer: u64, shard: ShardKey) -> Option<PeerStatus> {
        Some(PeerStatus {
            boot_id: self.replication.alive_boot_id(peer)?,
            leader_term: self.replication.leaders.claim_of(peer, shard),
        })
    }
}
