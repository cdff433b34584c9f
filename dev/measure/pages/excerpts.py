"""The figures that other pages repeat. Each stands between `<!-- figures: NAME -->` and `<!-- figures: end -->`. Pure."""

import re

import compressed
import disk
import many_shards
import matrix
import sweeps
import target_rows
from comparisons import Comparison
from measured import Measured, cell
from method import LATER, NOT_MEASURED, other_release_of_wide
from overview import KAFKA_UDP, ONE_KAFKA_UDP, TCP, UDP, codec_tables, disturbed, label, mark
from tables import bullets
from text import amount, digits, factor, listed, paragraphs, ratio_text, table
from wide_plan import OWN

# The rows of the README. A row without words here keeps those of its comparison.
ROWS = {
    UDP: "in memory, over UDP",
    TCP: "in memory, over TCP",
    KAFKA_UDP: "three replicas, over UDP",
    f"{many_shards.SECTION}/rate/{OWN}": "100 shards with three replicas",
}

# For each other side, the names of the comparisons in which it does without TLS or fsync. The README gives its largest advantage.
DEFEATS = {
    "core NATS": "layout2/1to1-.*/nats-(plain|packed).*",
    "Kafka": "kafka/default/./(tcp|udp|listener)|wide/(rate|backlog)/.*",
    "JetStream": "weaker/periodic/acked",
}
# The latency of single records, beside core NATS with TLS.
SINGLE_RECORD = "layout2/acked-1to1/nats"
# The rows of the table of targets that compare Felix with another system, and that the page of figures has no table for.
FURTHER_ROWS = ("requests-1", "requests-400", "sync-single", "sync-batches", "fifty-kafka", "overload")


def of_files(measured: Measured) -> dict[str, dict[str, str]]:
    """By file and by name."""
    return {
        "README.md": {"table": apart(speed_table(measured)), "defeats": defeats(measured)},
        "docs/src/introduction.md": {"latency": latency(measured)},
        "docs/src/measurements.md": {"further": apart(further_workloads(measured))},
        "docs/internals/measurements.md": {
            "bounds": apart(missed_bounds(measured)),
            "compression": apart(compression_targets(measured)),
            "codecs": apart(codecs(measured)),
            "wide": apart(wide_targets(measured)),
            "targets": apart(targets(measured)),
            "disk": apart(disk.section(measured)),
        },
    }


def replaced(page: str, name: str, excerpt: str) -> str:
    start, end = f"<!-- figures: {name} -->", "<!-- figures: end -->"
    page, count = re.subn(f"{start}.*?{end}", lambda _: start + excerpt + end, page, flags=re.DOTALL)
    if count != 1:
        raise ValueError(f"it must have {start} once, and {end} after it")
    return page


def apart(block: str) -> str:
    return f"\n\n{block or NOT_MEASURED}\n\n"


def rate(value: float, unit: str) -> str:
    return amount(value, unit).replace("/s", " records/s") if unit == "1/s" else amount(value, unit)


def speed_table(measured: Measured) -> str:
    def row(one: Comparison) -> list[str]:
        ratio = f"**{factor(one.ratio.median)}**" + (" (unclear)" if one.verdict() == "unclear" else "") + mark(one)
        return [ROWS[one.name] or one.workload, rate(one.felix, one.unit), f"{rate(one.other, one.unit)}, {one.against}", ratio]

    rows = [one for name in ROWS if (one := measured.comparison(name))]
    later = f"{LATER} These rows are from [a later run](docs/src/figures.md#the-machine). Compare only their ratios with others."
    return paragraphs(
        table(["workload", "Felix:", "other side", "ratio:"], map(row, rows)),
        disturbed(rows),
        other_release_of_wide(measured),
        later if any(one.is_later for one in rows) else "",
    )


def latency(measured: Measured) -> str:
    row = matrix.single_record(measured)
    if not row:
        return NOT_MEASURED
    return (
        f"A single record of 1 KiB reaches the subscriber of a memory stream in {cell(row, 'p50')} at the median, "
        f"and in {cell(row, 'p99')} at p99."
    )


def compression_targets(measured: Measured) -> str:
    targets = compressed.targets(measured.kafka) if measured.kafka else []
    return table(["ratio", "measured:", "target:"], ([one.name, ratio_text(one.measured), one.bound] for one in targets))


def codecs(measured: Measured) -> str:
    results = measured.kafka
    return codec_tables(results, compressed.sides(results), list(compressed.COLUMNS)) if results else ""


def wide_targets(measured: Measured) -> str:
    results = measured.wide
    return paragraphs(many_shards.targets_table(results), many_shards.warnings(results)) if results else ""


def targets(measured: Measured) -> str:
    if not (results := measured.targets):
        return ""
    rows = table(target_rows.HEADER[1:], (cells[1:] for cells in target_rows.all_cells(results)))
    return paragraphs(target_rows.method(results), rows, bullets(results.notes), many_shards.warnings(results))


def further_workloads(measured: Measured) -> str:
    if not (results := measured.targets):
        return ""
    rows = []
    for row in target_rows.chosen_rows(results):
        for line in row.lines:
            # A line with a divisor compares two figures of Felix.
            if row.name in FURTHER_ROWS and not line.divisor and (found := target_rows.measured(results, row, line)):
                other, one = found
                rows.append([line.title, amount(one.dividend, "1/s"), amount(one.divisor, "1/s"), other, ratio_text(one.ratio)])
    return paragraphs(target_rows.method(results), table(["workload", "Felix:", "other side:", "against", "ratio:"], rows))


def defeats(measured: Measured) -> str:
    winners = []
    for rival, names in DEFEATS.items():
        lost = [one.advantage() for one in measured.comparisons if re.fullmatch(names, one.name) and one.verdict() == "worse"]
        if lost:
            winners.append(f"{rival} is up to {factor(1 / min(lost))} times as fast")
    sentences = [f"Without TLS or fsync, {listed(winners)}."] if winners else []
    if (kafka := measured.comparison(ONE_KAFKA_UDP)) and kafka.advantage() < 1:
        sentences.append("With one broker, Kafka is ahead of Felix over UDP even with TLS and fsync.")
    subjects = []
    if any(one.name == SINGLE_RECORD and one.advantage() < 1 for one in measured.comparisons):
        subjects.append("of latency")
    # The sweep and the comparison of requests can disagree on a number of clients, so none is named.
    if sweeps.ahead_of_felix(measured, sweeps.REQUESTS).get("core NATS"):
        subjects.append("of request and reply")
    if subjects:
        sentences.append(f"Even with TLS, NATS is ahead in some tests {listed(subjects)}.")
    return " ".join(sentences)


def missed_bounds(measured: Measured) -> str:
    rows = (
        [label(one), one.against, f"{'≥' if one.is_rate() else '≤'} {one.bound:g}", digits(one.ratio.median)]
        for one in measured.comparisons
        if one.misses_bound()
    )
    return table(["what is measured", "against", "bound:", "measured:"], rows) or "Felix misses none of them."
