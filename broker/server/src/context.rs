//! The parts of the broker and the limits that its front ends, its services and its subscriptions share.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use felix_wire::Nanos;

use crate::{
    auth::sessions::Sessions,
    base::{
        clock::Clock,
        data_dir::Identity,
        limits::Limits,
        memory::{Budget, ConnectionShare, fullest},
        metrics::{LaneCounters, Metrics},
        pool::Pool,
        session_clock::SessionClock,
        shutdown::Stopping,
        warnings::Warnings,
    },
    cluster::{Cluster, as_owner, upgrade_gate::UpgradeGate},
    net::udp::Buffers,
    shards::{
        catalogue::CatalogueService, disk_reads::DiskReads, memory_account::MemoryAccount, unpacker::Unpacker,
    },
};

/// Maximum number of subscriptions of one broker, counted for each subscriber and shard. A task and a QUIC stream take a few
/// kilobytes.
pub(crate) const MAX_SUBSCRIPTIONS: usize = 100_000;
/// Maximum number of publishers of one broker, counted for each shard.
pub(crate) const MAX_PUBLISHERS: usize = 100_000;

pub(crate) struct BrokerContext {
    pub(crate) identity: Identity,
    pub(crate) catalogue: Arc<CatalogueService>,
    /// `None` for a broker without peers.
    pub(crate) cluster: Option<Arc<Cluster>>,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) upgrade_gate: UpgradeGate,
    pub(crate) disk_reads: Arc<DiskReads>,
    pub(crate) unpacker: Unpacker,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) clock: Clock,
    /// When this process has started, if it has started from a volume snapshot.
    pub(crate) restored_at: Option<Nanos>,
    pub(crate) session_clock: SessionClock,
    pub(crate) warnings: Warnings,
    pub(crate) stopping: Stopping,
    pub(crate) limits: Limits,
    pub(crate) budget: Budget,
    pub(crate) memory: MemoryAccount,
    pub(crate) connection_share: ConnectionShare,
    pub(crate) publishers: Pool,
    pub(crate) subscriptions: Pool,
    pub(crate) forwarding: ForwardLimits,
    pub(crate) max_record_bytes: usize,
    /// How long a subscription may make publishers wait with too little progress.
    pub(crate) block_timeout: Duration,
    /// The sizes of the UDP buffers that the kernel has granted.
    pub(crate) buffers: ArcSwap<Buffers>,
}

/// Counts what the forwarding of clients to other brokers takes. Clones count together.
#[derive(Clone)]
pub(crate) struct ForwardLimits {
    /// The bytes of forwarded connections and QUIC streams.
    pub(crate) memory: Pool,
    pub(crate) streams: Pool,
}

impl BrokerContext {
    /// How near the broker is to any of its limits of publishers, subscriptions and their memory, from 0 to 1.
    pub(crate) fn open_shards_ratio(&self) -> f64 {
        let numbers = [&self.subscriptions, &self.publishers].map(|pool| (pool.count(), pool.limit()));
        self.connection_share.used_ratio().max(fullest(numbers))
    }

    /// Counts deliveries for the broker and for their stream. Their latency counts from the append time `oldest`.
    pub(crate) fn count_delivered(
        &self,
        of_stream: &LaneCounters,
        records: u64,
        bytes: u64,
        oldest: Option<Nanos>,
    ) {
        let latency = oldest.map(|oldest| self.clock.now().0.saturating_sub(oldest.0));
        self.metrics.observe_delivered(records, bytes, latency);
        of_stream.observe_delivered(records, bytes);
    }

    /// This broker's id and address, for the clients of the shards that it leads.
    pub(crate) fn as_owner(&self) -> Option<felix_wire::Owner> {
        self.cluster.as_ref().map(|cluster| as_owner(&cluster.contact))
    }
}
