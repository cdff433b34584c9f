//! Sums up what all connections use, for the metrics and for the admission of new ones.

use std::sync::atomic::AtomicU64;

use felix_broker_service::{
    BrokerContext,
    metrics::{ConnectionUsage, Exposition},
};
use prometheus_client::metrics::{
    counter::{ConstCounter, Counter},
    family::Family,
    gauge::ConstGauge,
};
use tokio::runtime::Handle;

use super::Connections;

/// Sums over all connections, past and present.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct QuicTotals {
    pub(super) sent_packets: u64,
    pub(super) lost_packets: u64,
    pub(super) congestion_events: u64,
    pub(super) black_holes: u64,
    /// Sent and received over each transport.
    pub(super) udp_bytes: u64,
    pub(super) tcp_bytes: u64,
    /// Number of the present connections that are over TCP.
    pub(super) tcp_connections: u64,
    /// Of the present connections over UDP, in bytes.
    pub(super) smallest_mtu: u64,
    /// Of the present connections over UDP, in bytes.
    pub(super) largest_mtu: u64,
}

/// Sums over the past and present connections of one lane.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LaneTotals {
    /// Number of open connections.
    pub(super) connections: u64,
    pub(super) received_bytes: u64,
    pub(super) sent_bytes: u64,
}

impl Connections {
    /// How near the broker is to any of its limits of connections and open shards, from 0 to 1.
    pub fn used_ratio(&self, context: &BrokerContext) -> f64 {
        self.permits.used_ratio().max(context.open_shards_ratio())
    }

    /// Their part of the memory, for the metrics.
    pub fn usage(&self) -> ConnectionUsage {
        let (send, receive) = self.windows();
        ConnectionUsage {
            send,
            receive,
            sockets: self.permits.small_sockets.count() as u64,
            large_buffers: self.permits.buffers.used(),
        }
    }

    /// Adds the series of the connections and of their `lanes` to a scrape.
    pub fn expose(&self, context: &BrokerContext, lanes: &[Handle], out: &mut Exposition) {
        let totals = self.totals();
        let open = totals.lanes.iter().map(|lane| lane.connections).sum();
        let gauge = |value: u64| ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
        out.add("felix_connections", gauge(open));
        out.add("felix_connections_limit", gauge(self.permits.limit() as u64));
        out.add(
            "felix_connections_used_ratio",
            ConstGauge::new(self.used_ratio(context)),
        );
        expose_quic(&totals.quic, open, out);
        expose_lanes(&totals.lanes, lanes, out);
    }
}

fn expose_quic(quic: &QuicTotals, open: u64, out: &mut Exposition) {
    let by_transport = |udp, tcp| [([("transport", "udp")], udp), ([("transport", "tcp")], tcp)];
    let tcp = quic.tcp_connections;
    out.add_gauges(
        "felix_transport_connections",
        by_transport(open.saturating_sub(tcp), tcp),
    );
    out.add_counters(
        "felix_transport_bytes_total",
        by_transport(quic.udp_bytes, quic.tcp_bytes),
    );
    out.add(
        "felix_quic_sent_packets_total",
        ConstCounter::new(quic.sent_packets),
    );
    out.add(
        "felix_quic_lost_packets_total",
        ConstCounter::new(quic.lost_packets),
    );
    out.add(
        "felix_quic_congestion_events_total",
        ConstCounter::new(quic.congestion_events),
    );
    out.add(
        "felix_quic_black_holes_total",
        ConstCounter::new(quic.black_holes),
    );
    let mtus = [
        ([("stat", "min")], quic.smallest_mtu),
        ([("stat", "max")], quic.largest_mtu),
    ];
    out.add_gauges("felix_quic_mtu_bytes", mtus);
}

fn expose_lanes(lanes: &[LaneTotals], runtimes: &[Handle], out: &mut Exposition) {
    let series = |value: fn(&LaneTotals) -> u64| {
        lanes
            .iter()
            .enumerate()
            .map(move |(lane, totals)| ([("lane", lane)], value(totals)))
    };
    out.add_gauges("felix_lane_connections", series(|lane| lane.connections));
    out.add_counters(
        "felix_lane_received_bytes_total",
        series(|lane| lane.received_bytes),
    );
    out.add_counters("felix_lane_sent_bytes_total", series(|lane| lane.sent_bytes));
    let busy = Family::<_, Counter<f64, AtomicU64>>::default();
    for (lane, runtime) in runtimes.iter().enumerate() {
        // A lane's runtime has a single worker. In an embedded broker this is the first worker of the caller's runtime.
        let time = runtime.metrics().worker_total_busy_duration(0);
        busy.get_or_create(&[("lane", lane)]).inc_by(time.as_secs_f64());
    }
    out.add("felix_lane_busy_seconds_total", busy);
}
