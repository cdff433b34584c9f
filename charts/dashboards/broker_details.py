"""The brokers' details, with a series for each broker."""

from grafana_foundation_sdk.models import units

import conditions
from layout import Layout, broker_starts, cluster_variables
from panels import BYTES_HELP, Column, Panel, Series, figures, graph, with_widths
from promql import increase, of_brokers, rate, recent

# A broker in a legend.
POD = "{{namespace}}/{{pod}}"
QUANTILES = {"p50": 0.5, "p99": 0.99, "p999": 0.999}


def build() -> Layout:
    description = "Each broker's replication, traffic, Kafka clients, memory, network, disk, compaction, backups and access."
    layout = Layout("felix-broker-details", "Brokers", description, cluster_variables())
    layout.dashboard.annotation(broker_starts())
    layout.line(5, versions())
    layout.section("Several brokers", *membership())
    layout.section("Quorum streams", *replication())
    layout.section("Publish", *publish())
    layout.section("Deliver", *deliver())
    layout.section("Kafka's clients", *kafka())
    layout.section("Memory", *memory())
    layout.section("Network", *network())
    layout.section("Lanes", *lanes())
    layout.section("Durable streams", *storage())
    layout.section("Compaction", *compaction())
    layout.section("Backups", *conditions.backups())
    layout.section("Tokens and rights", *access())
    return layout


def by_pod(query: str, *labels: str, aggregation: str = "sum") -> str:
    return f"{aggregation} by ({', '.join(['namespace', 'pod', *labels])}) ({query})"


def value_of(gauge: str, *labels: str) -> str:
    """Takes the maximum, because a pod that has got a new address has two series for a while."""
    return by_pod(of_brokers(gauge), *labels, aggregation="max")


def rate_of(counter: str, *labels: str) -> str:
    return by_pod(rate(of_brokers(counter)), *labels)


def increase_of(counter: str) -> str:
    return by_pod(increase(of_brokers(counter)))


def quantiles(histogram: str, *names: str) -> Series:
    buckets = rate_of(f"{histogram}_bucket", "le")
    return {f"{name} {POD}": f"histogram_quantile({QUANTILES[name]}, {buckets})" for name in names}


def versions() -> Panel:
    labels = {"namespace": "Namespace", "pod": "Pod", "version": "Version", "cluster_id": "Cluster id", "broker_id": "Broker id"}
    info = f"max by ({', '.join(labels)}) ({recent(of_brokers('felix_broker_info'))})"
    uptime = by_pod(recent(of_brokers("felix_uptime_seconds")), aggregation="min")
    panel = figures(
        "Broker versions",
        "Each broker with its version and the identity of its cluster and data directory.",
        labels,
        [Column("Uptime", units.Seconds, f"{info} * on (namespace, pod) group_left () {uptime}")],
    )
    return with_widths(panel, **{"Cluster id": 330, "Broker id": 330})


def membership() -> list[Panel]:
    return [
        graph(
            "Brokers up",
            "How many members each broker knows, and how many of them are up.",
            {"up " + POD: value_of("felix_cluster_brokers_up"), "members " + POD: value_of("felix_cluster_brokers")},
        ),
        graph(
            "Catalogue",
            "1 for the leader of the catalogue, and for each broker that is on the side of a majority.",
            {"leader " + POD: value_of("felix_catalogue_leader"), "majority " + POD: value_of("felix_catalogue_has_majority")},
        ),
        graph(
            "Shards of each broker",
            "The shards that each broker leads, and those that it sees waiting for a broker that is away.",
            {"led " + POD: value_of("felix_shards_led"), "waiting " + POD: value_of("felix_shards_waiting")},
        ),
        graph(
            "Forwarded streams",
            "Publishers and subscriptions that reach a shard through another broker. They stay if a client cannot "
            "reach the pods.",
            {POD: value_of("felix_forwarded_streams_open")},
        ),
        graph(
            "Forwarded bytes",
            "Traffic that each broker forwards between clients and other brokers.",
            {POD: rate_of("felix_forwarded_bytes_total")},
            units.BytesPerSecondSI,
        ),
        graph(
            "Refused peers and abandoned records",
            "Peers that were rejected, and records of memory shards that restarted empty elsewhere while this broker was cut "
            "off.",
            {"peers " + POD: rate_of("felix_peers_refused_total"), "records " + POD: rate_of("felix_abandoned_records_total")},
            units.OpsPerSecond,
        ),
    ]


