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
pub(crate) struct QuicTotals {
    pub(crate) sent_packets: u64,
    pub(crate) lost_packets: u64,
    pub(crate) congestion_events: u64,
    pub(crate) black_holes: u64,
    /// Sent and received over each transport.
    pub(crate) udp_bytes: u64,
    pub(crate) tcp_bytes: u64,
    /// Number of the present connections that are over TCP.
    pub(crate) tcp_connections: u64,
    /// Of the present connections over UDP, in bytes.
    pub(crate) smallest_mtu: u64,
    /// Of the present connections over UDP, in bytes.
    pub(crate) largest_mtu: u64,
}

/// Sums over the past and present connections of one lane.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LaneTotals {
    /// Number of open connections.
    pub(crate) connections: u64,
    pub(crate) received_bytes: u64,
    pub(crate) sent_bytes: u64,
    /// How long the lane's thread has been busy.
    pub(crate) busy: Duration,
}

/// What the connections of clients use at present.
pub(crate) struct ConnectionUsage {
    pub(crate) quic: QuicTotals,
    pub(crate) lanes: Vec<LaneTotals>,
    pub(crate) limit: usize,
    pub(crate) used_ratio: f64,
    /// Bytes of the shares `send`, `receive` and `connections`.
    pub(crate) send: u64,
    pub(crate) receive: u64,
    pub(crate) memory: u64,
    /// Bytes that TCP sockets were charged beside the budget at their admission, and for large buffers.
    pub(crate) sockets: u64,
    pub(crate) large_buffers: u64,
}
