"""The figures that other pages repeat. Each stands between `<!-- figures: NAME -->` and `<!-- figures: end -->`. Pure."""

import re

import matrix
import sweeps
from comparisons import Comparison
from measured import Measured, cell
from method import NOT_MEASURED
from overview import KAFKA, TCP, UDP, label, summary
from text import amount, digits, factor, listed, table

PLAIN_NATS = "layout2/1to1-1024/nats-plain"
PLAIN_KAFKA = "kafka/default/3/tcp"

# What the README says if Felix is worse. The factor is the other side's advantage.
DEFEATS = {
    PLAIN_NATS: "Core NATS without TLS is {} times as fast as Felix over UDP.",
    PLAIN_KAFKA: "Kafka without TLS and fsync is {} times as fast with three replicas.",
    "weaker/periodic/acked": "JetStream without fsync is {} times as fast for single records.",
}


def of_files(measured: Measured) -> dict[str, dict[str, str]]:
    """By file and by name."""
    return {
        "README.md": {
            "claim": claim(measured),
            "table": apart(speed_table(measured)),
            "latency": latency(measured),
            "defeats": defeats(measured),
        },
        "docs/src/introduction.md": {"latency": latency(measured), "memory": memory(measured), "quorum": quorum(measured)},
        "docs/src/measurements.md": {"bounds": apart(missed_bounds(measured))},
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
    if nats := measured.comparison(UDP):
        sentences.append(f"When all sides use TLS, Felix has {factor(nats.ratio.median)} times the throughput of NATS.")
        if kafka := measured.comparison(KAFKA):
            sentences.append(f"When they also sync to the disk, it has {factor(kafka.ratio.median)} times that of Kafka.")
    rivals = {PLAIN_NATS: "NATS", PLAIN_KAFKA: "Kafka"}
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
        ratio = f"**{factor(one.ratio.median)}**" + (" (unclear)" if one.verdict() == "unclear" else "")
        return [one.workload, rate(one.felix, one.unit), f"{rate(one.other, one.unit)}, {rival}", ratio]

    return table(["workload", "Felix:", "other side", "ratio:"], map(row, summary(measured)))


def latency(measured: Measured) -> str:
    row = matrix.single_record(measured)
    if not row:
        return NOT_MEASURED
    return (
        f"A single record of 1 KiB reaches the subscriber of a memory stream in {cell(row, 'p50')} at the median, "
        f"and in {cell(row, 'p99')} at p99."
    )


def defeats(measured: Measured) -> str:
    sentences = [
        sentence.format(factor(1 / one.advantage()))
        for name, sentence in DEFEATS.items()
        if (one := measured.comparison(name)) and one.verdict() == "worse"
    ]
    if points := sweeps.ahead_of_felix(measured, sweeps.REQUESTS).get("core NATS"):
        sentences.append(f"With {sweeps.REQUESTS.at(points)}, NATS answers more requests a second, even with TLS.")
    return " ".join([*sentences, "[Figures](docs/src/figures.md#where-others-win) has the whole list."])


def memory(measured: Measured) -> str:
    udp, tcp = measured.comparison(UDP), measured.comparison(TCP)
    if not udp or not tcp:
        return NOT_MEASURED
    return (
        f"In batches of such records, a memory stream carries {amount(udp.felix, udp.unit)} over UDP and "
        f"{amount(tcp.felix, tcp.unit)} over TCP. That is {factor(udp.ratio.median)} and {factor(tcp.ratio.median)} "
        "times the rate of core NATS with TLS."
    )


def quorum(measured: Measured) -> str:
    for name, transport in ((KAFKA, "TCP"), ("quorum/jetstream/batches", "UDP")):
        if one := measured.comparison(name):
            return (
                f"A quorum stream carries {amount(one.felix, one.unit)} over {transport}. "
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
