"""The tables that name what is wrong now: firing alerts, missing brokers, and streams that drop records."""

from grafana_foundation_sdk.builders import common, table
from grafana_foundation_sdk.models import units
from grafana_foundation_sdk.models.dashboard import DynamicConfigValue

import stream
from panels import Column, figures, listing, with_widths
from promql import by_stream, events_in_last_hour, of_brokers, of_clusters, recent, selector, with_text

FIRING = 'alertstate="firing"'
# Streams in the table of drops.
TOP = 10


def firing_alerts() -> table.Panel:
    # Most alerts have only one of the labels felix_cluster and pod. Those about the operator concern every cluster.
    chosen = selector("ALERTS", FIRING, 'alertname=~"Felix.+"', 'felix_cluster=~"$cluster|"', 'pod=~"($cluster)-broker-[0-9]+|"')
    of_operator = f'ALERTS{{{FIRING},alertname=~"FelixOperator.+|FelixNamespaceUnserved"}}'
    labels = ["namespace", "felix_cluster", "pod", "stream", "group", "benchmark", "condition"]
    about = ", ".join(f'"{label}"' for label in labels)
    panel = listing(
        "Firing alerts",
        "Felix's alerts that fire in this Prometheus, also silenced ones. The manual's page Alerts says what to do about each.",
        {"alertname": "Alert", "severity": "Severity", "about": "About"},
        f'label_join({recent(chosen)} or {recent(of_operator)}, "about", " ", {about})',
    )
    return (
        with_widths(panel, Alert=215, Severity=95)
        .sort_by([common.TableSortByFieldState().display_name("Severity").desc(False)])
        .inspect(True)
        .no_value("none is reported")
    )


def missing_brokers() -> table.Panel:
    missing = f"{recent(of_clusters('felix_cluster_broker_ready'))} == 0"
    panel = listing(
        "Brokers that do not serve",
        "Brokers whose pod is missing or not ready, also in a planned restart, with the node on which each ran last. This comes "
        "from the operator. kubectl felix status says why.",
        {"broker": "Broker", "broker_node": "Node"},
        with_text(missing, "broker", "$1/$2", "namespace", "broker"),
    )
    return with_widths(panel, Broker=180).inspect(True).no_value("none is reported")


def streams_that_drop() -> table.Panel:
    dropped = by_stream(events_in_last_hour(of_brokers("felix_subscribe_dropped_total"), "stream", "policy"))
    command = "kubectl felix clients --lost --stream $1 -n $2 --cluster $3"
    panel = figures(
        "Who loses records?",
        f"The {TOP} streams that have dropped the most records in the last hour. The command names the pods of their slow "
        "subscribers, also of those that have gone. A name leads to the stream's dashboard.",
        {"stream": "Stream", "felix_cluster": "Cluster", "namespace": "Namespace", "command": "Command that names the pods"},
        [
            Column(
                "Dropped",
                units.Short,
                with_text(f"topk({TOP}, ceil({dropped}) > 0)", "command", command, "stream", "namespace", "felix_cluster"),
            )
        ],
    )
    # Only the link needs these two.
    for title in ("Cluster", "Namespace"):
        panel.override_by_name(title, [DynamicConfigValue("custom.hidden", True)])
    return (
        with_widths(stream.linked(panel), Stream=110, Dropped=105)
        .filterable(False)
        .inspect(True)
        .sort_by([common.TableSortByFieldState().display_name("Dropped").desc(True)])
        .no_value("no drop is reported")
    )
