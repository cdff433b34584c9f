"""A figure of Felix beside that of something else, from `felix-experiments table` or from the comparison with Kafka. Pure."""

import statistics
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import product
from typing import Any, Literal

from results import (
    FELIX,
    FELIX_LISTENER,
    FELIX_UDP,
    KAFKA_DEFAULT,
    KAFKA_SYNCED,
    LOAD_OF,
    Figure,
    Results,
    Spread,
    brokers_text,
    ratio,
)

Line = dict[str, Any]

UNITS = {"bytesPerSecond": "B/s", "perSecond": "1/s", "nanoseconds": "ns", "secondsPerGigabyte": "s/GB", "records": "records"}

# A workload of `felix-experiments table` leaves its class to the heading of its section.
CLASSES = {"memory": "in memory, ", "durable": "durable, ", "quorum": "quorum, "}


@dataclass(frozen=True)
class Comparison:
    name: str
    section: str
    workload: str
    figure: str
    against: str
    unit: str
    felix: float
    other: float
    ratio: Spread
    pairs: int
    bound: float | None = None
    # Whether the benchmark has warned of a busy machine in one of its runs.
    is_disturbed: bool = False
    # Whether it was measured after the main run, with another build or processor.
    is_later: bool = False

    def is_rate(self) -> bool:
        return self.unit in ("B/s", "1/s")

    def advantage(self) -> float:
        """Above 1 if the median is on Felix's side."""
        return self.ratio.median if self.is_rate() else 1 / self.ratio.median

    def verdict(self) -> Literal["better", "worse", "unclear"]:
        """A side wins only by the whole interval."""
        if self.pairs < 2 or self.ratio.lowest <= 1 <= self.ratio.highest:
            return "unclear"
        return "better" if self.advantage() > 1 else "worse"

    def is_with_another_broker(self) -> bool:
        return any(name in self.against for name in ("NATS", "JetStream", "Kafka"))

    def misses_bound(self) -> bool:
        if self.bound is None:
            return False
        return self.ratio.median < self.bound if self.is_rate() else self.ratio.median > self.bound


def has_busy_warning(warnings: Iterable[str]) -> bool:
    return any("other programs" in warning for warning in warnings)


def origin(line: Line) -> tuple[str, str]:
    return line["tool"]["commit"], line["environment"]["cpuModel"]


def first_of_each_origin(lines: list[Line]) -> list[Line]:
    """The earliest comes first. `dev/measure/figures --only` adds the others."""
    firsts: dict[tuple[str, str], Line] = {}
    for line in sorted((line for line in lines if "environment" in line), key=lambda line: line["startedAt"]):
        firsts.setdefault(origin(line), line)
    return list(firsts.values())


def of_line(line: Line, earliest: Line) -> Comparison:
    """The line must have been measured."""
    measured = line["measured"]
    workload = line["workload"].replace(", 1 subscriber", "").replace("near_shard", "clients on one lane")
    return Comparison(
        name=line["name"].replace(f"/mtu{line['mtu']}", ""),
        section=line["section"],
        workload=CLASSES.get(line["section"], "") + workload,
        figure=line["figure"],
        against=line["against"],
        unit=UNITS[line["unit"]],
        felix=measured["felix"],
        other=measured["other"],
        ratio=Spread(measured["ratio"], measured["low"], measured["high"]),
        pairs=measured["pairs"],
        bound=line["bound"],
        is_disturbed=has_busy_warning(line["warnings"]),
        is_later=origin(line) != origin(earliest),
    )


@dataclass(frozen=True)
class KafkaRow:
    name: str
    side: str
    how: str
    source: Figure = "megabytes_per_second"
    figure: str = "throughput"
    unit: str = "B/s"
    scale: float = 1e6


KAFKA_ROWS = (
    KafkaRow("tcp", FELIX, "batches over TCP"),
    KafkaRow("udp", FELIX_UDP, "batches over UDP"),
    KafkaRow("listener", FELIX_LISTENER, "batches from Kafka's client"),
    KafkaRow("ack", FELIX, "one record in flight over TCP", "ack_p50_microseconds", "median time to the ack", "ns", 1e3),
    KafkaRow("cpu", FELIX, "batches over TCP", "cpu_seconds_per_gigabyte", "brokers' CPU time", "s/GB", 1),
)


def of_kafka(results: Results) -> Iterator[Comparison]:
    """Leaves out a comparison if the runs of either side must not be published."""
    kafkas = {"synced": KAFKA_SYNCED, "default": KAFKA_DEFAULT}
    for kind, brokers, row in product(kafkas, (1, 3), KAFKA_ROWS):
        sides = (row.side, kafkas[kind])
        felix, kafka = (results.series(side, brokers, row.source) for side in sides)
        spread = ratio(felix, kafka)
        if spread is None or any(results.refusals_of(side, brokers, LOAD_OF[row.source]) for side in sides):
            continue
        samples = results.samples(row.side, brokers, LOAD_OF[row.source]).values()
        yield Comparison(
            name=f"kafka/{kind}/{brokers}/{row.name}",
            section="kafka",
            workload=f"{brokers_text(brokers)}, {row.how}",
            figure=row.figure,
            against=kafkas[kind],
            unit=row.unit,
            felix=statistics.median(felix.values()) * row.scale,
            other=statistics.median(kafka.values()) * row.scale,
            ratio=spread,
            pairs=len(felix.keys() & kafka.keys()),
            is_disturbed=any(has_busy_warning(sample.warnings) for sample in samples),
        )


def of_disk(name: str, lines: list[Line]) -> Comparison:
    """From `felix-experiments pairs`. Fio has a writer for each replica, and its figure is that of one writer."""
    is_batches = name.endswith("batches")
    felix, fio = ({number: line[side]["figure"] for number, line in enumerate(lines)} for side in "ab")
    spread = ratio(felix, fio)
    assert spread is not None
    return Comparison(
        name=name,
        section="disk",
        workload=name.split("-")[1],
        figure="throughput" if is_batches else "records acknowledged",
        against="fio",
        unit="B/s" if is_batches else "1/s",
        felix=statistics.median(felix.values()),
        other=statistics.median(fio.values()),
        ratio=spread,
        pairs=len(lines),
    )
