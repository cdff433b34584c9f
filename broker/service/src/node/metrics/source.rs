//! Reads the present state of all parts of the broker when the metrics are scraped.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use felix_admin::{Group, Transaction};
use felix_wire::StreamClass;

use super::{MemoryShare, Scrape, streams::Reading, teams::TeamSeries, transactions::TransactionSeries};
use crate::{
    auth::providers,
    base::{
        memory::Budget,
        metrics::{ConnectionUsage, Exposition},
    },
    cluster::report::ClusterGauges,
    node::Node,
    shards::{
        memory_report,
        storage_report::StorageReport,
        streams::{MAX_SERIES, Stream},
    },
    subscriptions::{committed_offsets, group_admin},
};

impl Node {
    /// The text of `/metrics`. The arguments are the state of the front ends: their own series, their memory, Kafka's groups by stream,
    /// and its transactions with the oldest first.
    pub fn render_metrics(
        &self,
        exposition: Exposition,
        totals: ConnectionUsage,
        kafka_groups: BTreeMap<String, Vec<Group>>,
        transactions: &[Transaction],
    ) -> String {
        let context = &self.context;
        let catalogue = context.catalogue.current();
        let held = context.memory.used();
        let beside_rings = context.catalogue.streams().bytes_beside_rings()
            + context.memory.held_by_writes()
            + context.memory.log_buffers();
        let streams = context.catalogue.streams().all();
        let groups = streams
            .iter()
            .map(|stream| (stream.name().to_string(), group_admin::list(stream)))
            .chain(kafka_groups);
        let in_memory = streams
            .iter()
            .filter(|stream| stream.class() == StreamClass::Memory);
        let dropped = in_memory.map(|stream| (stream.name().clone(), stream.dropped()));
        let now = context.clock.now();
        let readings = streams.iter().map(|stream| Reading::take(stream, now)).collect();
        context.metrics.render(
            exposition.into_registry(),
            &Scrape {
                cluster_id: context.identity.cluster_id.clone(),
                broker_id: context.identity.broker_id.clone(),
                uptime_seconds: context.clock.uptime().as_secs(),
                ready: self.readiness.is_ready(),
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
                certificate_expiry_seconds: self.certificates.seconds_left(),
                certificate_remaining_ratio: self.certificates.ratio_left(),
                dropped: self.drop_metrics.series(dropped),
                throttled: most_throttled(&streams),
                key_ages: providers::key_ages(&catalogue, context.sessions.policies.now()),
                cluster: ClusterGauges {
                    forwarded_streams: context.forwarding.streams.count(),
                    ..ClusterGauges::of(context.cluster.as_deref(), &context.catalogue, &catalogue)
                },
                access: self.access_metrics.clone(),
                stream_series: self.stream_metrics.series(readings, context.clock.uptime()),
                lags: committed_offsets::lags(context.catalogue.streams()),
                groups: self.group_metrics.series(groups),
                discards: context
                    .discarded_jobs
                    .of_streams(|name| catalogue.streams().contains_key(name)),
                teams: TeamSeries::of(&catalogue, &streams),
                transactions: TransactionSeries::of(&streams, transactions, now),
                storage: StorageReport::of(context.catalogue.streams()),
            },
        )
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
            part(
                "requests",
                memory.requests,
                self.pools.kafka_requests.count() as u64,
            ),
        ]
    }

    fn memory_shares(&self, rings: u64, connections: &ConnectionUsage) -> Vec<MemoryShare> {
        let context = &self.context;
        let handshakes = Budget::handshakes_used(self.pools.handshakes.count());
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
            share("in_flight", budget.in_flight, self.pools.in_flight.count() as u64),
            share("send", budget.send, connections.send),
            share("receive", budget.receive, connections.receive),
            share(
                "connections",
                budget.connections,
                context.connection_share.used() as u64,
            ),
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
