"""The outcomes of FelixBenchmarks, their latency matrices, and each run beside the one before."""

from grafana_foundation_sdk.builders.common import TableSortByFieldState
from grafana_foundation_sdk.builders.dashboard import Row
from grafana_foundation_sdk.models import units

from layout import Layout, variable, with_all
from panels import Column, Panel, bars, colours, figures, listing, tile
from promql import selector, with_text

LATENCY = "felix_benchmark_delivery_latency_seconds"
DELIVERED = "felix_benchmark_delivered_records_per_second"
DELIVERED_BYTES = "felix_benchmark_delivered_bytes_per_second"
PUBLISHED = "felix_benchmark_published_records_per_second"
DROPPED = "felix_benchmark_dropped_records"
QUANTILES = {"p50": 'quantile="0.5"', "p99": 'quantile="0.99"', "p999": 'quantile="0.999"'}
TIMED = 'batch="1"'
# The labels of a run and of a row, with the titles of their columns.
RUN = {"namespace": "Namespace", "benchmark": "Benchmark"}
ROW = {"payload": "Payload bytes", "fanout": "Fan-out", "batch": "Batch", "repeat": "Repeat"}


def build() -> Layout:
    variables = [
        variable("namespace", "Namespace of the FelixBenchmark", "felix_benchmark_info", "namespace"),
        variable("benchmark", "FelixBenchmark", selector("felix_benchmark_info"), "benchmark"),
    ]
    description = "Results of FelixBenchmarks, exported by the operator for as long as the benchmark object exists."
    layout = Layout("felix-benchmark", "Benchmarks", description, [with_all(choice) for choice in variables])
    layout.line(3, *outcomes(), *tiles())
    layout.line(5, runs())
    layout.heading(Row("Latency matrix"))
    layout.line(12, latency_bars("p50"), latency_bars("p99"))
    layout.line(10, matrix())
    layout.line(10, beside_the_run_before())
    return layout


def chosen(metric: str, *matchers: str) -> str:
    return selector(metric, 'benchmark=~"$benchmark"', *matchers)


def measured(rate: str) -> str:
    """Leaves out the rows that a failed run has not reached. Their rates are 0."""
    return f"{chosen(rate)} > 0"


def latency(quantile: str) -> str:
    """Leaves out the rows with larger batches. They publish as fast as they can, so their records mostly wait in buffers."""
    return chosen(LATENCY, QUANTILES[quantile], TIMED)


def dropped() -> str:
    return f"{chosen(DROPPED)} > 0 or {chosen(DROPPED)} and {measured(DELIVERED)}"


def of_rows(series: str) -> str:
    """One series for each row, although each replica of the operator exports it."""
    return f"max by ({', '.join([*RUN, *ROW])}) ({series})"


def with_info(query: str, *labels: str) -> str:
    """Adds labels that say what a run has measured."""
    info = f"topk by (namespace, benchmark) (1, {chosen('felix_benchmark_info')})"
    return f"{query} * on (namespace, benchmark) group_left ({', '.join(labels)}) {info}"


def with_class(query: str) -> str:
    return with_info(query, "class", "transport")


def with_run(query: str) -> str:
    return with_text(with_class(query), "run", "$1/$2 ($3, $4)", "namespace", "benchmark", "class", "transport")


def with_suffix(query: str) -> str:
    """Adds a text that tells a row from an earlier one of the same payload, fan-out and batch. Other rows get none."""
    return f'label_replace({query}, "suffix", " (repeat $1)", "repeat", "(.+)")'


def condition(*matchers: str) -> str:
    """Conditions of the chosen benchmarks, and of the runs of chosen schedules. These runs have no other metric."""
    return selector("felix_resource_condition", 'kind="FelixBenchmark"', 'name=~"($benchmark)(-[0-9]{8,})?"', *matchers)


def outcomes() -> list[Panel]:
    def runs_that_are(name: str) -> str:
        chosen_condition = f'condition="{name}"'
        true, known = condition(chosen_condition, 'status="True"'), condition(chosen_condition)
        return f"sum(max by (namespace, name) ({true} or 0 * {known}))"

    failed = tile("Failed", "Benchmarks that have failed. The table below has the reason.", {"runs": runs_that_are("Failed")})
    return [
        tile("Complete", "Benchmarks that have ended, and passed all their checks.", {"runs": runs_that_are("Complete")}),
        failed.thresholds(colours("green", red=1)),
    ]


