"""The overview: whether the clusters are up, whether data is at risk, who is behind and what is busy."""

from grafana_foundation_sdk.builders import common, stat, table, timeseries
from grafana_foundation_sdk.models import units
from grafana_foundation_sdk.models.dashboard import DynamicConfigValue

import conditions
import incidents
import stream
from layout import Layout, broker_starts, cluster_variables
from panels import BYTES_HELP, Column, colours, figures, graph, list_legend, tile, with_widths
from promql import by_stream, in_last_hour, of_brokers, of_clusters, rate, recent, with_cluster

# Series in a panel that ranks streams or subscribers.
TOP = 10


def build() -> Layout:
    # Releases have had this uid since they had only one dashboard for brokers.
    layout = Layout("felix-broker", "Overview", "Health and traffic of FelixClusters.", cluster_variables())
    layout.dashboard.annotation(broker_starts())
    layout.line(3, *availability(), data_at_risk(), conditions.count_of_failing())
    layout.line(3, conditions.count_of_backups(), *backlogs(), stream.dropped_records(of_brokers))
    layout.line(3, *warnings(), *counts())
    records, in_bytes, latency = (panel.legend(list_legend()) for panel in traffic())
    layout.line(6, incidents.firing_alerts(), incidents.missing_brokers(), conditions.failing(), widths=[10, 6, 8])
    layout.line(6, incidents.streams_that_drop(), records, latency, widths=[13, 5, 6])
    # The first screen ends here.
    lags, drops = (panel.legend(list_legend()) for panel in (largest_lags(), records_dropped()))
    layout.line(7, busiest_streams(), in_bytes, lags, drops, widths=[9, 5, 5, 5])
    return layout


def now(metric: str, *matchers: str) -> str:
    return recent(of_brokers(metric, *matchers))


def per_cluster(query: str) -> str:
    return f"max by (namespace, felix_cluster) ({query})"


def own_colours(panel: stat.Panel, legend: str, colour: str) -> stat.Panel:
    """Gives one figure of a tile another colour for values above 0."""
    return panel.override_by_name(legend, [DynamicConfigValue("thresholds", colours("green", **{colour: 1}).build())])


def availability() -> list[stat.Panel]:
    available = recent(of_clusters("felix_cluster_available"))
    # The brokers tell while the operator is away, and the operator while no broker answers.
    members, desired = with_cluster(now("felix_cluster_brokers")), recent(of_clusters("felix_cluster_desired_brokers"))
    up = per_cluster(f"{with_cluster(now('felix_cluster_brokers_up'))} or 0 * {desired}")
    expected = per_cluster(f"{members} or {desired}")
    restarting = per_cluster(f"{recent(of_clusters('felix_cluster_restarting'))} or 0 * {members}")
    offline = f"({now('felix_shards_waiting')} + {now('felix_quorum_shards_without_leader')}) * {now('felix_ready')}"
    away = tile(
        "Brokers away",
        "Brokers that should serve and do not. A planned restart takes one broker of a cluster at a time, which does not count "
        "as missing.",
        {"missing": f"sum(clamp_min({expected} - {up} - {restarting}, 0))", "restarting": f"sum({restarting})"},
    )
    return [
        tile(
            "Clusters down",
            "FelixClusters in which no broker or no majority serves, from the operator. The condition Available says why.",
            {"down": f"sum(1 - ({available}))"},
        ).thresholds(colours("green", red=1)),
        tile("Brokers", "Brokers that serve, and how many there should be.", {"up": f"sum({up})", "of": f"sum({expected})"}),
        own_colours(away.thresholds(colours("green", red=1)), "restarting", "blue"),
        tile(
            "Shards offline",
            "Shards that clients cannot use, because their only broker is away or they have no leader.",
            {"offline": f"sum({per_cluster(with_cluster(offline))})"},
        ).thresholds(colours("green", red=1)),
    ]


def data_at_risk() -> stat.Panel:
    stopped = now("felix_log_shards", 'state=~"failed|unreadable"')
    at_risk = tile(
        "Data at risk",
        "Quorum shards with fewer than three current replicas, as in each restart, and logs of shards that are damaged, failed "
        "or unreadable.",
        {
            "lack a replica": f"sum({now('felix_quorum_shards_short_of_copies')})",
            "damaged": f"sum({stopped} or {now('felix_log_damaged_shards')} or 0 * {now('felix_ready')})",
        },
    )
    return own_colours(at_risk.thresholds(colours("green", red=1)), "lack a replica", "orange")


def backlogs() -> list[stat.Panel]:
    used = f"1 - {now('felix_volume_free_bytes')} / {now('felix_volume_size_bytes')}"
    return [
        tile(
            "Fullest volume",
            "Used part of the fullest volume that holds logs. A full volume refuses records. No data without logs.",
            {"used": f"max({used} and on (namespace, pod) {now('felix_log_bytes')})"},
            units.PercentUnit,
        ).thresholds(colours("green", orange=0.85, red=0.95)),
        tile(
            "Replica lag",
            "Maximum number of records that a follower lacks in one quorum shard.",
            {"records": f"max({now('felix_replication_lag_records')})"},
        ).thresholds(colours("green", orange=10_000)),
        stream.group_lag(of_brokers),
        stream.subscriber_lag(of_brokers),
    ]


