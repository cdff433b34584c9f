//! Renders the text of `/metrics` from the broker's counters and from its present state.

mod cluster;
mod discarded;
mod dropped;
mod groups;
mod source;
mod storage;
mod streams;
mod teams;
mod transactions;

use felix_core::Dropped;
use felix_wire::ErrorCode;
use prometheus_client::{encoding::EncodeLabelSet, metrics::gauge::ConstGauge, registry::Registry};

pub(crate) use dropped::DropMetrics;
pub(crate) use groups::GroupMetrics;
pub(crate) use streams::StreamMetrics;

use crate::{
    auth::metrics::AccessMetrics,
    base::metrics::{
        FileLabel, Limit, MemoryKind, Metrics, ResultLabel, WatchedFile,
        exposition::{counters, gauges, register},
        table::*,
    },
    cluster::report::ClusterGauges,
    net::{mtu::DatagramSizes, udp::Buffers},
    shards::{discarded_jobs::DiscardsByGroup, memory_report::StreamMemory, storage_report::StorageReport},
    subscriptions::committed_offsets::Lag,
};

/// The state of the broker at the time of a scrape.
#[derive(Debug)]
pub(crate) struct Scrape {
    pub(crate) cluster_id: String,
    pub(crate) broker_id: String,
    pub(crate) uptime_seconds: u64,
    pub(crate) ready: bool,
    pub(crate) subscriptions: u64,
    pub(crate) publishers: u64,
    pub(crate) streams: u64,
    pub(crate) catalogue_version: u64,
    pub(crate) ring_bytes: u64,
    pub(crate) memory: Vec<MemoryShare>,
    pub(crate) socket_memory: Vec<MemoryShare>,
    pub(crate) stream_memory: Vec<StreamMemory>,
    pub(crate) buffers: Buffers,
    /// By port, the packets that the kernel has dropped.
    pub(crate) udp_dropped: Vec<(&'static str, u64)>,
    pub(crate) sizes: DatagramSizes,
    pub(crate) certificate_expiry_seconds: i64,
    pub(crate) certificate_remaining_ratio: f64,
    /// By stream, the records that subscriptions have dropped.
    pub(crate) dropped: Vec<(String, Dropped)>,
    /// By stream, the batches that its rate limit has delayed or refused.
    pub(crate) throttled: Vec<(String, u64)>,
    pub(crate) storage: StorageReport,
    pub(crate) teams: teams::TeamSeries,
    pub(crate) transactions: transactions::TransactionSeries,
    pub(crate) cluster: ClusterGauges,
    pub(crate) access: AccessMetrics,
    pub(crate) stream_series: Vec<streams::StreamSeries>,
    pub(crate) lags: Vec<Lag>,
    pub(crate) groups: Vec<groups::GroupSeries>,
    pub(crate) discards: DiscardsByGroup,
    /// The name of each identity provider, and the seconds since its keys were fetched.
    pub(crate) key_ages: Vec<(String, u64)>,
}

/// One share of the memory budget, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemoryShare {
    pub(crate) name: &'static str,
    pub(crate) budget: u64,
    pub(crate) used: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct InfoLabels {
    version: &'static str,
    cluster_id: String,
    broker_id: String,
}

impl Metrics {
    /// The metrics of `registry` and all of the service, in the OpenMetrics text format.
    pub(crate) fn render(&self, mut registry: Registry, scrape: &Scrape) -> String {
        self.register_counters(&mut registry);
        register_broker(&mut registry, scrape);
        register_memory(&mut registry, scrape);
        register_network(&mut registry, scrape);
        register_sizes(&mut registry, scrape.sizes);
        dropped::register_dropped(&mut registry, &scrape.dropped);
        register_throttled(&mut registry, &scrape.throttled);
        streams::register_streams(&mut registry, &scrape.stream_series);
        register_lags(&mut registry, &scrape.lags);
        groups::register_groups(&mut registry, &scrape.groups);
        discarded::register_discarded(&mut registry, &scrape.discards, &scrape.groups);
        register_access(&mut registry, &scrape.access, &scrape.key_ages);
        cluster::register_cluster(&mut registry, &self.cluster, &scrape.cluster);
        storage::register_storage(&mut registry, &self.log, &scrape.storage);
        scrape.teams.register(&mut registry);
        scrape.transactions.register(&mut registry);
        let mut text = String::new();
        // Writing to a string does not fail.
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap_or_default();
        text
    }

