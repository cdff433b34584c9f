"""Panels for what the operator reports in conditions: which of them fail, and how the backups are doing."""

from grafana_foundation_sdk.builders import stat, table
from grafana_foundation_sdk.models import units
from grafana_foundation_sdk.models.dashboard import DynamicConfigValue

from panels import Panel, colours, graph, listing, tile, with_widths
from promql import of_clusters, recent

# The reasons of a False condition that are intended, or pass by themselves. The alert FelixConditionFalse leaves them out too.
INTENDED = "Unlimited|Moving|WaitingForClients"
BACKED_UP = 'condition="BackedUp"'


def conditions(*matchers: str) -> str:
    """Conditions of the chosen FelixClusters and their FelixStreams."""
    return recent(of_clusters("felix_resource_condition", 'kind!="FelixBenchmark"', *matchers))


def count(chosen: str, among: str) -> str:
    """The number of `chosen` conditions. It has no value unless the operator reports some of those `among` which they are."""
    return f"sum(max by (namespace, kind, name, condition) ({chosen} or 0 * {among}))"


def failing_conditions() -> str:
    false = conditions('status="False"', 'condition!="Progressing"', f'reason!~"{INTENDED}"')
    warning = conditions(BACKED_UP, 'reason="Warning"')
    return f"{false} or {warning}"


def count_of_failing() -> stat.Panel:
    return tile(
        "Failing conditions",
        "Conditions of FelixClusters and FelixStreams that report a problem. The table below names them. No data while the "
        "operator is away.",
        {"failing": count(failing_conditions(), conditions())},
    ).thresholds(colours("green", orange=1))


def failing() -> table.Panel:
    panel = listing(
        "Conditions that fail",
        "Each condition that reports a problem. kubectl describe shows its message, which says what to do.",
        {"namespace": "Namespace", "name": "Name", "condition": "Condition", "reason": "Reason"},
        failing_conditions(),
    )
    return with_widths(panel, Namespace=100, Name=85).no_value("none is reported")


def count_of_backups() -> stat.Panel:
    good = conditions(BACKED_UP, 'status="True"')
    stale = conditions(BACKED_UP, 'reason=~"Stale|NoCronJob"')
    return (
        tile(
            "Backups",
            "FelixClusters whose last backup is recent, and those whose last good one is older than spec.backup.maxAge. No data "
            "without spec.backup.",
            {"recent": count(good, conditions(BACKED_UP)), "stale": count(stale, conditions(BACKED_UP))},
        )
        .thresholds(colours("green", red=1))
        .override_by_name("recent", [DynamicConfigValue("thresholds", colours("orange", green=1).build())])
    )


def backups() -> list[Panel]:
    last_success = f"max by (namespace, felix_cluster) ({of_clusters('felix_backup_last_success_timestamp_seconds')})"
    return [
        graph(
            "Age of the last good backup",
            "It falls to 0 with each backup that succeeds, scheduled or manual.",
            {"{{namespace}}/{{felix_cluster}}": f"time() - {last_success}"},
            units.Seconds,
        ).no_value("no backup"),
        listing(
            "State of the backups",
            "The conditions BackedUp and BackupVerified of each FelixCluster. kubectl describe shows their messages.",
            {"namespace": "Namespace", "name": "Cluster", "condition": "Condition", "status": "Status", "reason": "Reason"},
            conditions('condition=~"BackedUp|BackupVerified"'),
        )
        .min_width(100)
        .no_value("no backup"),
    ]
