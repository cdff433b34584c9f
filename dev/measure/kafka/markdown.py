"""The report of a comparison, as Markdown. Pure."""

from itertools import product
from typing import get_args

import compressed
import target_rows
import wide_targets
from plan import BROKERS
from results import (
    BASELINE,
    FELIX,
    FELIX_LISTENER,
    FELIX_UDP,
    JIT_SHARE_MAX,
    KAFKA_DEFAULT,
    KAFKA_SYNCED,
    Figure,
    Load,
    Results,
    Shape,
    ShareLoad,
    Spread,
    brokers_text,
    ratio,
)
from tables import bullets, markdown_table
from wide_plan import CLIENTS, LOW_RATE, REPLICAS, WideSide

RATE: Figure = "megabytes_per_second"
CPU: Figure = "cpu_seconds_per_gigabyte"
ACK: Figure = "ack_p50_microseconds"
KAFKAS = (KAFKA_SYNCED, KAFKA_DEFAULT)
UNCOMPRESSED = (FELIX, FELIX_UDP, FELIX_LISTENER, BASELINE, *KAFKAS)
TITLES: dict[Figure, str] = {RATE: "MB/s", ACK: "ack, µs", "ack_p99_microseconds": "ack p99, µs", CPU: "brokers' CPU, s/GB"}

# The ratios for each number of brokers: the side of Felix, the figure and the label.
ROWS: tuple[tuple[str, Figure, str], ...] = (
    (FELIX, RATE, "{brokers}: MB/s"),
    (FELIX_UDP, RATE, "over UDP"),
    (FELIX, ACK, "ack, µs"),
    (FELIX, CPU, "CPU, s/GB"),
)
# The figure, its label, and the target for its ratio.
TRANSACTION_ROWS: tuple[tuple[Figure, str, str], ...] = (
    ("transactions_per_second", "transactions a second", "≥ 1.5"),
    ("commit_to_consumer_p50_microseconds", "commit to consumer, µs", "≤ 1"),
    ("commit_to_consumer_p99_microseconds", "commit to consumer p99, µs", ""),
)
# The same for share groups. The targets are for Kafka with TLS and fsync.
SHARE_ROWS: tuple[tuple[Figure, str, str], ...] = (
    ("large_polls_per_second", "accepted a second, up to 500 a poll", "≥ 2"),
    ("single_polls_per_second", "accepted a second, one a poll", "≥ 1.5"),
    ("idle_worker_p50_microseconds", "publish to an idle worker, µs", "≤ 1"),
    ("idle_worker_p99_microseconds", "publish to an idle worker p99, µs", ""),
    ("large_polls_log_bytes", "bytes of log for an acceptance, up to 500 a poll", ""),
    ("single_polls_log_bytes", "bytes of log for an acceptance, one a poll", ""),
)
# The title of each figure, and its divisor.
WIDE_COLUMNS: dict[Figure, tuple[str, int]] = {
    "records_per_second": ("highest rate", 1),
    "low_rate_p50_microseconds": (f"median at {LOW_RATE:,}/s, ms", 1000),
    "half_rate_per_second": ("half of Kafka's rate", 1),
    "half_rate_p99_microseconds": ("p99 there, ms", 1000),
    "half_rate_ack_p99_microseconds": ("ack p99 there, ms", 1000),
    "backlog_ack_p99_microseconds": ("ack p99 with a backlog, ms", 1000),
    "backlog_records_per_second": ("rate of reading it", 1),
    "backlog_seconds": ("seconds of reading", 1),
}


def report(results: Results) -> str:
    setup = results.setup
    if setup.rows:
        return report_of_targets(results)
    baseline = f" The baseline is {setup.baseline}." if setup.baseline else ""
    has_kafka = not (setup.shape and setup.baseline)
    kafka = f" and Kafka {setup.kafka} with {setup.java}" if has_kafka else ""
    return paragraphs(
        "# Felix beside Kafka" if has_kafka else "# Felix beside the baseline",
        *verdict(results),
        f"Felix {setup.felix}{kafka}, on {setup.machine}.{baseline} "
        f"Medians of {setup.rounds} rounds, with their ranges. A ratio is taken in each round.",
        *tables(results),
        jit_table(results),
        bullets(results.notes + warnings(results)),
    )


def report_of_targets(results: Results) -> str:
    header = [name.removesuffix(":") for name in target_rows.HEADER]
    return paragraphs(
        "# Felix's targets",
        *verdict(results),
        target_rows.method(results),
        markdown_table(header, (name.endswith(":") for name in target_rows.HEADER), target_rows.all_cells(results)),
        jit_table(results),
        bullets(results.notes + warnings(results)),
    )


def tables(results: Results) -> list[str]:
    if results.setup.shape and results.setup.baseline:
        return [wide_baseline_table(results, results.setup.shape)]
    if results.setup.shape:
        return wide_tables(results, results.setup.shape)
    if any(run.load == "transactions" for run in results.runs):
        return [transactions_table(results)]
    if any(run.load in get_args(ShareLoad) for run in results.runs):
        return [shares_table(results, results.runs[0].brokers)]
    return records_tables(results)


