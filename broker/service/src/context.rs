//! The parts of the broker and the limits that its front ends, its services and its subscriptions share.

use std::{fmt::Display, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use felix_catalogue::Release;
use felix_wire::{Nanos, ShardId};
use tokio::time::Instant;

use crate::{
    auth::sessions::Sessions,
    base::{
        clock::Clock,
        data_dir::Identity,
        limits::Limits,
        memory::{Budget, ConnectionShare, fullest},
        metrics::{LaneCounters, Metrics},
        pool::{Permit, Pool},
        request_error::RequestError,
        session_clock::SessionClock,
        shutdown::Stopping,
        warnings::Warnings,
    },
    cluster::{Cluster, as_owner, shard_leader::ShardLeader},
    net::udp::Buffers,
    shards::{
        catalogue::CatalogueService, dead_letter_queue::DeadLetterQueue, discarded_jobs::DiscardedJobs,
        disk_reads::DiskReads, key_searches::KeySearches, memory_account::MemoryAccount,
        readers_share::ReadersShare, streams::Stream, unpacker::Unpacker,
    },
};

/// Maximum number of subscriptions of one broker, counted for each subscriber and shard. A task and a QUIC stream take a few
/// kilobytes.
pub(crate) const MAX_SUBSCRIPTIONS: usize = 100_000;
/// Maximum number of publishers of one broker, counted for each shard.
pub(crate) const MAX_PUBLISHERS: usize = 100_000;

/// What a front end gets of its broker. Through it, a front end can neither change the catalogue nor touch a shard.
pub struct BrokerContext {
    pub(crate) identity: Identity,
    pub(crate) catalogue: Arc<CatalogueService>,
    pub(crate) cluster: Option<Arc<Cluster>>,
    pub(crate) sessions: Arc<Sessions>,
    /// The release whose formats this broker writes.
    pub(crate) formats: Release,
    /// Whether this process has found a catalogue that was older than the previous release.
    pub(crate) has_found_older_catalogue: bool,
    pub(crate) disk_reads: Arc<DiskReads>,
    pub(crate) readers_share: ReadersShare,
    pub(crate) dead_letters: DeadLetterQueue,
    pub(crate) discarded_jobs: DiscardedJobs,
    pub(crate) unpacker: Unpacker,
    pub(crate) key_searches: Arc<KeySearches>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) clock: Clock,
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
    pub(crate) block_timeout: Duration,
    /// The sizes of the UDP buffers that the kernel has granted.
    pub(crate) buffers: ArcSwap<Buffers>,
}

/// Counts what the forwarding of clients to other brokers takes. Clones count together.
#[derive(Clone)]
pub struct ForwardLimits {
    /// The bytes of forwarded connections and QUIC streams.
    pub memory: Pool,
    /// The number of forwarded QUIC streams.
    pub streams: Pool,
}

impl BrokerContext {
    /// The ids of the broker and of its cluster.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The cluster's metadata, and the streams that this broker serves.
    pub fn catalogue(&self) -> &CatalogueService {
        &self.catalogue
    }

    /// The sessions of all clients.
    pub fn sessions(&self) -> &Arc<Sessions> {
        &self.sessions
    }

    /// The broker's counters.
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Counts and logs the refusals at limits.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// How far the broker is with its stop.
    pub fn stopping(&self) -> &Stopping {
        &self.stopping
    }

    /// The shares of the memory budget.
    pub fn budget(&self) -> &Budget {
        &self.budget
    }

    /// The share `rings`, towards which blocked writes count.
    pub fn memory(&self) -> &MemoryAccount {
        &self.memory
    }

    /// The share for connections and their open shards.
    pub fn connection_share(&self) -> &ConnectionShare {
        &self.connection_share
    }

    /// The limits for clients that are forwarded.
    pub fn forwarding(&self) -> &ForwardLimits {
        &self.forwarding
    }

    /// The memory for batches that were read from logs.
    pub fn disk_reads(&self) -> &DiskReads {
        &self.disk_reads
    }

    /// Unpacks compressed batches.
    pub fn unpacker(&self) -> &Unpacker {
        &self.unpacker
    }

    /// `None` for a broker without peers.
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.cluster.as_ref()
    }

    /// The clock for the times of records.
    pub fn clock(&self) -> Clock {
        self.clock
    }

    /// The monotonic time by which the sessions of members expire.
    pub fn session_time(&self) -> Duration {
        self.session_clock.now()
    }

    /// When this process has started, if it has started from a volume snapshot.
    pub fn restored_at(&self) -> Option<Nanos> {
        self.restored_at
    }

    /// The setting of this name.
    pub fn max_record_bytes(&self) -> usize {
        self.max_record_bytes
    }

    /// How long a subscription may make publishers wait with too little progress.
    pub fn block_timeout(&self) -> Duration {
        self.block_timeout
    }

    /// Counts a subscription or a member towards the broker's limit, unless that is reached.
    pub fn try_admit_subscription(&self) -> Option<Permit> {
        self.subscriptions.try_acquire()
    }

    /// The broker that leads a shard. It waits for an election until the deadline.
    pub fn find_leader(
        &self,
        stream: &Stream,
        shard: ShardId,
        deadline: Instant,
    ) -> impl Future<Output = Result<ShardLeader, RequestError>> {
        ShardLeader::find(self.cluster.as_deref(), stream, shard, deadline)
    }

    /// Logs a warning, unless one of this kind was logged lately.
    pub fn warn(&self, kind: &'static str, message: impl Display) {
        self.warnings.warn(kind, message);
    }

    /// Like [`Self::warn`], but a warning about one subject, such as a group, does not hide those about a few others.
    pub fn warn_about(&self, kind: &'static str, subject: &str, message: impl Display) {
        self.warnings.warn_about(kind, subject, message);
    }

    /// How near the broker is to any of its limits of publishers, subscriptions and their memory, from 0 to 1.
    pub fn open_shards_ratio(&self) -> f64 {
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
    pub fn as_owner(&self) -> Option<felix_wire::Owner> {
        self.cluster.as_ref().map(|cluster| as_owner(&cluster.contact))
    }
}