    fn register_counters(&self, registry: &mut Registry) {
        // Each result has its series from the start, because Prometheus cannot see the first increase of a series that appears at 1.
        let refused = ErrorCode::ALL.iter().map(|code| {
            let label = ResultLabel { result: code.name() };
            let batches = self.refused.get(&label).map_or(0, |refused| refused.get());
            (label, batches)
        });
        let stored = (ResultLabel { result: "stored" }, self.stored.get());
        register(registry, &PUBLISH_REQUESTS, counters(refused.chain([stored])));
        register(registry, &PUBLISH_RECORDS, self.publish_records.clone());
        register(registry, &PUBLISH_BYTES, self.publish_bytes.clone());
        register(
            registry,
            &PUBLISH_HELD_BACK,
            self.publish_held_back_seconds.clone(),
        );
        register(
            registry,
            &SUBSCRIBE_HELD_BACK,
            self.subscribe_held_back_seconds.clone(),
        );
        register(registry, &SUBSCRIBE_RECORDS, self.subscribe_records.clone());
        register(registry, &SUBSCRIBE_BYTES, self.subscribe_bytes.clone());
        register(registry, &UNPACKED_BYTES, self.unpacked_bytes.clone());
        register(registry, &CONDITIONS, self.conditions.clone());
        register(registry, &GETS, self.gets.clone());
        register(
            registry,
            &KEY_SEARCH_READ_BYTES,
            self.key_search_read_bytes.clone(),
        );
        register(registry, &KEY_SEARCH_BYTES, self.key_search_bytes.clone());
        register(registry, &PUBLISH_ACK, self.publish_ack.clone());
        register(registry, &DELIVERY, self.delivery.clone());
        register(registry, &SHED_REQUESTS, self.shed_requests.clone());
        register(
            registry,
            &CLOSED_IDLE_PUBLISHERS,
            self.closed_idle_publishers.clone(),
        );
        let limited = Limit::ALL.map(|limit| ([("limit", limit.name())], self.limited[limit as usize].get()));
        register(registry, &LIMITED, counters(limited));
        let short =
            MemoryKind::ALL.map(|kind| ([("kind", kind.name())], self.memory_short[kind as usize].get()));
        register(registry, &MEMORY_SHORT, counters(short));
        for file in [WatchedFile::Certificate, WatchedFile::AdminToken] {
            // Create the series at 0, because Prometheus cannot see the first increase of a series that appears at 1.
            drop(
                self.reload_failures
                    .get_or_create(&FileLabel { file: file.name() }),
            );
        }
        register(registry, &RELOAD_FAILURES, self.reload_failures.clone());
    }
}

fn register_broker(registry: &mut Registry, scrape: &Scrape) {
    let info = InfoLabels {
        version: env!("CARGO_PKG_VERSION"),
        cluster_id: scrape.cluster_id.clone(),
        broker_id: scrape.broker_id.clone(),
    };
    register(registry, &INFO, gauges([(info, 1)]));
    register(registry, &UPTIME, gauge(scrape.uptime_seconds));
    register(registry, &READY, gauge(u64::from(scrape.ready)));
    register(registry, &SUBSCRIPTIONS, gauge(scrape.subscriptions));
    register(registry, &PUBLISHERS, gauge(scrape.publishers));
    register(registry, &STREAMS, gauge(scrape.streams));
    register(registry, &CATALOGUE_VERSION, gauge(scrape.catalogue_version));
    register(
        registry,
        &CERTIFICATE_EXPIRY,
        ConstGauge::new(scrape.certificate_expiry_seconds),
    );
    register(
        registry,
        &CERTIFICATE_REMAINING,
        ConstGauge::new(scrape.certificate_remaining_ratio),
    );
}

fn register_memory(registry: &mut Registry, scrape: &Scrape) {
    register(registry, &RING_BYTES, gauge(scrape.ring_bytes));
    let shares = |value: fn(&MemoryShare) -> u64| {
        gauges(
            scrape
                .memory
                .iter()
                .map(|share| ([("share", share.name)], value(share))),
        )
    };
    register(registry, &MEMORY_BUDGET, shares(|share| share.budget));
    register(registry, &MEMORY_USED, shares(|share| share.used));
    let parts = |value: fn(&MemoryShare) -> u64| {
        let parts = scrape.socket_memory.iter();
        gauges(parts.map(|part| ([("part", part.name)], value(part))))
    };
    register(registry, &SOCKET_MEMORY_LIMIT, parts(|part| part.budget));
    register(registry, &SOCKET_MEMORY_USED, parts(|part| part.used));
    let streams = scrape.stream_memory.iter().map(|held| {
        let labels = [
            ("stream", held.stream.clone()),
            ("kind", held.kind.name().to_owned()),
        ];
        (labels, held.bytes)
    });
    register(registry, &STREAM_MEMORY, gauges(streams));
}

fn register_network(registry: &mut Registry, scrape: &Scrape) {
    let directions = [("receive", scrape.buffers.receive), ("send", scrape.buffers.send)];
    let label = |direction| [("direction", direction)];
    register(
        registry,
        &UDP_ASKED,
        gauges(directions.map(|(name, buffer)| (label(name), buffer.asked))),
    );
    register(
        registry,
        &UDP_GRANTED,
        gauges(directions.map(|(name, buffer)| (label(name), buffer.granted))),
    );
    let dropped = scrape
        .udp_dropped
        .iter()
        .map(|&(port, packets)| ([("port", port)], packets));
    register(registry, &UDP_DROPPED, counters(dropped));
}

fn register_sizes(registry: &mut Registry, sizes: DatagramSizes) {
    let limits = [("loopback", sizes.loopback), ("elsewhere", sizes.largest)];
    register(
        registry,
        &QUIC_MTU_LIMIT,
        gauges(limits.map(|(peer, size)| ([("peer", peer)], u64::from(size)))),
    );
    register(registry, &LARGE_ARRIVE, gauge(u64::from(sizes.probe_succeeded)));
}

fn register_throttled(registry: &mut Registry, throttled: &[(String, u64)]) {
    let series = throttled
        .iter()
        .map(|(stream, batches)| ([("stream", stream.clone())], *batches));
    register(registry, &THROTTLED, counters(series));
}

fn gauge(value: u64) -> ConstGauge<i64> {
    ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX))
}

