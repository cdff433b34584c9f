"""The dashboard of one FelixBenchmark over time: a graph for each row, with its baseline, its noise and its limit."""

from grafana_foundation_sdk.builders import timeseries
from grafana_foundation_sdk.models import units
from grafana_foundation_sdk.models.common import LineInterpolation, LineStyle, VisibilityMode
from grafana_foundation_sdk.models.dashboard import DynamicConfigValue, FieldColor, FieldColorModeId, VariableSort

from benchmark import chosen, with_info
from layout import Layout, annotation, variable, with_all
from panels import GREY, Panel, colours, graph, list_legend, listing, tile
from promql import selector

FIGURE = "felix_benchmark_figure"
PASSED = "felix_benchmark_passed"
ENDED = "felix_benchmark_completion_timestamp_seconds"
# The figures that have a baseline.
WITH_NOISE = ["p50", "recordsPerSecond", "catchUpPerSecond"]


def build() -> Layout:
    # Each choice offers only what was measured, so no graph is empty.
    figure = variable("figure", "What the graphs show", chosen(FIGURE), "figure").sort(VariableSort.ALPHABETICAL_DESC)
    row = variable("row", "Rows, or points of a sweep", chosen(FIGURE, 'figure=~"$figure"'), "row")
    variables = [
        variable("namespace", "Namespace of the FelixBenchmark", FIGURE, "namespace").multi(False),
        variable("benchmark", "FelixBenchmark, usually one with a schedule", selector(FIGURE), "benchmark").multi(False),
        figure.multi(False),
        with_all(row).sort(VariableSort.NUMERICAL_ASC),
    ]
    description = "Each row of a FelixBenchmark over time, as far back as Prometheus keeps it."
    layout = Layout("felix-benchmark-history", "Benchmark history", description, variables)
    layout.dashboard.time("now-30d", "now").refresh("5m")
    failures = f"max by (namespace, benchmark, reason) ({chosen(PASSED)} == 0)"
    ended = f"max by (namespace, benchmark) ({chosen(ENDED)})"
    when = f"{ended} + on (namespace, benchmark) group_right () {failures}"
    layout.dashboard.annotation(annotation("Failed runs", "red", when, "A run has failed: {{reason}}"))
    layout.line(4, *tiles(), last_run(), widths=[4, 4, 16])
    layout.line(9, each_row())
    return layout


def tiles() -> list[Panel]:
    missed = f"max by (row, figure) ({chosen('felix_benchmark_threshold_missed')} or 0 * {chosen(FIGURE)})"
    return [
        tile(
            "Last run ended",
            "Time since the last run has ended, whether it passed or not.",
            {"ago": f"time() - max({chosen(ENDED)})"},
            units.Seconds,
        ),
        tile(
            "Thresholds missed",
            "Figures of the last run that are beyond their limit. The alert FelixBenchmarkFailed names them.",
            {"figures": f"sum({missed})"},
        ).thresholds(colours("green", red=1)),
    ]


def last_run() -> Panel:
    # A run that has failed before its first row has no info.
    outcome = f"max by (namespace, benchmark, felix_cluster, reason) ({chosen(PASSED)})"
    details = {"broker_version": "Brokers' version", "class": "Class", "transport": "Transport"}
    return listing(
        "Last run",
        "The outcome of the last run that has ended. kubectl describe felixbenchmark shows the whole message.",
        {"reason": "Outcome", "felix_cluster": "Cluster", **details},
        f"{with_info(outcome, *details)} or on (namespace, benchmark) {outcome}",
    )


def each_row() -> timeseries.Panel:
    def of_row(metric: str) -> str:
        series = chosen(metric, 'figure=~"$figure"', 'row=~"$row"')
        return f"max by (namespace, benchmark, figure, row) ({series})"

    def look(**settings: object) -> list[DynamicConfigValue]:
        return [DynamicConfigValue(f"custom.{name}", value) for name, value in settings.items()]

    def coloured(colour: str) -> DynamicConfigValue:
        return DynamicConfigValue("color", FieldColor(FieldColorModeId.FIXED, colour))

    baseline, noise = of_row("felix_benchmark_baseline"), of_row("felix_benchmark_noise_ratio")
    panel = (
        graph(
            "$row",
            "The result of the last run, in a colour for each version of the brokers. The baseline is the median of the earlier "
            "runs that passed, and the band is their noise; both begin with a schedule's fourth run. "
            "Beyond the limit, a run fails.",
            {
                "{{figure}} with brokers {{broker_version}}": with_info(of_row(FIGURE), "broker_version"),
                "{{figure}} baseline": baseline,
                "{{figure}} + noise": f"{baseline} * (1 + {noise})",
                "{{figure}} - noise": f"{baseline} * clamp_min(1 - {noise}, 0)",
                "{{figure}} limit": of_row("felix_benchmark_limit"),
            },
            units.RecordsPerSecond,
        )
        .repeat("row")
        .repeat_direction("h")
        .max_per_row(3)
        .legend(list_legend())
        .fill_opacity(0)
        .line_width(2)
        .line_interpolation(LineInterpolation.STEP_AFTER)
        .show_points(VisibilityMode.AUTO)
        .override_by_regexp("/^p[0-9]+ .*/", [DynamicConfigValue("unit", units.Seconds)])
        .override_by_regexp("/^bytes.*/", [DynamicConfigValue("unit", units.BytesPerSecondSI)])
        .override_by_regexp("/.* baseline$/", [coloured(GREY), *look(lineWidth=1)])
        .override_by_regexp("/.* limit$/", [coloured("red"), *look(lineWidth=1, lineStyle=LineStyle("dash", [6, 4]))])
        .override_by_regexp(
            "/.* noise$/", [coloured(GREY), *look(lineWidth=0, hideFrom={"legend": True, "tooltip": False, "viz": False})]
        )
    )
    for figure in WITH_NOISE:
        panel.override_by_name(f"{figure} + noise", look(fillBelowTo=f"{figure} - noise", fillOpacity=30))
    return panel
