"""The dashboard of a chosen stream, with its subscriptions and groups."""

from collections.abc import Callable

from grafana_foundation_sdk.builders import stat, table
from grafana_foundation_sdk.models import units
from grafana_foundation_sdk.models.dashboard import DynamicConfigValue

from layout import Layout, broker_starts, cluster_variables, variable
from panels import BYTES_HELP, Panel, colours, graph, tile
from promql import by_stream, in_last_hour, of_brokers, rate, recent

UID = "felix-stream"
# A stream in a legend.
NAME = "{{stream}} ({{namespace}}/{{felix_cluster}})"
# Series in a panel of subscriptions or groups.
TOP = 20


def build() -> Layout:
    # The sum of the other streams, or the offsets of Kafka's groups, would be sorted first, and so be chosen.
    named = of_brokers("felix_stream_stored_bytes", 'stream!~"_others|__kafka_groups"')
    variables = [*cluster_variables(), variable("stream", "Stream, or several to compare them", named, "stream")]
    layout = Layout(UID, "Stream", "Traffic, storage, subscriptions and consumer groups of a stream.", variables)
    layout.dashboard.annotation(broker_starts())
    layout.line(3, *rate_tiles())
    layout.line(3, *tiles())
    layout.section("Traffic and storage", *traffic())
    layout.section("Subscriptions", *subscriptions())
    layout.section("Consumer groups", *groups())
    layout.section("Delayed jobs, ids, transactions and memory", *state())
    return layout


def linked(panel: table.Panel) -> table.Panel:
    """Lets the column Stream lead to this dashboard. The table also needs the columns Namespace and Cluster."""
    line = "var-namespace=${__data.fields.Namespace}&var-cluster=${__data.fields.Cluster}&var-stream=${__data.fields.Stream}"
    link = {"title": "Open this stream", "url": f"/d/{UID}?${{datasource:queryparam}}&{line}&${{__url_time_range}}"}
    return panel.override_by_name("Stream", [DynamicConfigValue("links", [link])])


def of_stream(metric: str) -> str:
    return of_brokers(metric, 'stream=~"$stream"')


def rates(what: str) -> dict[str, str]:
    """The rates of `records` or `bytes` at each broker."""
    return {way: rate(of_stream(f"felix_stream_{way}_{what}_total")) for way in ("published", "delivered")}


def subscriber_lag(select: Callable[[str], str]) -> stat.Panel:
    return tile(
        "Subscriber lag",
        "Maximum number of records beyond the committed offset of a named subscription, over all shards of its stream. No data "
        "without named subscriptions.",
        {"records": f"max({by_stream(recent(select('felix_subscription_lag_records')), 'name')})"},
    ).thresholds(colours("green", orange=10_000))


def group_lag(select: Callable[[str], str]) -> stat.Panel:
    return tile(
        "Group lag",
        "Maximum number of records that a group has yet to acknowledge, Kafka's groups included. No data without groups.",
        {"records": f"max({by_stream(recent(select('felix_group_lag_records')), 'group')})"},
    ).thresholds(colours("green", orange=10_000))


def dropped_records(select: Callable[[str], str]) -> stat.Panel:
    return tile(
        "Records dropped, 1 h",
        "Records that subscriptions were not given in the last hour. Each is also reported to its subscriber as a gap.",
        {"dropped": in_last_hour(select("felix_subscribe_dropped_total"), "stream", "policy")},
    ).thresholds(colours("green", red=1))


def rate_tiles() -> list[Panel]:
    def totals(what: str) -> dict[str, str]:
        return {way: f"sum({query})" for way, query in rates(what).items()}

    return [
        tile("Records", "A record is delivered once for each subscription and group.", totals("records"), units.RecordsPerSecond),
        tile("Bytes", BYTES_HELP, totals("bytes"), units.BytesPerSecondSI),
    ]


def tiles() -> list[Panel]:
    return [
        tile(
            "Stored",
            "Bytes that the stream keeps now, without those of followers.",
            {"stored": f"sum({recent(of_stream('felix_stream_stored_bytes'))})"},
            units.BytesIEC,
        ),
        dropped_records(of_stream),
        subscriber_lag(of_stream),
        group_lag(of_stream),
    ]


