//! The counters of a broker with peers: forwarding, repairs, failovers and leader transfers.

use prometheus_client::metrics::counter::Counter;

use super::LatencyHistogram;

#[derive(Debug, Default)]
pub(crate) struct ClusterMetrics {
    pub(crate) forwarded_streams: Counter,
    pub(crate) forwarded_bytes: Counter,
    pub(crate) peers_refused: Counter,
    pub(crate) tcp_fallbacks: Counter,
    pub(crate) abandoned_records: Counter,
    pub(crate) repaired_batches: Counter,
    pub(crate) failovers: Counter,
    pub(crate) leader_transfers: Counter,
    pub(crate) failover_seconds: LatencyHistogram,
}
