"""The table of targets: its rows, the sides that each row compares, and how long they may take turns. Pure."""

import statistics
from collections.abc import Iterator
from dataclasses import dataclass, replace

from results import LOAD_OF, Figure, Load, Results, Shape
from wide_plan import LOW_RATE, REPLICAS, SHAPE
from wide_targets import Quotient, quotient_of

MANY_PUBLISHERS = 50
FELIX, KAFKA, BASELINE, NATS, ONE_SHARD = "Felix", "Kafka", "the baseline", "NATS with TLS", "Felix with one shard"
# The ways to use JetStream, with their flags for `felix-bench case`.
JETSTREAM, JETSTREAM_ASYNC = "JetStream", "JetStream with async writes"
SINGLE_WAYS = {JETSTREAM: "--sync=periodic", JETSTREAM_ASYNC: "--sync=async"}
BATCH_WAYS = {
    JETSTREAM: "--sync=periodic",
    "JetStream with fast ingest": "--sync=periodic --ingest=fast",
    "JetStream with atomic batches": "--sync=periodic --ingest=atomic",
}


@dataclass(frozen=True)
class Line:
    """Felix's `figure`, divided by that of the fastest of the other sides. `divisor` names another figure of that side."""

    title: str
    figure: Figure
    others: tuple[str, ...]
    bound: float | None
    is_minimum: bool = True
    divisor: Figure | None = None
    unit: str = "/s"

    def bound_text(self) -> str:
        return "" if self.bound is None else f"{'≥' if self.is_minimum else '≤'} {self.bound:g}"

    def is_missed_by(self, one: Quotient) -> bool:
        return self.bound is not None and (one.ratio.median < self.bound if self.is_minimum else one.ratio.median > self.bound)


@dataclass(frozen=True)
class Row:
    """One workload. `seconds` is its share of the short form, with its set-up."""

    name: str
    seconds: int
    lines: tuple[Line, ...]
    brokers: int = REPLICAS

    def load(self) -> Load:
        return LOAD_OF[self.lines[0].figure]

    def side_name(self, side: str) -> str:
        return f"{self.name}: {side}"

    def sides(self, number: int = 0) -> list[str]:
        """Felix comes last in the first round. The order is reversed in each round, so that a drift cancels out."""
        sides = [*dict.fromkeys(other for line in self.lines for other in line.others if other != FELIX), FELIX]
        return sides[::-1] if number % 2 else sides


OVERLOAD = "one partition under overload: records delivered"
MANY = f"{MANY_PUBLISHERS} publishers on 100 shards"
SINGLE = "single records with `syncInterval`"
DELAY = f"median delay at {LOW_RATE:,} records a second on 100 shards"
# In the order in which they are measured. Those with Kafka come last, so that it is started only for them.
ROWS = (
    Row("requests-1", 15, (Line("requests of one client", "replies_per_second", (NATS,), 1.1),), brokers=1),
    Row("requests-400", 20, (Line("requests of 400 clients", "replies_per_second", (NATS,), 1.1),), brokers=1),
    Row(
        "sync-single",
        20,
        (Line(SINGLE, "acks_per_second", (JETSTREAM,), 2), Line(SINGLE, "acks_per_second", (JETSTREAM_ASYNC,), None)),
        brokers=1,
    ),
    Row(
        "sync-batches",
        30,
        (Line("records of 4 KiB in batches, with `syncInterval`", "acks_per_second", tuple(BATCH_WAYS), 2),),
        brokers=1,
    ),
    Row("delay", 35, (Line(DELAY, "low_rate_p50_microseconds", (ONE_SHARD,), 2, is_minimum=False, unit=" µs"),)),
    Row("fifty-baseline", 50, (Line(MANY, "records_per_second", (BASELINE,), 3),)),
    Row("four", 80, (Line("4 publishers on 100 shards", "records_per_second", (KAFKA,), 2),)),
    Row("backlog", 110, (Line("a backlog of 100 shards beside publishers", "backlog_records_per_second", (KAFKA,), 1.3),)),
    Row("fifty-kafka", 55, (Line(MANY, "records_per_second", (KAFKA,), 1.5),)),
    Row(
        "overload",
        65,
        (
            Line(f"{OVERLOAD}, against those acknowledged", "delivered_per_second", (FELIX,), 0.95, divisor="acked_per_second"),
            Line(OVERLOAD, "delivered_per_second", (KAFKA,), 1.3),
        ),
    ),
)
# The share of Kafka's start and warm-up in the short form.
KAFKA_SECONDS = 205
LEAST_ROUNDS, MOST_ROUNDS = 2, 9


@dataclass(frozen=True)
class TargetForm:
    # The multiple of the short form's time.
    length: int
    # Seconds of warming up after which Kafka begins no further cycle.
    warm_up_limit: float
    shape: Shape
    # The window of the rows with one broker.
    case_seconds: float


TARGET_FORMS = {
    "tiny": TargetForm(0, 0, replace(SHAPE, shards=8, seconds=1, backlog_mib=32), 0.3),
    "short": TargetForm(1, 160, replace(SHAPE, seconds=3), 1),
    "default": TargetForm(3, 480, SHAPE, 3),
    "long": TargetForm(9, 1200, SHAPE, 10),
}


def has_time_for_round(round_seconds: list[float], seconds_left: float) -> bool:
    """By the rounds of a row so far. Only time decides, never a figure."""
    done = len(round_seconds)
    return done < LEAST_ROUNDS or (done < MOST_ROUNDS and statistics.median(round_seconds) <= seconds_left)


def chosen_rows(results: Results) -> list[Row]:
    return [row for row in ROWS if row.name in (results.setup.rows or ())]


def measured(results: Results, row: Row, line: Line) -> tuple[str, Quotient] | None:
    """The other side that counts. There is none if a side has failed or was cold, because that one may have been the best."""
    if any(results.refusals_of(row.side_name(side), row.brokers, row.load()) for side in (FELIX, *line.others)):
        return None
    felix = results.series(row.side_name(FELIX), row.brokers, line.figure)
    quotients = [
        (other, one)
        for other in line.others
        if (one := quotient_of(felix, results.series(row.side_name(other), row.brokers, line.divisor or line.figure)))
    ]
    return max(quotients, key=lambda pair: pair[1].divisor, default=None)


def method(results: Results) -> str:
    setup = results.setup
    return (
        f"Felix {setup.felix}, Kafka {setup.kafka} and nats-server {setup.nats} ran on {setup.machine}. "
        "A ratio is Felix's figure divided by the other side's. It is the median of the pairs, with their range in brackets."
    )


HEADER = ["row", "workload", "Felix:", "other side:", "against", "ratio:", "pairs:", "target:"]


def cells(results: Results, row: Row) -> Iterator[list[str]]:
    """Of each line, in the order of `HEADER`."""
    for line in row.lines:
        if not (found := measured(results, row, line)):
            yield [f"`{row.name}`", line.title, "", "", line.others[0], "**not measured**", "", line.bound_text()]
            continue
        other, one = found
        figures = [f"{figure:,.0f}{line.unit}" for figure in (one.dividend, one.divisor)]
        ratio = f"{one.ratio.median:.2f} ({one.ratio.lowest:.2f}–{one.ratio.highest:.2f})"
        ratio += ", **missed**" if line.is_missed_by(one) else ""
        against = f"Felix {results.setup.baseline}" if other == BASELINE else other
        yield [f"`{row.name}`", line.title, *figures, against, ratio, str(one.pairs), line.bound_text()]


def all_cells(results: Results) -> list[list[str]]:
    return [line for row in chosen_rows(results) for line in cells(results, row)]
