"""The dashboard of the FelixBenchmarks that are sweeps."""

from grafana_foundation_sdk.builders.dashboard import Row
from grafana_foundation_sdk.models import units
from grafana_foundation_sdk.models.common import LineStyle
from grafana_foundation_sdk.models.dashboard import DynamicConfigValue

from benchmark import QUANTILES, chosen, with_run
from layout import Layout, variable, with_all
from panels import Panel, curves
from promql import selector, with_text

DELIVERED = "felix_benchmark_sweep_delivered_records_per_second"
X_HELP = (
    "x is what the sweep varies: bytes in payload, offered records per second in rate, clients in requests, publishers in "
    "fan-in, topics in topics, workers in work, and percent of the highest rate in open-messaging and backlog."
)


def build() -> Layout:
    variables = [
        variable("namespace", "Namespace of the FelixBenchmark", DELIVERED, "namespace"),
        variable("benchmark", "FelixBenchmark", selector(DELIVERED), "benchmark"),
        variable("sweep", "Sweeps to draw", chosen(DELIVERED), "sweep"),
    ]
    description = "Results of the FelixBenchmarks that are sweeps, for as long as the benchmark object exists."
    layout = Layout("felix-benchmark-sweeps", "Benchmark sweeps", description, [with_all(choice) for choice in variables])
    layout.heading(Row("Sweep $sweep").repeat("sweep"))
    layout.line(11, records_and_latency(), delivered_bytes())
    return layout


def points(metric: str, *matchers: str) -> str:
    series = chosen(metric, 'sweep=~"$sweep"', *matchers)
    return f"max by (run, x) ({with_run(f'max by (namespace, benchmark, x) ({series})')})"


def records_and_latency() -> Panel:
    """The two share a panel, because one of latencies alone would be empty for a sweep at full speed."""
    latencies = [
        with_text(points("felix_benchmark_sweep_delivery_latency_seconds", QUANTILES[name]), "run", f"{name}: $1", "run")
        for name in ("p50", "p99")
    ]
    of_latency = {"unit": units.Seconds, "custom.axisPlacement": "right", "custom.lineStyle": LineStyle("dash", [6, 4])}
    return curves(
        "Records delivered, and their latency",
        f"{X_HELP} Latencies are dashed, and have the right axis. A sweep at full speed measures none.",
        " or ".join([points(DELIVERED), *latencies]),
        units.RecordsPerSecond,
    ).override_by_regexp("/^p[0-9]+: .*/", [DynamicConfigValue(name, value) for name, value in of_latency.items()])


def delivered_bytes() -> Panel:
    return curves("Bytes delivered", X_HELP, points("felix_benchmark_sweep_delivered_bytes_per_second"), units.BytesPerSecondSI)
