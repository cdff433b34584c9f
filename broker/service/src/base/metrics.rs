//! The broker's counters and histograms, which are updated where events happen. Gauges are read at each scrape instead.
#![allow(missing_docs, reason = "the table of metrics describes each series")]

pub(crate) mod cluster;
pub(crate) mod exposition;
mod histogram;
pub(crate) mod log;
pub(crate) mod table;
mod totals;
mod traffic;

use std::sync::{Arc, atomic::AtomicU64};

use felix_log::Read;
use felix_wire::{ErrorCode, Gap};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
};

pub(crate) use cluster::ClusterMetrics;
pub use exposition::Exposition;
pub(crate) use histogram::LatencyHistogram;
pub(crate) use log::LogMetrics;
pub(crate) use table::TABLE;
pub use totals::ConnectionUsage;
pub(crate) use traffic::{LaneCounters, StreamCounters, Traffic};

/// All counters and histograms.
#[derive(Debug, Default)]
pub struct Metrics {
    pub(crate) log: Arc<LogMetrics>,
    pub(crate) cluster: Arc<ClusterMetrics>,
    pub(crate) stored: Counter,
    pub(crate) refused: Family<ResultLabel, Counter>,
    pub(crate) publish_records: Counter,
    pub(crate) publish_bytes: Counter,
    pub(crate) publish_held_back_seconds: Counter<f64, AtomicU64>,
    pub(crate) subscribe_held_back_seconds: Counter<f64, AtomicU64>,
    pub(crate) subscribe_records: Counter,
    pub(crate) subscribe_bytes: Counter,
    pub(crate) unpacked_bytes: Counter,
    pub(crate) conditions: Counter,
    pub(crate) gets: Counter,
    pub(crate) key_search_read_bytes: Counter,
    pub(crate) key_search_bytes: Gauge,
    pub(crate) publish_ack: LatencyHistogram,
    pub(crate) delivery: LatencyHistogram,
    pub closed_idle_publishers: Counter,
    pub(crate) shed_requests: Counter,
    pub(crate) limited: [Counter; Limit::ALL.len()],
    /// Seconds in which each kind of memory was short.
    pub(crate) memory_short: [Counter; MemoryKind::ALL.len()],
    pub(crate) reload_failures: Family<FileLabel, Counter>,
}

impl Metrics {
    /// A batch was stored.
    pub(crate) fn observe_stored(&self, records: u32, bytes: usize) {
        self.stored.inc();
        self.publish_records.inc_by(u64::from(records));
        self.publish_bytes.inc_by(bytes as u64);
    }

    /// A batch, or the opening of a publisher, was refused.
    pub fn observe_refused(&self, code: ErrorCode) {
        self.refused
            .get_or_create(&ResultLabel { result: code.name() })
            .inc();
    }

    /// An ack was handed to QUIC, `nanoseconds` after its batch was read.
    pub fn observe_ack(&self, nanoseconds: u64) {
        self.publish_ack.observe(nanoseconds);
    }

    /// Batches were sent, `nanoseconds` after the oldest of them was stored. Only a reader that has once caught up gives that time.
    pub(crate) fn observe_delivered(&self, records: u64, bytes: u64, nanoseconds: Option<u64>) {
        self.subscribe_records.inc_by(records);
        self.subscribe_bytes.inc_by(bytes);
        if let Some(nanoseconds) = nanoseconds {
            self.delivery.observe(nanoseconds);
        }
    }

    /// Bytes were read from a log through a cursor that does not count them itself.
    pub fn observe_log_read(&self, bytes: u64) {
        self.log.read_bytes.inc_by(bytes);
    }

    /// A reader with such a cursor has met a gap.
    pub(crate) fn observe_gap(&self, gap: Gap) {
        self.log.observe_read(&Read::Gap(gap));
    }

    /// A QUIC stream is forwarded to another broker.
    pub fn observe_forwarded_stream(&self) {
        self.cluster.forwarded_streams.inc();
    }

    /// Bytes of such a stream were copied.
    pub fn observe_forwarded_bytes(&self, bytes: u64) {
        self.cluster.forwarded_bytes.inc_by(bytes);
    }

    /// Requests were shed, because their responders are overloaded.
    pub fn observe_shed(&self, requests: u64) {
        self.shed_requests.inc_by(requests);
    }

    /// A limit was reached.
    pub fn observe_limit(&self, limit: Limit) {
        self.limited[limit as usize].inc();
    }

    /// A changed file could not be used.
    pub(crate) fn observe_reload_failure(&self, file: WatchedFile) {
        self.reload_failures
            .get_or_create(&FileLabel { file: file.name() })
            .inc();
    }
}

/// Limits whose refusals are counted.
#[derive(Clone, Copy, Debug)]
pub enum Limit {
    Retry,
    Handshakes,
    Connections,
    ConnectionsPerIdentity,
    TcpSockets,
    Unauthenticated,
    Streams,
    Publishers,
    Subscriptions,
    KafkaGroups,
    Forwarding,
}

impl Limit {
    pub(crate) const ALL: [Self; 11] = [
        Self::Retry,
        Self::Handshakes,
        Self::Connections,
        Self::ConnectionsPerIdentity,
        Self::TcpSockets,
        Self::Unauthenticated,
        Self::Streams,
        Self::Publishers,
        Self::Subscriptions,
        Self::KafkaGroups,
        Self::Forwarding,
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Retry => "retry",
            Self::Handshakes => "handshakes",
            Self::Connections => "connections",
            Self::ConnectionsPerIdentity => "connections_per_identity",
            Self::TcpSockets => "tcp_sockets",
            Self::Unauthenticated => "unauthenticated",
            Self::Streams => "streams",
            Self::Publishers => "publishers",
            Self::Subscriptions => "subscriptions",
            Self::KafkaGroups => "kafka_groups",
            Self::Forwarding => "forwarding",
        }
    }
}

/// What shards hold in memory. Each kind has a limit of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemoryKind {
    Records,
    /// Groups, named subscriptions and all other control state.
    Groups,
    Postponed,
    Ids,
}

impl MemoryKind {
    pub(crate) const ALL: [Self; 4] = [Self::Records, Self::Groups, Self::Postponed, Self::Ids];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Records => "records",
            Self::Groups => "groups",
            Self::Postponed => "postponed",
            Self::Ids => "ids",
        }
    }
}

/// Files that are read again when they change.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WatchedFile {
    Certificate,
    AdminToken,
}

impl WatchedFile {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Certificate => "certificate",
            Self::AdminToken => "admin_token",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct ResultLabel {
    pub(crate) result: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct FileLabel {
    pub(crate) file: &'static str,
}