def warnings() -> list[stat.Panel]:
    unready_streams = recent(of_clusters("felix_cluster_streams", 'ready="false"'))
    return [
        tile(
            "Clusters not ready",
            "FelixClusters that are not as their spec says, also during a planned restart. The condition Ready says why.",
            {"not ready": f"sum(1 - {recent(of_clusters('felix_cluster_ready'))})"},
        ).thresholds(colours("green", yellow=1)),
        tile(
            "Streams not ready",
            "FelixStreams whose condition Ready does not hold, from the operator. The condition says why.",
            {"not ready": f"sum{unready_streams}"},
        ).thresholds(colours("green", red=1)),
        tile(
            "UDP drops, 1 h",
            "Packets that the kernel dropped in the last hour because a broker's receive buffer was full. QUIC sends them again. "
            "A burst drops a few, so the tile turns yellow only at 1,000. See the brokers' details.",
            {"packets": in_last_hour(of_brokers("felix_udp_receive_dropped_packets_total"), "port")},
        ).thresholds(colours("green", yellow=1000)),
        tile(
            "Certificate expires in",
            "Shortest time left for a server certificate. The operator renews at two thirds of its lifetime.",
            {"left": f"min({now('felix_tls_certificate_expiry_seconds')})"},
            units.Seconds,
        ).thresholds(colours("red", yellow=86_400, green=7 * 86_400)),
    ]


def counts() -> list[stat.Panel]:
    streams = per_cluster(with_cluster(now("felix_streams")))
    return [
        tile("Streams", "Streams in the catalogues of the chosen clusters.", {"streams": f"sum({streams})"}),
        tile(
            "Connections",
            "Open connections of Felix's clients and of Kafka's, over all chosen brokers.",
            {"Felix": f"sum({now('felix_connections')})", "Kafka": f"sum({now('felix_kafka_connections')})"},
        ),
    ]


def traffic() -> list[timeseries.Panel]:
    def total(metric: str) -> str:
        return f"sum({rate(of_brokers(metric))})"

    def p99(histogram: str) -> str:
        return f"histogram_quantile(0.99, sum by (le) ({rate(of_brokers(histogram + '_bucket'))}))"

    return [
        graph(
            "Records",
            "Records of all chosen clusters, from Felix's clients and Kafka's. A record is delivered once for each reader.",
            {"published": total("felix_publish_records_total"), "delivered": total("felix_subscribe_records_total")},
            units.RecordsPerSecond,
        ),
        graph(
            "Bytes",
            BYTES_HELP,
            {"published": total("felix_publish_bytes_total"), "delivered": total("felix_subscribe_bytes_total")},
            units.BytesPerSecondSI,
        ),
        graph(
            "Latency at the brokers, p99",
            "Time from receiving a batch to its acknowledgement, and from storing it to its delivery to a subscription or a "
            "Kafka consumer. A reader counts once it has caught up, so backups and replays do not. No value without traffic.",
            {"acknowledge": p99("felix_publish_ack_seconds"), "deliver": p99("felix_delivery_seconds")},
            units.Seconds,
        ),
    ]


def busiest_streams() -> table.Panel:
    published, delivered = (by_stream(rate(of_brokers(f"felix_stream_{way}_bytes_total"))) for way in ("published", "delivered"))
    busiest = f"topk({TOP}, {published} + {delivered})"
    panel = (
        figures(
            "Busiest streams",
            f"The {TOP} streams that publish and deliver the most bytes now. A name leads to the stream's dashboard.",
            {"stream": "Stream", "felix_cluster": "Cluster", "namespace": "Namespace"},
            [
                Column("Published", units.BytesPerSecondSI, f"{published} and {busiest}"),
                Column("Delivered", units.BytesPerSecondSI, f"{delivered} and {busiest}"),
            ],
        )
        .filterable(False)
        .sort_by([common.TableSortByFieldState().display_name("Published").desc(True)])
    )
    return with_widths(stream.linked(panel), Cluster=80, Namespace=105, Published=110, Delivered=110)


def largest(query: str, label: str) -> str:
    return f"topk({TOP}, {by_stream(query, label)})"


def largest_lags() -> timeseries.Panel:
    return graph(
        "Largest lags",
        f"Records that the {TOP} slowest named subscriptions and the {TOP} slowest groups have yet to commit or acknowledge.",
        {
            "{{name}} on " + stream.NAME: largest(of_brokers("felix_subscription_lag_records"), "name"),
            "group {{group}} on " + stream.NAME: largest(of_brokers("felix_group_lag_records"), "group"),
        },
    ).no_value("no named subscription or group")


def records_dropped() -> timeseries.Panel:
    return graph(
        "Records dropped",
        f"Records that slow subscriptions were not given, for the {TOP} streams and policies that drop most.",
        {"{{policy}} " + stream.NAME: largest(rate(of_brokers("felix_subscribe_dropped_total")) + " > 0", "policy")},
        units.RecordsPerSecond,
    ).no_value("no drop is reported")