def wide_tables(results: Results, shape: Shape) -> list[str]:
    def cell(one: wide_targets.Quotient | None, target: wide_targets.Target | None = None) -> str:
        if not one:
            return "–"
        pairs = f", pairs: {one.pairs}" if one.pairs < results.setup.rounds else ""
        return ratio_text(one.ratio) + pairs + (", **missed**" if target and target.is_missed_by(one) else "")

    def figures(side: str) -> list[str]:
        return [
            spread_text(Spread.of([value / divisor for value in results.series(side, REPLICAS, figure).values()]))
            for figure, (_, divisor) in WIDE_COLUMNS.items()
        ]

    ratios = [
        [target.name, *(cell(one, target) for one in target.measured.values()), target.bound_text()]
        for target in wide_targets.targets(results, shape.shards)
    ]
    of_kafka = [cell(wide_targets.backlog_penalty(results, WideSide("Kafka", client, shape.shards))) for client in CLIENTS]
    sides = sorted({run.side for run in results.runs})
    return [
        f"{shape.publishers} publishers send records of {shape.payload:,} B with {shape.keys:,} keys to {shape.consumers} "
        f"consumers. A window lasts {shape.seconds} s, and the backlog has {shape.backlog_mib:,} MiB. "
        "Beside Felix's client, Kafka has franz-go.",
        table(["", *CLIENTS.values(), "Target"], [*ratios, ["the same for Kafka", *of_kafka, ""]]),
        table(["", *(title for title, _ in WIDE_COLUMNS.values())], [[side, *figures(side)] for side in sides]),
    ]


def wide_baseline_table(results: Results, shape: Shape) -> str:
    rows = [
        [label, number_text(one.dividend), number_text(one.divisor), ratio_text(one.ratio), target]
        for label, one, target in wide_targets.beside_baseline(results, shape.shards)
    ]
    return table(["", "Felix", "The baseline", "Ratio", "Target against 0.7.0"], rows)


def records_tables(results: Results) -> list[str]:
    return [
        *(figures_table(results, brokers) for brokers in BROKERS),
        *([ratios_table(results)] if results.has(FELIX) else []),
        *(f"{sentence} The target is 1.5×." for sentence in listener_sentence(results)),
        *([targets_table(results)] if results.setup.baseline else []),
        *compression_tables(results),
    ]


def transactions_table(results: Results) -> str:
    rows = []
    for brokers, (figure, label, target) in product(BROKERS, TRANSACTION_ROWS):
        felix, kafka = (results.series(side, brokers, figure) for side in (FELIX_LISTENER, KAFKA_SYNCED))
        figures = [median_text(felix), median_text(kafka), ratio_text(ratio(felix, kafka))]
        rows.append([f"{brokers_text(brokers).capitalize()}: {label}", *figures, target])
    return table(["", "Felix", KAFKA_SYNCED, "Ratio", "Target"], rows)


def shares_table(results: Results, brokers: int) -> str:
    def beside(felix: dict[int, float], kafka: dict[int, float]) -> list[str]:
        # A log that has shrunk in a run says nothing of what the run has added.
        usable = {number: value for number, value in kafka.items() if value > 0}
        return [median_text(usable), ratio_text(ratio(felix, usable))]

    rows = []
    for figure, label, target in SHARE_ROWS:
        felix, synced, default = (results.series(side, brokers, figure) for side in (FELIX_LISTENER, *KAFKAS))
        rows.append([label, median_text(felix), *beside(felix, synced), target, *beside(felix, default)])
    return table([brokers_text(brokers).capitalize(), "Felix", KAFKA_SYNCED, "Ratio", "Target", KAFKA_DEFAULT, "Ratio"], rows)


def verdict(results: Results) -> list[str]:
    trial = ["**These figures of `--tiny` mean nothing.**"] if results.is_trial() else []
    refusals = results.refusals()
    return trial + (["**This comparison is not valid:**", bullets(refusals)] if refusals else [])


def listener_sentence(results: Results) -> list[str]:
    if not results.has(FELIX_LISTENER):
        return []
    one, three = (
        ratio_text(ratio(results.series(FELIX_LISTENER, brokers, RATE), results.series(KAFKA_SYNCED, brokers, RATE)))
        for brokers in BROKERS
    )
    client = f"**With the same Kafka client**, Felix {results.setup.felix}"
    return [f"{client} has {one} the throughput of {KAFKA_SYNCED} on one broker, and {three} on three."]