fn register_access(registry: &mut Registry, counted: &AccessMetrics, key_ages: &[(String, u64)]) {
    register(registry, &AUTHENTICATIONS, counted.authentications.clone());
    register(registry, &FORBIDDEN, counted.forbidden.clone());
    let ages = key_ages
        .iter()
        .map(|(name, age)| ([("issuer", name.clone())], *age));
    register(registry, &KEYS_AGE, gauges(ages));
}

fn register_lags(registry: &mut Registry, lags: &[Lag]) {
    let series = |lag: &Lag| {
        (
            [("stream", lag.stream.clone()), ("name", lag.name.clone())],
            lag.records,
        )
    };
    register(registry, &LAG, gauges(lags.iter().map(series)));
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::{net::udp::Buffer, peers::replication::PeerTransport};

    fn scrape() -> Scrape {
        let buffer = Buffer { asked: 8, granted: 4 };
        let mut storage = StorageReport::default();
        storage.bytes.push(("orders".into(), 9));
        Scrape {
            storage,
            teams: teams::TeamSeries::example(),
            transactions: transactions::tests::example(),
            cluster: ClusterGauges {
                transports: vec![PeerTransport {
                    name: "b1".into(),
                    is_tcp: true,
                }],
                ..ClusterGauges::default()
            },
            key_ages: vec![("company".into(), 4)],
            access: AccessMetrics::default(),
            lags: vec![Lag {
                stream: "orders".into(),
                name: "billing".into(),
                records: 3,
            }],
            groups: vec![
                groups::GroupSeries::new("orders", "billing").stopped(felix_admin::StopReason::FailedJobs),
            ],
            discards: DiscardsByGroup::new(),
            stream_series: vec![streams::StreamSeries {
                oldest_id_age: Some(16),
                ..streams::StreamSeries::default()
            }],
            udp_dropped: vec![("peer", 15)],
            cluster_id: "c".into(),
            broker_id: "b".into(),
            uptime_seconds: 1,
            ready: true,
            socket_memory: vec![MemoryShare {
                name: "large",
                budget: 8,
                used: 2,
            }],
            subscriptions: 3,
            publishers: 4,
            streams: 5,
            catalogue_version: 6,
            ring_bytes: 7,
            memory: vec![MemoryShare {
                name: "rings",
                budget: 9,
                used: 8,
            }],
            stream_memory: vec![StreamMemory {
                stream: "jobs".into(),
                kind: MemoryKind::Postponed,
                bytes: 17,
            }],
            buffers: Buffers {
                receive: buffer,
                send: buffer,
            },
            sizes: DatagramSizes {
                loopback: 6500,
                initial: 1200,
                largest: 1452,
                probe_succeeded: true,
            },
            certificate_expiry_seconds: -10,
            certificate_remaining_ratio: 0.25,
            throttled: vec![("s".into(), 4)],
            dropped: vec![(
                "s".into(),
                Dropped {
                    drop_new: 0,
                    drop_old: 11,
                },
            )],
        }
    }

    #[test]
    fn the_table_and_the_exposition_agree() {
        let metrics = Metrics::default();
        metrics.observe_refused(ErrorCode::UnknownStream);
        let text = metrics.render(Registry::default(), &scrape());
        let mut exposed = BTreeSet::new();
        for line in text.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
            let (name, kind) = line.split_once(' ').unwrap();
            let ending = if kind == "counter" { "_total" } else { "" };
            exposed.insert((format!("{name}{ending}"), kind.to_owned()));
        }
        let documented = TABLE
            .iter()
            .filter(|row| !row.is_from_above)
            .map(|row| (row.name.to_owned(), row.kind.to_owned()))
            .collect();
        assert_eq!(exposed, documented);
    }

    #[test]
    fn values_stand_where_they_belong() {
        let metrics = Metrics::default();
        metrics.observe_stored(64, 1000);
        metrics.observe_refused(ErrorCode::RecordTooLarge);
        let text = metrics.render(Registry::default(), &scrape());
        for line in [
            "felix_subscribe_dropped_total{stream=\"s\",policy=\"drop_old\"} 11",
            "felix_publish_requests_total{result=\"stored\"} 1",
            "felix_publish_requests_total{result=\"RecordTooLarge\"} 1",
            "felix_publish_requests_total{result=\"Overloaded\"} 0",
            "felix_publish_records_total 64",
            "felix_memory_short_seconds_total{kind=\"ids\"} 0",
            "felix_stream_memory_bytes{stream=\"jobs\",kind=\"postponed\"} 17",
            "felix_udp_buffer_granted_bytes{direction=\"send\"} 4",
            "felix_udp_receive_dropped_packets_total{port=\"peer\"} 15",
            "felix_peer_transport{peer=\"b1\",transport=\"tcp\"} 1",
            "felix_peer_transport{peer=\"b1\",transport=\"udp\"} 0",
            "felix_tls_certificate_expiry_seconds -10",
            "felix_tls_certificate_remaining_ratio 0.25",
            "felix_quic_mtu_limit_bytes{peer=\"elsewhere\"} 1452",
            "felix_udp_large_datagrams_arrive 1",
            concat!(
                "felix_broker_info{version=\"",
                env!("CARGO_PKG_VERSION"),
                "\",cluster_id=\"c\",broker_id=\"b\"} 1"
            ),
        ] {
            assert!(
                text.lines().any(|found| found == line),
                "{line} is not in\n{text}"
            );
        }
    }
}
