"""The dashboard of the teams: what each has reserved of its budget, and what it stores."""

from grafana_foundation_sdk.models import units

from layout import Layout, cluster_variables, variable, with_all
from panels import Column, Panel, figures, graph
from promql import by_stream, of_brokers, recent, with_cluster
from stream import NAME as STREAM_NAME
from stream import TOP

# A team in a legend.
NAME = "{{team}} ({{namespace}}/{{felix_cluster}})"
DISK = 'resource="disk"'
MEMORY = 'resource="memory"'


def build() -> Layout:
    team = with_all(variable("team", "Namespace of the team", of_brokers("felix_team_charged_shards"), "team"))
    layout = Layout("felix-teams", "Teams", "Budgets and use of the teams that share a cluster.", [*cluster_variables(), team])
    layout.line(8, budgets())
    layout.section(
        "Reserved part of the budget",
        reserved("Disk", "bytes", DISK),
        reserved("Memory", "bytes", MEMORY),
        reserved("Shards", "shards"),
    )
    layout.section("Storage", *storage())
    return layout


def of_teams(metric: str, *matchers: str) -> str:
    return recent(of_brokers(metric, 'team=~"$team"', *matchers))


def by_team(metric: str, *matchers: str, aggregation: str = "max") -> str:
    """Combines the brokers' series of each team. All brokers report the same budgets and charges."""
    return f"{aggregation} by (namespace, felix_cluster, team) ({with_cluster(of_teams(metric, *matchers))})"


def stored() -> str:
    return by_team("felix_team_log_bytes", aggregation="sum")


def budgets() -> Panel:
    return figures(
        "Teams",
        "Streams reserve their declared size, even while they are empty. A team without a budget has lost its consent.",
        {"namespace": "Namespace", "felix_cluster": "Cluster", "team": "Team"},
        [
            Column("Stored", units.BytesIEC, stored()),
            Column("Disk reserved", units.BytesIEC, by_team("felix_team_charged_bytes", DISK)),
            Column("Disk budget", units.BytesIEC, by_team("felix_team_budget_bytes", DISK)),
            Column("Memory reserved", units.BytesIEC, by_team("felix_team_charged_bytes", MEMORY)),
            Column("Memory budget", units.BytesIEC, by_team("felix_team_budget_bytes", MEMORY)),
            Column("Shards", units.Short, by_team("felix_team_charged_shards")),
            Column("Shard budget", units.Short, by_team("felix_team_budget_shards")),
        ],
    ).no_value("-")


def reserved(title: str, unit: str, *matchers: str) -> Panel:
    charged = by_team(f"felix_team_charged_{unit}", *matchers)
    budget = by_team(f"felix_team_budget_{unit}", *matchers)
    description = "A new or enlarged stream is refused if it would take its team beyond 100 %. Existing streams keep working."
    return graph(title, description, {NAME: f"{charged} / ({budget} > 0)"}, units.PercentUnit).no_value("no team")


def storage() -> list[Panel]:
    fullest = by_stream(of_teams("felix_log_max_bytes_used_ratio"), aggregation="max")
    return [
        graph("Stored", "Bytes in the logs of each team, with all replicas.", {NAME: stored()}, units.BytesIEC).no_value(
            "no team"
        ),
        graph(
            "Fullest shards",
            f"The fullest shard as a part of its maxBytes, for the {TOP} fullest streams. It refuses records at 100 %.",
            {STREAM_NAME: f"topk({TOP}, {fullest})"},
            units.PercentUnit,
        ).no_value("no stream has maxBytes"),
    ]
