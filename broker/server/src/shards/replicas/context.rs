//! The parts of the broker that all its copies use.

use std::sync::Arc;

use felix_log::ShardKey;
use felix_replication::{Cause, Message, PeerStatus};

use super::CatchUpReads;
use crate::{
    base::{clock::Clock, metrics::ClusterMetrics},
    peers::replication::{ReplicationTransport, TICK},
    shards::memory_account::MemoryAccount,
};

pub(crate) struct ReplicaContext {
    /// This broker's key.
    pub(crate) broker: u64,
    pub(crate) replication: Arc<ReplicationTransport>,
    pub(crate) reads: Arc<CatchUpReads>,
    pub(crate) memory: MemoryAccount,
    pub(crate) metrics: Arc<ClusterMetrics>,
    pub(crate) clock: Clock,
}

impl ReplicaContext {
    /// Drops the message if there is no link or no room. Its group repeats what matters.
    pub(super) fn send(&self, to: u64, message: &Message) {
        if message.is_urgent() {
            self.replication.send_urgent(to, |head| {
                message.encode(head);
            });
        } else {
            self.replication.send_data(to, |head| {
                message.encode(head).iter().map(|batch| batch.bytes().clone())
            });
        }
    }

    /// `None` unless the peer is alive.
    pub(super) fn contact(&self, peer: u64, shard: ShardKey) -> Option<PeerStatus> {
        Some(PeerStatus {
            boot_id: self.replication.alive_boot_id(peer)?,
            leader_term: self.replication.leaders.claim_of(peer, shard),
        })
    }

    pub(super) fn count_new_leader(&self, cause: Cause) {
        match cause {
            Cause::Start => {}
            Cause::Transfer => {
                self.metrics.handovers.inc();
            }
            Cause::Failover { ticks } => {
                self.metrics.failovers.inc();
                self.metrics
                    .failover_seconds
                    .observe(u64::from(ticks) * TICK.as_nanos() as u64);
            }
        }
    }
}