def replication() -> list[Panel]:
    return [
        graph(
            "Leaders and replicas",
            "Quorum shards that each broker leads, and those of which it has a replica.",
            {"leaders " + POD: value_of("felix_quorum_leaders"), "replicas " + POD: value_of("felix_quorum_copies")},
        ),
        graph(
            "Shards at risk",
            "Shards with fewer than three in-sync replicas, counted by their leaders, and shards for which a broker knows no "
            "leader.",
            {
                "under-replicated " + POD: value_of("felix_quorum_shards_short_of_copies"),
                "no leader " + POD: value_of("felix_quorum_shards_without_leader"),
            },
        ),
        graph(
            "Replication lag",
            "Records by which the slowest follower of a leader is behind.",
            {POD: value_of("felix_replication_lag_records")},
        ),
        graph(
            "Changes of leader",
            "A failover follows the loss of a leader. A leader transfer is planned.",
            {
                "failovers " + POD: increase_of("felix_failovers_total"),
                "leader transfers " + POD: increase_of("felix_handovers_total"),
            },
        ),
        graph(
            "Time of a failover",
            "The mean time that a shard was without a leader. It is 0 while there are no failovers.",
            {POD: f"{increase_of('felix_failover_seconds_sum')} / clamp_min({increase_of('felix_failover_seconds_count')}, 1)"},
            units.Seconds,
        ),
        graph(
            "Moves and repairs",
            "Shards on their way to another broker, and damaged batches that were fetched from another replica.",
            {"moving " + POD: value_of("felix_shards_moving"), "repaired " + POD: increase_of("felix_repaired_batches_total")},
        ),
    ]


def publish() -> list[Panel]:
    return [
        graph(
            "Publish requests",
            "Batches that publishers sent, by their response.",
            {"{{result}} " + POD: rate_of("felix_publish_requests_total", "result") + " > 0"},
            units.RequestsPerSecond,
        ),
        graph(
            "Records published",
            "Records accepted into streams.",
            {POD: rate_of("felix_publish_records_total")},
            units.RecordsPerSecond,
        ),
        graph(
            "Bytes published", "Bytes accepted into streams.", {POD: rate_of("felix_publish_bytes_total")}, units.BytesPerSecondSI
        ),
        graph(
            "Time to acknowledge",
            "Time at the broker from a batch's last byte to its response handed to QUIC. No value while nothing is published.",
            quantiles("felix_publish_ack_seconds", "p50", "p99", "p999"),
            units.Seconds,
        ),
    ]


def deliver() -> list[Panel]:
    return [
        graph(
            "Records delivered",
            "Records sent to subscriptions, groups and Kafka's consumers. A record counts once for each of them.",
            {POD: rate_of("felix_subscribe_records_total")},
            units.RecordsPerSecond,
        ),
        graph(
            "Bytes delivered",
            BYTES_HELP,
            {POD: rate_of("felix_subscribe_bytes_total")},
            units.BytesPerSecondSI,
        ),
        graph(
            "Time to deliver",
            "Time at the broker from storing a batch to sending it to a subscription or a Kafka consumer. A reader counts once "
            "it has caught up, so backups and replays do not. No value while nothing is delivered.",
            quantiles("felix_delivery_seconds", "p50", "p99", "p999"),
            units.Seconds,
        ),
        graph(
            "Publishers and subscriptions",
            "Those of Felix's clients that are open. Each counts once for each of its shards.",
            {"publishers " + POD: value_of("felix_publishers"), "subscriptions " + POD: value_of("felix_subscriptions")},
        ),
    ]


def kafka() -> list[Panel]:
    def total(counter: str, labels: str) -> str:
        """Leaves out the many counters that stay at 0."""
        return f"sum by ({labels}) ({rate(of_brokers(counter))}) > 0"

    return [
        graph(
            "Kafka connections",
            "Open connections of Kafka's clients. Their records count in the panels above, with those of Felix's clients.",
            {POD: value_of("felix_kafka_connections")},
        ),
        graph(
            "Kafka requests",
            "Requests of Kafka's clients to all chosen brokers, by their API.",
            {"{{api}}": total("felix_kafka_requests_total", "api")},
            units.RequestsPerSecond,
        ).no_value("no request"),
        graph(
            "Kafka errors",
            "Errors for partitions, connections that a broker has closed, and gaps that consumers have passed without being "
            "told. Errors about the leader are normal after a failover.",
            {
                "{{api}}: {{error}}": total("felix_kafka_errors_total", "api, error"),
                "closed: {{reason}}": total("felix_kafka_closed_connections_total", "reason"),
                "gap: {{reason}}": total("felix_kafka_gaps_total", "reason"),
            },
            units.CountsPerSecond,
        ).no_value("no error"),
        graph(
            "Kafka transactions",
            "Transactions that end, by their outcome. Those that time out have held up their readers until then.",
            {"{{outcome}}": f"sum by (outcome) ({rate(of_brokers('felix_kafka_transactions_total'))})"},
            units.CountsPerSecond,
        ),
    ]


