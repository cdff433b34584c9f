"""What all dashboards have in common: variables, links to each other, and the grid of their panels."""

from collections.abc import Sequence
from itertools import count

from grafana_foundation_sdk.builders.dashboard import (
    AnnotationQuery,
    Dashboard,
    DashboardLink,
    DatasourceVariable,
    QueryVariable,
    Row,
)
from grafana_foundation_sdk.models.dashboard import (
    DashboardCursorSync,
    DashboardLinkType,
    VariableOption,
    VariableRefresh,
    VariableSort,
)

from panels import DATA_SOURCE, Panel
from promql import of_brokers, selector

# The width of Grafana's grid.
COLUMNS = 24
TAG = "felix"


def variable(name: str, description: str, series: str, label: str) -> QueryVariable:
    """A choice of one or several values of a label. It starts with the first."""
    query = f"label_values({series}, {label})"
    return (
        QueryVariable(name)
        .label(name.capitalize())
        .description(description)
        .datasource(DATA_SOURCE)
        .definition(query)
        .query({"qryType": 1, "query": query, "refId": "PrometheusVariableQueryEditor-VariableQuery"})
        .refresh(VariableRefresh.ON_TIME_RANGE_CHANGED)
        .sort(VariableSort.ALPHABETICAL_ASC)
        .multi(True)
    )


def with_all(choice: QueryVariable) -> QueryVariable:
    """Lets a variable start with all its values."""
    return choice.include_all(True).all_value(".+").current(VariableOption(text=["All"], value=["$__all"]))


def cluster_variables() -> list[QueryVariable]:
    """The choice of namespaces and FelixClusters."""
    namespace = variable("namespace", "Namespace of the FelixCluster", "felix_broker_info", "namespace")
    cluster = variable("cluster", "FelixCluster, read from the names of its pods", selector("felix_broker_info"), "pod")
    return [with_all(namespace), with_all(cluster).regex("/^(.+)-broker-[0-9]+$/")]


def annotation(name: str, colour: str, seconds: str, title: str) -> AnnotationQuery:
    """Marks each time that a query returns, in seconds since 1970, in all graphs."""
    marks = AnnotationQuery().name(name).datasource(DATA_SOURCE).enable(True).icon_color(colour)
    # Grafana joins the marks of a series that are at most a step apart.
    return marks.expr(f"({seconds}) * 1000").use_value_for_time(True).step("15s").title_format(title)


def broker_starts() -> AnnotationQuery:
    uptime = of_brokers("felix_uptime_seconds")
    started = f"max by (namespace, pod) (timestamp({uptime}) - {uptime})"
    return annotation("Broker restarts", "orange", started, "{{namespace}}/{{pod}} has started")


class Layout:
    """A dashboard that is filled from the top."""

    def __init__(self, uid: str, title: str, description: str, variables: Sequence[QueryVariable]) -> None:
        others = DashboardLink("Felix").type(DashboardLinkType.DASHBOARDS).tags([TAG]).include_vars(True).keep_time(True)
        # The SDK knows only the placement that hides the links in a menu.
        others.build().placement = None  # type: ignore[assignment]
        data_source = DatasourceVariable("datasource").label("Data source").type("prometheus")
        data_source.build().refresh = VariableRefresh.ON_DASHBOARD_LOAD
        self.dashboard = (
            Dashboard(f"Felix / {title}")
            .uid(uid)
            .description(description)
            .tags([TAG])
            .link(others)
            .time("now-1h", "now")
            .refresh("30s")
            .tooltip(DashboardCursorSync.CROSSHAIR)
            .variables([data_source, *variables])
        )
        self._ids = count(1)

    def line(self, height: int, *panels: Panel, widths: Sequence[int] = ()) -> None:
        """Adds panels side by side. Without `widths` in columns of the grid, they are equally wide."""
        for panel, width in zip(panels, widths or [COLUMNS // len(panels)] * len(panels), strict=True):
            self.dashboard.with_panel(panel.id(next(self._ids)).height(height).span(width))

    def heading(self, row: Row) -> None:
        """Begins a part that can be folded."""
        self.dashboard.with_row(row.id(next(self._ids)))

    def section(self, title: str, *panels: Panel) -> None:
        """Adds a heading, and the panels in lines of three. Four make two lines of two."""
        self.heading(Row(title))
        each = 2 if len(panels) == 4 else 3
        for first in range(0, len(panels), each):
            self.line(8, *panels[first : first + each])
