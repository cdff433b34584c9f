//! Sums that streams and connections keep themselves, and report when the metrics are read.

use std::time::Duration;

use felix_catalogue::SlowSubscriberPolicy;

/// Records dropped for one stream and policy since the broker started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Dropped {
    pub(crate) stream: String,
    pub(crate) policy: SlowSubscriberPolicy,
    pub(crate) records: u64,
}

/// Sums over all connections, past and present.
#[derive(Clone, Copy, Debug, Default)]
pub struct QuicTotals {
    pub sent_packets: u64,
    pub lost_packets: u64,
    pub congestion_events: u64,
    pub black_holes: u64,
    /// Sent and received over each transport.
    pub udp_bytes: u64,
    pub tcp_bytes: u64,
    /// Number of the present connections that are over TCP.
    pub tcp_connections: u64,
    /// Of the present connections over UDP, in bytes.
    pub smallest_mtu: u64,
    /// Of the present connections over UDP, in bytes.
    pub largest_mtu: u64,
}

/// Sums over the past and present connections of one lane.
#[derive(Clone, Copy, Debug, Default)]
pub struct LaneTotals {
    /// Number of open connections.
    pub connections: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    /// How long the lane's thread has been busy.
    pub(crate) busy: Duration,
}

/// What the connections of clients use at present.
pub struct ConnectionUsage {
    pub quic: QuicTotals,
    pub lanes: Vec<LaneTotals>,
    pub limit: usize,
    pub used_ratio: f64,
    /// Bytes of the shares `send`, `receive` and `connections`.
    pub send: u64,
    pub receive: u64,
    pub memory: u64,
    /// Bytes that TCP sockets were charged beside the budget at their admission, and for large buffers.
    pub sockets: u64,
    pub large_buffers: u64,
}
