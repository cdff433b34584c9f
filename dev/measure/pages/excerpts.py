"""The figures that other pages repeat. Each stands between `<!-- figures: NAME -->` and `<!-- figures: end -->`. Pure."""

import re

import compressed
import many_shards
import matrix
import sweeps
from comparisons import Comparison
from measured import Measured, cell
from method import LATER, NOT_MEASURED
from overview import AUTO, KAFKA_TCP, KAFKA_UDP, ONE_KAFKA_UDP, TCP, UDP, disturbed, label, mark, summary, wide_summary
from results import FELIX, Spread
from text import amount, digits, factor, listed, paragraphs, table

PLAIN_NATS = "layout2/1to1-1024/nats-plain"
PLAIN_KAFKA = "kafka/default/3/udp"

# What the README says if Felix is worse in comparisons whose names match. It gives the other side's largest advantage.
DEFEATS = {
    "layout2/1to1-.*/nats-(plain|packed).*": "Core NATS without TLS is up to {} times as fast.",
    "kafka/default/./(tcp|udp|listener)": "Kafka without TLS and fsync is up to {} times as fast.",
    "wide/(rate|backlog)/.*": "With many shards, Kafka without fsync is up to {} times as fast.",
    "weaker/periodic/acked": "JetStream without fsync is {} times as fast for single records.",
}


def of_files(measured: Measured) -> dict[str, dict[str, str]]:
    """By file and by name."""
    return {
        "README.md": {
            "claim": claim(measured),
            "table": apart(speed_table(measured)),
            "latency": latency(measured),
            "compression": compression(measured),
            "defeats": defeats(measured),
        },
        "docs/src/introduction.md": {"latency": latency(measured), "memory": memory(measured), "quorum": quorum(measured)},
        "docs/src/measurements.md": {
            "bounds": apart(missed_bounds(measured)),
            "compression": apart(compression_targets(measured)),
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


def claim(measured: Measured) -> str:
    sentences = []
    if nats := measured.comparison(AUTO) or measured.comparison(UDP):
        times = factor(nats.ratio.median)
        sentences.append(f"With TLS and batches of 1 KiB records, a memory stream has {times} times the throughput of NATS.")
        if kafka := measured.comparison(KAFKA_UDP):
            times = factor(kafka.ratio.median)
            sentences.append(f"With fsync, one shard and three replicas, Felix has {times} times the throughput of Kafka.")
    rivals = {f"{PLAIN_NATS}/auto" if measured.comparison(AUTO) else PLAIN_NATS: "NATS", PLAIN_KAFKA: "Kafka"}
    faster = [rival for name, rival in rivals.items() if (one := measured.comparison(name)) and one.verdict() == "worse"]
    if faster:
        sentences.append(f"Without TLS and fsync, [{listed(faster)} {'are' if len(faster) > 1 else 'is'} faster](#speed).")
    else:
        sentences.append("[Speed](#speed) has the figures.")
    return " ".join(sentences)


def rate(value: float, unit: str) -> str:
    return amount(value, unit).replace("/s", " records/s") if unit == "1/s" else amount(value, unit)


def speed_table(measured: Measured) -> str:
    def row(one: Comparison) -> list[str]:
        rival = re.split(" with | that ", one.against)[0]
        ratio = f"**{factor(one.ratio.median)}**" + (" (unclear)" if one.verdict() == "unclear" else "") + mark(one)
        return [label(one), rate(one.felix, one.unit), f"{rate(one.other, one.unit)}, {rival}", ratio]

    header = ["workload", "Felix:", "other side", "ratio:"]
    rows, wide_rows = summary(measured), wide_summary(measured)
    later = f"{LATER} These rows are from [a later run](docs/src/figures.md#the-machine). Compare only their ratios with others."
    return paragraphs(
        table(header, map(row, rows)),
        many_shards.workload(measured.wide) if measured.wide else "",
        table(header, map(row, wide_rows)),
        disturbed(rows + wide_rows),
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


def compression(measured: Measured) -> str:
    results = measured.kafka
    if not results:
        return NOT_MEASURED
    sentences = []
    for codec in compressed.CODECS[FELIX]:
        side = compressed.with_codec(FELIX, codec)
        stored = Spread.of(list(results.series(side, 3, "stored_percent").values()))
        quorum, single = (compressed.gain(results, codec, brokers) for brokers in (3, 1))
        if not stored or not quorum:
            continue
        sentences.append(
            f"With `{codec}`, JSON events shrink to {stored.median:.0f} %, "
            f"and a quorum stream has {factor(quorum.median)} times its plain throughput."
        )
        if single and single.median < 1:
            sentences.append(f"On one broker, `{codec}` lowers the throughput by {100 * (1 - single.median):.0f} %.")
    return " ".join(sentences) or NOT_MEASURED


def compression_targets(measured: Measured) -> str:
    targets = compressed.targets(measured.kafka) if measured.kafka else []
    return table(["ratio", "target:"], ([one.name, one.bound] for one in targets))


def defeats(measured: Measured) -> str:
    sentences = []
    for names, sentence in DEFEATS.items():
        lost = [one.advantage() for one in measured.comparisons if re.fullmatch(names, one.name) and one.verdict() == "worse"]
        if lost:
            sentences.append(sentence.format(factor(1 / min(lost))))
    if (kafka := measured.comparison(ONE_KAFKA_UDP)) and kafka.advantage() < 1:
        sentences.append("With one broker, Kafka is ahead of Felix over UDP even with TLS and fsync.")
    if points := sweeps.ahead_of_felix(measured, sweeps.REQUESTS).get("core NATS"):
        sentences.append(f"With {sweeps.REQUESTS.at(points)}, NATS answers more requests a second, even with TLS.")
    return " ".join([*sentences, "[Figures](docs/src/figures.md#where-others-win) has the whole list."])


def memory(measured: Measured) -> str:
    udp, tcp = measured.comparison(UDP), measured.comparison(TCP)
    if not udp or not tcp:
        return NOT_MEASURED
    return f"In batches of such records, a memory stream carries {over_both_transports(udp, tcp)}"


def over_both_transports(udp: Comparison, tcp: Comparison) -> str:
    return (
        f"{amount(udp.felix, udp.unit)} over UDP and {amount(tcp.felix, tcp.unit)} over TCP. "
        f"That is {factor(udp.ratio.median)} and {factor(tcp.ratio.median)} times the rate of {udp.against}."
    )


def quorum(measured: Measured) -> str:
    udp, tcp = measured.comparison(KAFKA_UDP), measured.comparison(KAFKA_TCP)
    if udp and tcp:
        return f"A quorum stream carries {over_both_transports(udp, tcp)}"
    if one := measured.comparison("quorum/jetstream/batches"):
        return (
            f"In batches of 4 KiB records, a quorum stream carries {amount(one.felix, one.unit)} over UDP. "
            f"That is {factor(one.ratio.median)} times the rate of {one.against}."
        )
    return NOT_MEASURED


def missed_bounds(measured: Measured) -> str:
    rows = (
        [label(one), one.against, f"{'≥' if one.is_rate() else '≤'} {one.bound:g}", digits(one.ratio.median)]
        for one in measured.comparisons
        if one.misses_bound()
    )
    return table(["what is measured", "against", "bound:", "measured:"], rows) or "Felix misses none of them."
