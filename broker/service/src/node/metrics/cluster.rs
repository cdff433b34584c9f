//! The metrics of the cluster.

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};

use super::{gauge, register};
use crate::{
    base::metrics::{cluster::ClusterMetrics, table::*},
    cluster::report::ClusterGauges,
};

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct TransportLabels {
    peer: String,
    transport: &'static str,
}

pub(super) fn register_cluster(registry: &mut Registry, counted: &ClusterMetrics, figures: &ClusterGauges) {
    for (row, value) in [
        (&BROKERS, figures.brokers),
        (&BROKERS_UP, figures.brokers_up),
        (&LEADER, figures.leads.into()),
        (&MAJORITY, figures.has_majority.into()),
        (&SHARDS_LED, figures.shards_led),
        (&SHARDS_WAITING, figures.shards_waiting),
        (&FORWARDED_OPEN, figures.forwarded_streams),
        (&REPLICAS, figures.replicas),
        (&QUORUM_LEADERS, figures.leaders),
        (&UNDER_REPLICATED, figures.under_replicated),
        (&WITHOUT_LEADER, figures.without_leader),
        (&MOVING, figures.moving),
    ] {
        register(registry, row, gauge(value as u64));
    }
    register(registry, &REPLICATION_LAG, gauge(figures.lag_records));
    register(registry, &FORWARDED_STREAMS, counted.forwarded_streams.clone());
    register(registry, &FORWARDED_BYTES, counted.forwarded_bytes.clone());
    register(registry, &PEERS_REFUSED, counted.peers_refused.clone());
    register(registry, &TCP_FALLBACKS, counted.tcp_fallbacks.clone());
    register(registry, &ABANDONED, counted.abandoned_records.clone());
    register(registry, &REPAIRED, counted.repaired_batches.clone());
    register(registry, &FAILOVERS, counted.failovers.clone());
    register(registry, &LEADER_TRANSFERS, counted.leader_transfers.clone());
    register(registry, &FAILOVER_TIME, counted.failover_seconds.clone());
    let transports = Family::<TransportLabels, Gauge>::default();
    for peer in &figures.transports {
        for (transport, carries) in [("tcp", peer.is_tcp), ("udp", !peer.is_tcp)] {
            let peer = peer.name.clone();
            transports
                .get_or_create(&TransportLabels { peer, transport })
                .set(carries.into());
        }
    }
    register(registry, &PEER_TRANSPORT, transports);
}