def memory() -> list[Panel]:
    budget = of_brokers("felix_memory_budget_bytes")
    return [
        graph(
            "Ring memory",
            "Bytes of batches that the rings of all shards hold.",
            {POD: value_of("felix_ring_bytes")},
            units.BytesIEC,
        ),
        graph(
            "Memory budget used",
            "How much of each share of the memory budget is in use, in the broker where that is most.",
            {"{{share}}": f"max by (share) ({of_brokers('felix_memory_used_bytes')} / ({budget} > 0))"},
            units.PercentUnit,
        ),
        graph(
            "Memory budget",
            "The memory budget by share, in the broker where it is smallest. Where the use reaches it, publishers wait.",
            {"{{share}}": f"min by (share) ({budget})"},
            units.BytesIEC,
        ),
        graph(
            "Short of memory",
            "Part of the time in which a broker refused or delayed work for want of memory, in the broker where that is most.",
            {"{{kind}}": f"max by (kind) ({rate(of_brokers('felix_memory_short_seconds_total'))})"},
            units.PercentUnit,
        ).max(1),
    ]


def network() -> list[Panel]:
    over_udp = by_pod(of_brokers("felix_peer_transport", 'transport="udp"'), "peer", aggregation="max")
    return [
        graph(
            "UDP packets dropped",
            "Packets that the kernel dropped because a receive buffer was full. QUIC sends them again, which costs throughput "
            "and latency. If less buffer is granted than asked for, raise net.core.rmem_max or enable the node tuner. Otherwise"
            " give the broker more processor time.",
            {"{{port}} port " + POD: rate_of("felix_udp_receive_dropped_packets_total", "port")},
            units.PacketsPerSecond,
        ),
        graph(
            "UDP buffers",
            "Socket buffer bytes, requested and granted. Granted below requested means that the node's net.core.rmem_max or "
            "wmem_max is too low.",
            {
                "asked {{direction}} " + POD: value_of("felix_udp_buffer_asked_bytes", "direction"),
                "granted {{direction}} " + POD: value_of("felix_udp_buffer_granted_bytes", "direction"),
            },
            units.BytesIEC,
        ),
        graph(
            "QUIC losses",
            "QUIC packets declared lost, and times that a congestion window shrank, per second.",
            {
                "lost " + POD: rate_of("felix_quic_lost_packets_total"),
                "congestion " + POD: rate_of("felix_quic_congestion_events_total"),
            },
            units.CountsPerSecond,
        ),
        graph(
            "QUIC payload size",
            "Smallest and largest UDP payload over the open connections; 0 without any.",
            {"{{stat}} " + POD: value_of("felix_quic_mtu_bytes", "stat")},
            units.BytesIEC,
        ),
        graph(
            "Replication over UDP",
            "Peers that get records over UDP, which costs more processor time, and times that TCP to a peer failed or stalled. "
            "If peers stay, open TCP port 5001 between the brokers.",
            {
                # A broker without peers shows 0.
                "peers " + POD: f"{by_pod(over_udp)} or 0 * {value_of('felix_peer_tcp_fallbacks_total')}",
                "fallbacks " + POD: increase_of("felix_peer_tcp_fallbacks_total"),
            },
        ),
    ]


def lanes() -> list[Panel]:
    return [
        graph(
            "Load of each lane",
            "Part of the time that a lane's thread was at work; at 1 it can do no more.",
            {"lane {{lane}} " + POD: rate_of("felix_lane_busy_seconds_total", "lane")},
            units.PercentUnit,
        ),
        graph(
            "Traffic of each lane",
            "Bytes of UDP payload from and to clients, per second.",
            {
                "received, lane {{lane}} " + POD: rate_of("felix_lane_received_bytes_total", "lane"),
                "sent, lane {{lane}} " + POD: rate_of("felix_lane_sent_bytes_total", "lane"),
            },
            units.BytesPerSecondSI,
        ),
        graph(
            "Connections of each lane and transport",
            "Client connections. One connection stays on its lane, so a few heavy ones may load lanes unevenly. Clients with "
            "the transport auto use TCP if UDP does not answer or their traffic is heavy.",
            {
                "lane {{lane}} " + POD: value_of("felix_lane_connections", "lane"),
                "all over {{transport}}": f"sum by (transport) ({of_brokers('felix_transport_connections')})",
            },
        ),
    ]


