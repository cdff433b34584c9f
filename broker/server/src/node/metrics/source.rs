//! Reads the present state of all parts of the broker when the metrics are scraped.

use std::{
    cmp::Reverse,
    sync::{Arc, Weak},
};

use tokio::runtime::Handle;

use super::{
    GroupMetrics, MemoryShare, Scrape, StreamMetrics, streams::Reading, teams::TeamSeries,
    transactions::TransactionSeries,
};
use crate::{
    auth::{metrics::AccessMetrics, providers},
    base::{
        memory::Budget,
        metrics::{LaneTotals, QuicTotals},
        pool::Pool,
        tls::Certificates,
    },
    cluster::report::ClusterGauges,
    context::BrokerContext,
    kafka::coordinator::Coordinator,
    net::{mtu::DatagramSizes, udp::BufferHandle},
    node::readiness::Readiness,
    peers::requests::Bounds,
    shards::{
        memory_report,
        storage_report::StorageReport,
        streams::{MAX_SERIES, Stream},
    },
    subscriptions::{committed_offsets, group_admin},
};

/// The parts of the broker whose state the metrics show.
pub(crate) struct MetricsSource {
    pub(crate) context: Arc<BrokerContext>,
    pub(crate) connections: Box<dyn Fn() -> ConnectionUsage + Send + Sync>,
    pub(crate) readiness: Arc<Readiness>,
    pub(crate) access: AccessMetrics,
    pub(crate) streams: StreamMetrics,
    pub(crate) groups: GroupMetrics,
    pub(crate) kafka: Arc<Coordinator>,
    pub(crate) lanes: Vec<Handle>,
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) in_flight: Pool,
    pub(crate) kafka_requests: Pool,
    pub(crate) handshakes: Pool,
    pub(crate) sizes: DatagramSizes,
    /// Weak, because the port has to be free once the broker has stopped.
    pub(crate) client_sockets: Weak<BufferHandle>,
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

impl MetricsSource {
    /// The text of `/metrics`. The lag of Kafka's groups needs the `bounds` of other brokers' shards.
    pub(crate) fn render(&self, bounds: Vec<Bounds>) -> String {
        let context = &self.context;
        let catalogue = context.catalogue.current();
        let totals = (self.connections)();
        let held = context.memory.used();
        let beside_rings = context.catalogue.streams().bytes_beside_rings()
            + context.memory.held_by_writes()
            + context.memory.log_buffers();
        let streams = context.catalogue.streams().all();
        let groups = streams
            .iter()
            .map(|stream| (stream.name().to_string(), group_admin::list(stream)))
            .chain(self.kafka.groups_for_metrics(bounds));
        let now = context.clock.now();
        let readings = streams.iter().map(|stream| Reading::take(stream, now)).collect();
        let transactions = self.kafka.local_transactions().unwrap_or_default();
        context.metrics.render(&Scrape {
            cluster_id: context.identity.cluster_id.clone(),
            broker_id: context.identity.broker_id.clone(),
            uptime_seconds: context.clock.uptime().as_secs(),
            ready: self.readiness.is_ready(),
            connections: totals.lanes.iter().map(|lane| lane.connections).sum(),
            connection_limit: totals.limit as u64,
            connections_used_ratio: totals.used_ratio,
            subscriptions: context.subscriptions.count() as u64,
            publishers: context.publishers.count() as u64,
            streams: catalogue.streams().len() as u64,
            catalogue_version: catalogue.version(),
            ring_bytes: held.saturating_sub(beside_rings),
            memory: self.memory_shares(held, &totals),
            socket_memory: self.socket_memory(&totals),
            stream_memory: memory_report::largest(context.catalogue.streams()),
            buffers: **context.buffers.load(),
            udp_dropped: self.udp_dropped(),
            sizes: self.sizes,
            quic: totals.quic,
            lanes: self.lanes.iter().zip(totals.lanes).map(with_busy_time).collect(),
            certificate_expiry_seconds: self.certificates.seconds_left(),
            certificate_remaining_ratio: self.certificates.ratio_left(),
            dropped: context.catalogue.streams().dropped(),
            throttled: most_throttled(&streams),
            key_ages: providers::key_ages(&catalogue, context.sessions.policies.now()),
            cluster: ClusterGauges {
                forwarded_streams: context.forwarding.streams.count(),
                ..ClusterGauges::of(context.cluster.as_deref(), &context.catalogue, &catalogue)
            },
            access: self.access.clone(),
            stream_series: self.streams.series(readings, context.clock.uptime()),
            lags: committed_offsets::lags(context.catalogue.streams()),
            groups: self.groups.series(groups),
            teams: TeamSeries::of(&catalogue, &streams),
            transactions: TransactionSeries::of(&streams, &transactions, now),
            storage: StorageReport::of(context.catalogue.streams()),
        })
    }

    /// Empty where the system does not count dropped packets.
    fn udp_dropped(&self) -> Vec<(&'static str, u64)> {
        let client = self.client_sockets.upgrade();
        let peer = self.context.cluster.as_ref().map(|cluster| &cluster.port.buffers);
        [("client", client.as_deref()), ("peer", peer)]
            .into_iter()
            .filter_map(|(port, sockets)| Some((port, sockets?.dropped_packets().ok()?)))
            .collect()
    }

    fn socket_memory(&self, connections: &ConnectionUsage) -> Vec<MemoryShare> {
        let memory = self.context.budget.sockets;
        let part = |name, budget, used| MemoryShare { name, budget, used };
        vec![
            part("small", memory.small, connections.sockets),
            part("large", memory.large, connections.large_buffers),
            part("requests", memory.requests, self.kafka_requests.count() as u64),
        ]
    }

    fn memory_shares(&self, rings: u64, connections: &ConnectionUsage) -> Vec<MemoryShare> {
        let context = &self.context;
        let handshakes = Budget::handshakes_used(self.handshakes.count());
        let budget = &context.budget;
        let share = |name, budget, used| MemoryShare { name, budget, used };
        let peers = context.cluster.as_ref().map(|cluster| {
            share(
                "peers",
                budget.peers,
                (context.forwarding.memory.count() + cluster.replication.waiting_bytes()) as u64,
            )
        });
        let shares = [
            share("rings", budget.rings, rings),
            share("in_flight", budget.in_flight, self.in_flight.count() as u64),
            share("send", budget.send, connections.send),
            share("receive", budget.receive, connections.receive),
            share("connections", budget.connections, connections.memory),
            share("handshakes", budget.handshakes, handshakes),
        ];
        shares.into_iter().chain(peers).collect()
    }
}

/// How often each stream with a rate limit was throttled, for at most [`MAX_SERIES`] streams.
fn most_throttled(streams: &[Arc<Stream>]) -> Vec<(String, u64)> {
    let throttled = |stream: &Arc<Stream>| Some((Reverse(stream.throttled()?), stream.name().to_string()));
    let mut limited = Vec::from_iter(streams.iter().filter_map(throttled));
    limited.sort_unstable();
    let most = limited.into_iter().take(MAX_SERIES);
    most.map(|(Reverse(times), name)| (name, times)).collect()
}

/// Adds the busy time of the lane's runtime, which has a single worker. In an embedded broker this is the first worker of the caller's
/// runtime.
fn with_busy_time((runtime, totals): (&Handle, LaneTotals)) -> LaneTotals {
    let busy = runtime.metrics().worker_total_busy_duration(0);
    LaneTotals { busy, ..totals }
}
