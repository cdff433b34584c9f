"""The results of FelixBenchmarks: the latency matrix, each run beside the one before, and the sweeps."""

from grafana_foundation_sdk.builders.common import TableSortByFieldState
from grafana_foundation_sdk.builders.dashboard import Row
from grafana_foundation_sdk.models import units

from layout import Layout, variable, with_all
from panels import Column, Panel, bars, colours, curves, figures, graph, listing, tile
from promql import selector

LATENCY = "felix_benchmark_delivery_latency_seconds"
DELIVERED = "felix_benchmark_delivered_records_per_second"
DELIVERED_BYTES = "felix_benchmark_delivered_bytes_per_second"
PUBLISHED = "felix_benchmark_published_records_per_second"
DROPPED = "felix_benchmark_dropped_records"
QUANTILES = {"p50": 'quantile="0.5"', "p99": 'quantile="0.99"', "p999": 'quantile="0.999"'}
# The labels of a run and of a row, with the titles of their columns.
RUN = {"namespace": "Namespace", "benchmark": "Benchmark"}
ROW = {"payload": "Payload bytes", "fanout": "Fan-out", "batch": "Batch", "repeat": "Repeat"}


def build() -> Layout:
    sweeps = chosen("felix_benchmark_sweep_delivered_records_per_second")
    variables = [
        variable("namespace", "Namespace of the FelixBenchmark", "felix_benchmark_info", "namespace"),
        variable("benchmark", "FelixBenchmark", selector("felix_benchmark_info"), "benchmark"),
        variable("sweep", "Sweeps to draw", sweeps, "sweep"),
    ]
    description = "Results of FelixBenchmarks, exported by the operator for as long as the benchmark object exists."
    layout = Layout("felix-benchmark", "Benchmarks", description, [with_all(choice) for choice in variables])
    layout.line(3, *outcomes(), *tiles())
    layout.line(5, runs())
    layout.heading(Row("Latency matrix"))
    layout.line(12, latency_bars("p50"), latency_bars("p99"))
    layout.line(10, matrix())
    layout.line(10, beside_the_run_before())
    layout.heading(Row("Sweep $sweep").repeat("sweep"))
    layout.line(9, *sweep())
    layout.section("Over time", *over_time())
    return layout


def chosen(metric: str, *matchers: str) -> str:
    return selector(metric, 'benchmark=~"$benchmark"', *matchers)


def measured(rate: str) -> str:
    """Leaves out the rows that a failed run has not reached. Their rates are 0."""
    return f"{chosen(rate)} > 0"


def dropped() -> str:
    return f"{chosen(DROPPED)} > 0 or {chosen(DROPPED)} and {measured(DELIVERED)}"


def of_rows(series: str) -> str:
    """One series for each row, although each replica of the operator exports it."""
    return f"max by ({', '.join([*RUN, *ROW])}) ({series})"


def with_class(query: str) -> str:
    """Adds the labels class and transport."""
    info = f"topk by (namespace, benchmark) (1, {chosen('felix_benchmark_info')})"
    return f"{query} * on (namespace, benchmark) group_left (class, transport) {info}"


def with_text(query: str, label: str, text: str, *sources: str) -> str:
    """Adds a label whose text has the values of other labels as $1, $2 and so on."""
    names = ", ".join(f'"{source}"' for source in sources)
    pattern = ",".join("(.*)" for _ in sources)
    return f'label_replace(label_join({query}, "{label}", ",", {names}), "{label}", "{text}", "{label}", "{pattern}")'


def with_run(query: str) -> str:
    return with_text(with_class(query), "run", "$1/$2 ($3, $4)", "namespace", "benchmark", "class", "transport")


def with_bytes(query: str) -> str:
    """Adds the size that was sent: the benchmark needs 32 bytes to verify a record."""
    return (
        f'label_replace(label_replace({query}, "bytes", "$1", "payload", "(.*)"), "bytes", "32", "payload", "[12]?[0-9]|3[01]")'
    )


def with_suffix(query: str) -> str:
    """Adds a text that tells a row from an earlier one of the same payload, fan-out and batch. Other rows get none."""
    return f'label_replace({query}, "suffix", " (repeat $1)", "repeat", "(.+)")'


def condition(*matchers: str) -> str:
    """Conditions of the chosen benchmarks. A run that has failed may have no other metric."""
    return selector("felix_resource_condition", 'kind="FelixBenchmark"', 'name=~"$benchmark"', *matchers)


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
        "The outcome of each benchmark, and its reason. kubectl describe felixbenchmark shows the whole message.",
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
            {"p50": f"min({chosen(LATENCY, QUANTILES['p50'])})"},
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
    order = ["batch", "bytes", "fanout"]
    rows = with_bytes(with_run(of_rows(chosen(LATENCY, QUANTILES[quantile]))))
    named = with_text(with_suffix(rows), "row", "$2 B, fan-out $3, batch $1$4", *order, "suffix")
    return bars(
        f"Delivery latency {quantile}",
        "Time from the publish call to the subscriber, on a logarithmic scale. In batches, most of it is waiting in buffers.",
        f"max by (run, row, {', '.join(order)}) ({named})",
        units.Seconds,
        order,
    )


def matrix() -> Panel:
    columns = [
        *(Column(name, units.Seconds, chosen(LATENCY, quantile)) for name, quantile in QUANTILES.items()),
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
            *compared("p50", units.Seconds, LATENCY, QUANTILES["p50"]),
            *compared("p99", units.Seconds, LATENCY, QUANTILES["p99"]),
            *compared("Delivered", units.RecordsPerSecond, DELIVERED),
        ],
    ).filterable(False)


def sweep() -> list[Panel]:
    def curve(title: str, unit: str, metric: str, *matchers: str) -> Panel:
        series = chosen(f"felix_benchmark_sweep_{metric}", 'sweep=~"$sweep"', *matchers)
        points = f"max by (namespace, benchmark, x) ({series})"
        description = (
            "x is what the sweep varies: bytes in payload, offered records per second in rate, clients in requests, publishers "
            "in fan-in, topics in topics, workers in work, and percent of the highest rate in open-messaging and backlog. "
            "A sweep at full speed measures no latency."
        )
        return curves(title, description, f"max by (run, x) ({with_run(points)})", unit).no_value("not measured")

    return [
        curve("Records delivered", units.RecordsPerSecond, "delivered_records_per_second"),
        curve("Bytes delivered", units.BytesPerSecondSI, "delivered_bytes_per_second"),
        *(curve(f"Latency {name}", units.Seconds, "delivery_latency_seconds", QUANTILES[name]) for name in ("p50", "p99")),
    ]


def over_time() -> list[Panel]:
    def each_row(series: str) -> dict[str, str]:
        return {
            "{{benchmark}}: {{bytes}} B, fan-out {{fanout}}, batch {{batch}}{{suffix}}": with_suffix(with_bytes(of_rows(series)))
        }

    return [
        *(
            graph(
                f"Delivery latency {name}", f"Delivery latency {name} of each row.", each_row(chosen(LATENCY, of)), units.Seconds
            )
            for name, of in QUANTILES.items()
        ),
        graph("Published", "Records published per second in each row.", each_row(measured(PUBLISHED)), units.RecordsPerSecond),
        graph(
            "Delivered",
            "Records delivered per second in each row; one record counts once for each subscriber.",
            each_row(measured(DELIVERED)),
            units.RecordsPerSecond,
        ),
        graph(
            "Delivered bytes",
            "Payload bytes delivered per second in each row.",
            each_row(measured(DELIVERED_BYTES)),
            units.BytesPerSecondSI,
        ),
    ]