def storage() -> list[Panel]:
    def per_sync(metric: str) -> Series:
        return {POD: f"{rate_of(metric)} / {rate_of('felix_log_syncs_total')}"}

    return [
        graph(
            "Time to sync",
            "How long the disk takes to sync written records. Each acknowledgement of a durable stream waits for that.",
            quantiles("felix_log_sync_seconds", "p50", "p99"),
            units.Seconds,
        ),
        graph(
            "Batches per sync",
            "Batches that share one sync. The number rises with the load.",
            per_sync("felix_log_synced_batches_total"),
        ),
        graph(
            "Bytes per sync",
            "The records of all shards share one write and one sync.",
            per_sync("felix_log_synced_bytes_total"),
            units.BytesIEC,
        ),
        graph(
            "Log size",
            "The 20 largest logs of a stream on one volume. The stream's retention limits them.",
            {"{{stream}} " + POD: f"topk(20, {value_of('felix_log_bytes', 'stream')})"},
            units.BytesIEC,
        ),
        graph(
            "Journal size",
            "Bytes in the files that all shards share. Dead ones were removed or copied, and are erased within a minute.",
            {"{{state}} " + POD: value_of("felix_log_journal_bytes", "state")},
            units.BytesIEC,
        ),
        graph(
            "Bytes written twice",
            "Small batches are copied from the journal to the files of their shards. All are while formats are held.",
            {POD: rate_of("felix_log_settled_bytes_total")},
            units.BytesPerSecondSI,
        ),
        graph(
            "Free space",
            "Durable streams refuse records while the volume is full.",
            {"free " + POD: value_of("felix_volume_free_bytes"), "size " + POD: value_of("felix_volume_size_bytes")},
            units.BytesIEC,
        ),
        graph(
            "Shards",
            "Shards of durable streams by state, and those with damage. Only open ones take records.",
            {"{{state}} " + POD: value_of("felix_log_shards", "state"), "damaged " + POD: value_of("felix_log_damaged_shards")},
        ),
        graph(
            "Bytes read from logs",
            "Subscribers read the disk when their records are no longer in memory.",
            {POD: rate_of("felix_log_read_bytes_total")},
            units.BytesPerSecondSI,
        ),
        graph(
            "Records skipped",
            "Records that subscribers did not get because they were no longer kept, or damaged.",
            {"{{reason}} " + POD: rate_of("felix_subscribe_skipped_total", "reason")},
            units.RecordsPerSecond,
        ),
    ]


def compaction() -> list[Panel]:
    return [
        graph(
            "Snapshots and backlog",
            "Bytes in the snapshots of the compacted shards that each broker leads, and in the records after them. A backlog "
            "that keeps growing means that compaction does not keep up.",
            {
                "snapshots " + POD: value_of("felix_compaction_snapshot_bytes"),
                "backlog " + POD: value_of("felix_compaction_backlog_bytes"),
            },
            units.BytesIEC,
        ),
        graph(
            "Bytes written by compaction",
            "Each round of compaction writes a new snapshot of its shard.",
            {POD: rate_of("felix_compaction_written_bytes_total")},
            units.BytesPerSecondSI,
        ),
        graph(
            "Rounds of compaction",
            "Rounds that have written a snapshot, and rounds that have failed, mostly for lack of space.",
            {
                "written " + POD: increase_of("felix_compaction_rounds_total"),
                "failed " + POD: increase_of("felix_compaction_failures_total"),
            },
        ),
        graph(
            "Publishers slowed down",
            "How often the publishers of a shard had to wait for compaction.",
            {POD: rate_of("felix_compaction_throttled_total")},
            units.CountsPerSecond,
        ),
    ]


def access() -> list[Panel]:
    return [
        graph(
            "Tokens checked",
            "Tokens that were accepted, and refusals by their reason. With Audit, nobody is really refused.",
            {"{{result}}": f"sum by (result) ({rate(of_brokers('felix_authentications_total'))})"},
            units.OpsPerSecond,
        ),
        graph(
            "Requests without a right",
            "Requests that no rule allows. The log of the broker names client and stream.",
            {"{{action}}": f"sum by (action) ({rate(of_brokers('felix_forbidden_total'))})"},
            units.OpsPerSecond,
        ),
        graph(
            "Age of issuers' keys",
            "Time since the keys of each identity provider were fetched; up to 10 minutes is normal. Empty without providers.",
            {"{{namespace}}/{{issuer}}": f"max by (namespace, issuer) ({of_brokers('felix_issuer_keys_age_seconds')})"},
            units.Seconds,
        ).no_value("no identity provider is set up"),
    ]