def runs() -> Panel:
    return listing(
        "Runs that have ended",
        "The outcome of each benchmark, and its reason. kubectl describe felixbenchmark shows the whole message. The figures "
        "of sweeps are on the dashboard Benchmark sweeps, and those of earlier runs on Benchmark history.",
        {"condition": "Outcome", "reason": "Reason", "namespace": "Namespace", "name": "Benchmark", "felix_cluster": "Cluster"},
        condition('condition=~"Complete|Failed"', 'status="True"'),
    ).sort_by([TableSortByFieldState().display_name("Outcome").desc(True)])


def tiles() -> list[Panel]:
    return [
        tile("Rows", "Rows that were measured, over all chosen benchmarks.", {"rows": f"count({of_rows(measured(DELIVERED))})"}),
        tile(
            "Dropped",
            "Records that were published and not delivered, over all rows. A benchmark with any fails.",
            {"dropped": f"sum({of_rows(dropped())})"},
        ).thresholds(colours("green", red=1)),
        tile(
            "Best p50",
            "Lowest median delivery latency of all rows.",
            {"p50": f"min({latency('p50')})"},
            units.Seconds,
        ),
        tile(
            "Best rate",
            "Highest delivery rate of all rows.",
            {"delivered": f"max({measured(DELIVERED)})"},
            units.RecordsPerSecond,
        ),
    ]


def latency_bars(quantile: str) -> Panel:
    order = ["payload", "fanout"]
    rows = with_run(of_rows(latency(quantile)))
    named = with_text(with_suffix(rows), "row", "$1 B, fan-out $2$3", *order, "suffix")
    return bars(
        f"Delivery latency {quantile}",
        "Time from the publish call to the subscriber, on a logarithmic scale. Only rows with a batch of 1 measure it.",
        f"max by (run, row, {', '.join(order)}) ({named})",
        units.Seconds,
        order,
    )


def matrix() -> Panel:
    columns = [
        *(Column(name, units.Seconds, latency(name)) for name in QUANTILES),
        Column("Published", units.RecordsPerSecond, measured(PUBLISHED)),
        Column("Delivered", units.RecordsPerSecond, measured(DELIVERED)),
        Column("Delivered bytes", units.BytesPerSecondSI, measured(DELIVERED_BYTES)),
        Column("Dropped", units.Short, dropped()),
    ]
    return figures(
        "Matrix",
        "Each row of each benchmark: delivery latency from the publish call to the subscriber, and rates over the measured "
        "window. A payload below 32 bytes is sent as 32, which the benchmark needs to verify a record.",
        {**RUN, "class": "Class", "transport": "Transport", **ROW},
        [column._replace(query=with_class(of_rows(column.query))) for column in columns],
    ).filterable(False)


def beside_the_run_before() -> Panel:
    row = ", ".join(ROW)
    pairs = with_class(f"max by (namespace, benchmark, previous, {row}) ({chosen('felix_benchmark_previous_run')})")

    def compared(title: str, unit: str, metric: str, *matchers: str) -> list[Column]:
        # The run before need not be among the chosen ones.
        of_any_run = selector(metric, 'benchmark!=""', *matchers) + " > 0"
        renamed = f'label_replace({of_any_run}, "previous", "$1", "benchmark", "(.*)")'
        now, before = (
            f"{pairs} * on (namespace, {run}, {row}) group_left () max by (namespace, {run}, {row}) ({series})"
            for run, series in (("benchmark", of_any_run), ("previous", renamed))
        )
        change = Column(f"{title} change", units.PercentUnit, f"({now}) / ({before}) - 1")
        return [Column(title, unit, now), Column(f"{title} before", unit, before), change]

    return figures(
        "Beside the run before",
        "Each row of each benchmark beside the last earlier run on the same cluster in which that row passed with the same "
        "class, shards, codec, transport, load pods and records; one on the same stream if there is any. A change of latency "
        "above 0 is slower, and one of the rate above 0 is faster. Single runs vary: use several trials.",
        {**RUN, "previous": "Run before", "class": "Class", "transport": "Transport", **ROW},
        [
            *compared("p50", units.Seconds, LATENCY, QUANTILES["p50"], TIMED),
            *compared("p99", units.Seconds, LATENCY, QUANTILES["p99"], TIMED),
            *compared("Delivered", units.RecordsPerSecond, DELIVERED),
        ],
    ).filterable(False)
