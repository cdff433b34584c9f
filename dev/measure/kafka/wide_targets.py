"""The ratios that the comparison with many shards is judged by. Pure."""

import statistics
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import product

from results import LOAD_OF, Figure, Results, Spread, ratio
from wide_plan import CLIENTS, LOW_RATE, OWN, REPLICAS, ROWS, WideSide, rival

Term = tuple[WideSide, Figure]

# What is compared with the baseline, and its label.
BASELINE_FIGURES: dict[Figure, str] = {
    "records_per_second": "records a second",
    "log_microseconds_per_record": "the log's CPU time for a record, µs",
    "written_per_byte": "bytes written for a byte",
    "replay_one_per_second": "cold replay of one shard, records a second",
    "replay_all_per_second": "cold replay of all shards, records a second",
    "megabytes_per_second": "large batches, MB/s",
    "ack_p50_microseconds": "time to a single ack, µs",
}
# By row and figure. They hold against release 0.7.0, and are for the ratio unless they name Felix.
BASELINE_TARGETS: dict[tuple[str, Figure], str] = {
    ("wide", "log_microseconds_per_record"): "≤ 0.25",
    ("wide", "written_per_byte"): "Felix ≤ 1.1",
    ("wide", "replay_one_per_second"): "≥ 0.8",
    ("wide", "replay_all_per_second"): "≥ 1",
    ("one", "records_per_second"): "≥ 1",
    ("one", "megabytes_per_second"): "≥ 1",
    ("one", "ack_p50_microseconds"): "≤ 1",
    ("held-wide", "records_per_second"): "≥ 0.5",
    ("held-one", "records_per_second"): "≥ 0.5",
}


@dataclass(frozen=True)
class Quotient:
    """All three are medians over the rounds that have both terms."""

    dividend: float
    divisor: float
    ratio: Spread
    pairs: int


@dataclass(frozen=True)
class Target:
    name: str
    bound: float
    is_minimum: bool
    # By client.
    measured: dict[str, Quotient | None]

    def bound_text(self) -> str:
        return f"{'≥' if self.is_minimum else '≤'} {self.bound:g}"

    def is_missed_by(self, measured: Quotient) -> bool:
        return measured.ratio.median < self.bound if self.is_minimum else measured.ratio.median > self.bound


def quotient(results: Results, dividend: Term, divisor: Term) -> Quotient | None:
    """There is none if the runs of either term must not be published."""
    terms = (dividend, divisor)
    if any(results.refusals_of(side.name(), REPLICAS, LOAD_OF[figure]) for side, figure in terms):
        return None
    return quotient_of(*(side.series(results, figure) for side, figure in terms))


def quotient_of(above: dict[int, float], below: dict[int, float]) -> Quotient | None:
    """Both are by round."""
    spread, rounds = ratio(above, below), above.keys() & below.keys()
    if not spread:
        return None
    return Quotient(statistics.median(above[n] for n in rounds), statistics.median(below[n] for n in rounds), spread, len(rounds))


def beside_kafka(results: Results, shards: int, client: str, figure: Figure) -> Quotient | None:
    return quotient(results, (WideSide("Felix", client, shards), figure), (rival(client, shards), figure))


def beside_baseline(results: Results, shards: int) -> Iterator[tuple[str, Quotient, str]]:
    """The label, the quotient and the target of all that was measured."""
    for (name, row), (figure, label) in product(ROWS.items(), BASELINE_FIGURES.items()):
        felix, baseline = row.sides(shards)
        if one := quotient(results, (felix, figure), (baseline, figure)):
            yield f"{felix.stream()}: {label}", one, BASELINE_TARGETS.get((name, figure), "")


def backlog_penalty(results: Results, side: WideSide) -> Quotient | None:
    return quotient(results, (side, "backlog_ack_p99_microseconds"), (side, "half_rate_ack_p99_microseconds"))


def targets(results: Results, shards: int) -> list[Target]:
    def by_one_shard(figure: Figure) -> dict[str, Quotient | None]:
        return {
            client: quotient(results, (WideSide("Felix", client, shards), figure), (WideSide("Felix", client, 1), figure))
            for client in CLIENTS
        }

    def by_kafka(figure: Figure) -> dict[str, Quotient | None]:
        return {client: beside_kafka(results, shards, client, figure) for client in CLIENTS}

    rates = by_kafka("records_per_second")
    penalties = {client: backlog_penalty(results, WideSide("Felix", client, shards)) for client in CLIENTS}
    delay = f"median delay at {LOW_RATE:,} records a second with {shards} shards, divided by that with one"
    return [
        Target(f"rate with {shards} shards, divided by that with one", 0.6, True, by_one_shard("records_per_second")),
        Target(f"rate with {shards} shards, divided by Kafka's", 1.7, True, dict.fromkeys(CLIENTS) | {OWN: rates[OWN]}),
        Target("the same with Kafka's clients", 1.6, True, rates | {OWN: None}),
        Target(delay, 2, False, by_one_shard("low_rate_p50_microseconds")),
        Target("p99 at half of Kafka's highest rate, divided by Kafka's", 0.5, False, by_kafka("half_rate_p99_microseconds")),
        Target("the publishers' p99 while a backlog is read, divided by that before", 2, False, penalties),
    ]