def ratios_table(results: Results) -> str:
    """A ratio is bold if Kafka is better."""
    rows = []
    for brokers, (side, figure, label) in product(BROKERS, ROWS):
        felix = results.series(side, brokers, figure)
        row = [label.format(brokers=f"**{brokers_text(brokers).capitalize()}**"), median_text(felix)]
        for kafka in KAFKAS:
            theirs = results.series(kafka, brokers, figure)
            spread = ratio(felix, theirs)
            kafka_wins = spread is not None and (spread.median < 1 if figure == RATE else spread.median > 1)
            row += [median_text(theirs), f"**{ratio_text(spread)}**" if kafka_wins else ratio_text(spread)]
        rows.append(row)
    return table(["", "Felix", KAFKA_SYNCED, "Ratio", KAFKA_DEFAULT, "Ratio"], rows)


def figures_table(results: Results, brokers: int) -> str:
    rows = [
        [side, *(spread_text(Spread.of(list(results.series(side, brokers, figure).values()))) for figure in TITLES)]
        for side in sorted({run.side for run in results.runs if run.side in UNCOMPRESSED})
    ]
    return table([brokers_text(brokers).capitalize(), *TITLES.values()], rows)


def targets_table(results: Results) -> str:
    series = results.series

    def column(side: str) -> list[Spread | None]:
        quorum = series(side, 3, RATE)
        return [
            ratio(series(side, 3, CPU), series(side, 1, CPU)),
            ratio(quorum, series(BASELINE, 3, RATE)),
            ratio(quorum, series(KAFKA_SYNCED, 3, RATE)),
            ratio(quorum, series(KAFKA_DEFAULT, 3, RATE)),
            ratio(series(side, 1, RATE), series(KAFKA_DEFAULT, 1, RATE)),
            ratio(series(side, 3, ACK), series(BASELINE, 3, ACK)),
        ]

    targets = [
        ("brokers' processor time for a GB, quorum divided by durable", "≤ 3"),
        ("quorum throughput, divided by the baseline's", "≥ 1.5"),
        (f"quorum, divided by {KAFKA_SYNCED}", "≥ 2.7"),
        (f"quorum, divided by {KAFKA_DEFAULT}", "≥ 1.1"),
        (f"durable, divided by {KAFKA_DEFAULT}", "≥ 1.1"),
        ("time to a quorum's ack, divided by the baseline's", "≤ 1"),
    ]
    columns = zip(targets, column(BASELINE), column(FELIX), strict=True)
    rows = [[name, ratio_text(before), ratio_text(now), target] for (name, target), before, now in columns]
    return table(["", "Baseline", "Felix", "Target"], rows)


def compression_tables(results: Results) -> list[str]:
    if not (sides := compressed.sides(results)):
        return []
    targets = [[target.name, ratio_text(target.measured), target.bound] for target in compressed.targets(results)]
    tables = [table(["With compression", "Measured", "Target"], targets)]
    for brokers in BROKERS:
        rows = [
            [
                side,
                *(spread_text(Spread.of(list(results.series(side, brokers, figure).values()))) for figure in compressed.COLUMNS),
            ]
            for side in sides
        ]
        tables.append(table([brokers_text(brokers).capitalize(), *compressed.COLUMNS.values()], rows))
    return tables


def jit_table(results: Results) -> str:
    rows = []
    kafkas = sorted({run.side for run in results.runs if run.sample.jit_share is not None})
    for side, brokers, load in product(kafkas, BROKERS, get_args(Load)):
        if not (samples := results.samples(side, brokers, load).values()):
            continue
        percents = [100 * sample.jit_share for sample in samples if sample.jit_share is not None]
        cold = sum(sample.is_cold() for sample in samples)
        repeated = sum(sample.cold_runs_before for sample in samples)
        rows.append([f"{side}, {brokers_text(brokers)}, {load}", spread_text(Spread.of(percents)), str(cold), str(repeated)])
    return (
        table(["", "JIT, % of the brokers' CPU", f"Cold runs, above {100 * JIT_SHARE_MAX:.0f} %", "Runs repeated"], rows)
        if rows
        else ""
    )


def warnings(results: Results) -> list[str]:
    told = [
        f"{run.side}, {run.load if results.setup.shape else brokers_text(run.brokers)}: {text}"
        for run in results.runs
        for text in run.sample.warnings
    ]
    return [f"{text} (runs: {told.count(text)})" for text in dict.fromkeys(told)]


def number_text(value: float) -> str:
    return f"{value:,.0f}" if value >= 99.95 else f"{value:.1f}" if value >= 9.995 else f"{value:.2f}"


def median_text(series: dict[int, float]) -> str:
    spread = Spread.of(list(series.values()))
    return number_text(spread.median) if spread else "–"


def spread_text(spread: Spread | None, unit: str = "") -> str:
    if spread is None:
        return "–"
    return f"{number_text(spread.median)}{unit} ({number_text(spread.lowest)}–{number_text(spread.highest)}{unit})"


def ratio_text(spread: Spread | None) -> str:
    return spread_text(spread, "×")


def table(header: list[str], rows: list[list[str]]) -> str:
    return markdown_table(header, (column > 0 for column in range(len(header))), rows)


def paragraphs(*texts: str) -> str:
    return "\n\n".join(filter(None, texts)) + "\n"