def traffic() -> list[Panel]:
    def of_each(what: str) -> dict[str, str]:
        return {f"{way} {NAME}": by_stream(query) for way, query in rates(what).items()}

    def at_each_broker(query: str) -> dict[str, str]:
        return {"{{stream}} {{namespace}}/{{pod}}": f"sum by (namespace, pod, stream) ({query})"}

    stored = by_stream(rates("bytes")["published"])
    plain = by_stream(rate(of_stream("felix_stream_published_plain_bytes_total")))

    return [
        graph(
            "Records", "A record is delivered once for each subscription and group.", of_each("records"), units.RecordsPerSecond
        ),
        graph("Bytes", BYTES_HELP, of_each("bytes"), units.BytesPerSecondSI),
        graph(
            "Published at each broker",
            "Records by the broker that leads their shard. Uneven lines point to a frequent key, or to too few shards.",
            at_each_broker(rates("records")["published"]),
            units.RecordsPerSecond,
        ),
        graph(
            "Stored",
            "Bytes in the leaders' logs, or in the rings of a memory stream. Retention or ringBytes limits them.",
            {NAME: by_stream(of_stream("felix_stream_stored_bytes"))},
            units.BytesIEC,
        ),
        graph(
            "Log size at each broker",
            "What the stream keeps on each volume, followers included.",
            at_each_broker(of_stream("felix_log_bytes")),
            units.BytesIEC,
        ).no_value("a memory stream has no log"),
        graph(
            "Throttled",
            "How often the stream's rate limit delays a publisher or refuses a batch.",
            {NAME: by_stream(rate(of_stream("felix_publish_throttled_total")))},
            units.CountsPerSecond,
        ).no_value("no rate limit"),
        graph(
            "Compression ratio",
            "Plain bytes of the published records, divided by their stored bytes. It is 1 without compression. With a codec, a "
            "ratio near 1 points to small batches, or to records that do not compress.",
            {NAME: f"{plain} / ({stored} > 0)"},
        ).no_value("nothing published"),
        graph(
            "Shards at each broker",
            "The stream's shards by the broker that leads them. Their sum rises when the stream gets more shards.",
            at_each_broker(of_stream("felix_stream_shards_led")),
        ),
    ]


def subscriptions() -> list[Panel]:
    return [
        graph(
            "Lag of named subscriptions",
            f"Maximum number of records beyond the committed offset, for the {TOP} named subscriptions that lag most.",
            {"{{name}} on " + NAME: f"topk({TOP}, {by_stream(of_stream('felix_subscription_lag_records'), 'name')})"},
        ).no_value("no named subscription"),
        graph(
            "Records dropped",
            "Records that slow subscriptions were not given, by policy. Gaps still open count too.",
            {"{{policy}} " + NAME: by_stream(rate(of_stream("felix_subscribe_dropped_total")), "policy")},
            units.RecordsPerSecond,
        ).no_value("not a memory stream"),
    ]


def groups() -> list[Panel]:
    def largest(query: str, aggregation: str = "sum") -> dict[str, str]:
        return {"{{group}} on " + NAME: f"topk({TOP}, {by_stream(query, 'group', aggregation=aggregation)})"}

    panels = [
        graph(
            "Lag of groups",
            f"Records that a group has yet to acknowledge, for the {TOP} groups that lag most.",
            largest(of_stream("felix_group_lag_records")),
        ),
        graph("Members", f"Members of the {TOP} largest groups.", largest(of_stream("felix_group_members"), "max")),
        graph(
            "Unacknowledged records",
            f"Records that were delivered and are not acknowledged, for the {TOP} groups that have most.",
            largest(of_stream("felix_group_unacknowledged_records")),
        ),
        graph(
            "Redeliveries",
            f"Records that a group gets again, for the {TOP} groups that get most.",
            largest(rate(of_stream("felix_group_redeliveries_total"))),
            units.RecordsPerSecond,
        ),
        graph(
            "Highest attempt",
            "A line that keeps rising is a record that fails each time. Mend the handler, or set a dead-letter stream.",
            largest(of_stream("felix_group_highest_attempt"), "max"),
        ),
    ]
    return [panel.no_value("no group") for panel in panels]


def state() -> list[Panel]:
    return [
        graph(
            "Delayed jobs",
            f"Jobs that wait for their time, for the {TOP} groups that have most. They do not count as lag.",
            {"{{group}} on " + NAME: f"topk({TOP}, {by_stream(of_stream('felix_group_postponed_records'), 'group')})"},
        ).no_value("no group"),
        graph(
            "Stopped groups",
            "Shards in which a group has lag and gets nowhere, by the reason. `felix groups show` lists its jobs.",
            {
                "{{group}} on "
                + NAME
                + ": {{reason}}": f"topk({TOP}, {by_stream(of_stream('felix_group_stopped_shards'), 'group, reason')})"
            },
        ).no_value("no group has stopped"),
        graph(
            "Age of the oldest id",
            "A record that is sent again within this time is stored once. The line is the lowest of the stream's shards.",
            {NAME: by_stream(of_stream("felix_stream_oldest_id_age_seconds"), aggregation="min")},
            units.Seconds,
        ).no_value("no record has an id"),
        graph(
            "Oldest open transaction",
            "Readers of committed records wait for it. The command `felix transactions` names its producer.",
            {NAME: by_stream(of_stream("felix_stream_open_transaction_age_seconds"), aggregation="max")},
            units.Seconds,
        ).no_value("no transactions"),
        graph(
            "Memory by kind",
            "Memory for records, groups, postponed jobs and ids, on the broker where it is most. Each broker reports the ten "
            "streams that hold the most of each kind.",
            {"{{kind}} " + NAME: by_stream(of_stream("felix_stream_memory_bytes"), "kind", aggregation="max")},
            units.BytesIEC,
        ).no_value("not among the largest"),
    ]
