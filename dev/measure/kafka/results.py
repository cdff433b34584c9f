"""The results of a comparison, their file, and what may be concluded from them. Pure."""

import json
import statistics
from dataclasses import asdict, dataclass, field
from typing import Literal, get_args

ShareLoad = Literal["large polls", "single polls", "idle workers"]
WideLoad = Literal["highest rate", "low rate", "half rate", "backlog", "replay"]
Load = Literal["throughput", "latency", "transactions", "overload", "requests", "periodic sync", WideLoad, ShareLoad]
TransactionFigure = Literal[
    "transactions_per_second", "commit_to_consumer_p50_microseconds", "commit_to_consumer_p99_microseconds"
]
HalfRateFigure = Literal["half_rate_per_second", "half_rate_p99_microseconds", "half_rate_ack_p99_microseconds"]
BacklogFigure = Literal["backlog_seconds", "backlog_records_per_second", "backlog_ack_p99_microseconds"]
# The processor time of the log's threads in all brokers, and what the disk writes for each byte that a replica stores.
CostFigure = Literal["log_microseconds_per_record", "written_per_byte"]
ReplayFigure = Literal["replay_one_per_second", "replay_all_per_second"]
OverloadFigure = Literal["delivered_per_second", "acked_per_second"]
# The bytes are those by which a broker's logs grow for each accepted job.
LargePollFigure = Literal["large_polls_per_second", "large_polls_log_bytes"]
SinglePollFigure = Literal["single_polls_per_second", "single_polls_log_bytes"]
IdleWorkerFigure = Literal["idle_worker_p50_microseconds", "idle_worker_p99_microseconds"]
Figure = Literal[
    "megabytes_per_second",
    # Of the brokers.
    "cpu_seconds_per_gigabyte",
    # Kafka's producer and consumer are one process, so only Felix's clients have the first two.
    "publisher_cpu_seconds_per_gigabyte",
    "subscriber_cpu_seconds_per_gigabyte",
    "clients_cpu_seconds_per_gigabyte",
    "all_cpu_seconds_per_gigabyte",
    # Of the uncompressed bytes, in runs with a codec.
    "stored_percent",
    "fetched_percent",
    "ack_p50_microseconds",
    "ack_p99_microseconds",
    TransactionFigure,
    LargePollFigure,
    SinglePollFigure,
    IdleWorkerFigure,
    # Of the comparison with many shards. Its times count from the schedule.
    "records_per_second",
    "low_rate_p50_microseconds",
    HalfRateFigure,
    BacklogFigure,
    CostFigure,
    ReplayFigure,
    # Only the table of targets has these.
    OverloadFigure,
    "replies_per_second",
    "acks_per_second",
]

LOAD_OF: dict[Figure, Load] = {figure: "latency" if figure.startswith("ack_") else "throughput" for figure in get_args(Figure)}
LOAD_OF.update(dict.fromkeys(get_args(TransactionFigure), "transactions"))
LOAD_OF.update({"records_per_second": "highest rate", "low_rate_p50_microseconds": "low rate"})
LOAD_OF.update(dict.fromkeys(get_args(HalfRateFigure), "half rate"))
LOAD_OF.update(dict.fromkeys(get_args(BacklogFigure), "backlog"))
LOAD_OF.update(dict.fromkeys(get_args(CostFigure), "highest rate"))
LOAD_OF.update(dict.fromkeys(get_args(ReplayFigure), "replay"))
LOAD_OF.update(dict.fromkeys(get_args(OverloadFigure), "overload"))
LOAD_OF.update({"replies_per_second": "requests", "acks_per_second": "periodic sync"})
LOAD_OF.update(dict.fromkeys(get_args(LargePollFigure), "large polls"))
LOAD_OF.update(dict.fromkeys(get_args(SinglePollFigure), "single polls"))
LOAD_OF.update(dict.fromkeys(get_args(IdleWorkerFigure), "idle workers"))

FELIX = "Felix over TCP"
FELIX_UDP = "Felix over UDP"
FELIX_LISTENER = "Felix with Kafka's client"
BASELINE = "the baseline over TCP"
KAFKA_SYNCED = "Kafka with TLS and fsync"
KAFKA_DEFAULT = "Kafka with default settings"

# A run is cold if the JIT's threads had more than this share of the brokers' processor time.
JIT_SHARE_MAX = 0.1


@dataclass(frozen=True)
class Sample:
    """What one run has measured. Only a JVM has a `jit_share`."""

    figures: dict[Figure, float] = field(default_factory=dict)
    jit_share: float | None = None
    warnings: list[str] = field(default_factory=list)
    failure: str | None = None
    # The runs of the same turn that served as warm-up.
    cold_runs_before: int = 0

    def is_cold(self) -> bool:
        return self.jit_share is not None and self.jit_share > JIT_SHARE_MAX


@dataclass(frozen=True)
class Run:
    side: str
    brokers: int
    load: Load
    round: int
    sample: Sample


@dataclass(frozen=True)
class Shape:
    """The workload of the comparison with many shards."""

    shards: int
    publishers: int
    consumers: int
    keys: int
    # Bytes of a value.
    payload: int
    # Of a window.
    seconds: int
    backlog_mib: int


@dataclass(frozen=True)
class Setup:
    form: str
    rounds: int
    felix: str
    baseline: str | None
    kafka: str
    java: str
    machine: str
    shape: Shape | None = None
    # Only the table of targets has these: the names of its rows, and the version of NATS.
    rows: list[str] | None = None
    nats: str | None = None


@dataclass(frozen=True)
class Spread:
    median: float
    lowest: float
    highest: float

    @staticmethod
    def of(values: list[float]) -> "Spread | None":
        return Spread(statistics.median(values), min(values), max(values)) if values else None


@dataclass(frozen=True)
class Results:
    setup: Setup
    notes: list[str]
    runs: list[Run]

    def to_json(self) -> str:
        return json.dumps(asdict(self), indent=1) + "\n"

    @staticmethod
    def from_json(text: str) -> "Results":
        fields = json.loads(text)
        runs = [Run(**run | {"sample": Sample(**run["sample"])}) for run in fields["runs"]]
        shape = fields["setup"].pop("shape", None)
        return Results(Setup(**fields["setup"], shape=shape and Shape(**shape)), fields["notes"], runs)

    def is_trial(self) -> bool:
        """The tiny form cannot warm Kafka. Its runs count all the same, so that it tries the tables."""
        return self.setup.form == "tiny"

    def has(self, side: str) -> bool:
        return any(run.side == side for run in self.runs)

    def samples(self, side: str, brokers: int, load: Load) -> dict[int, Sample]:
        """By round."""
        return {run.round: run.sample for run in self.runs if (run.side, run.brokers, run.load) == (side, brokers, load)}

    def series(self, side: str, brokers: int, figure: Figure) -> dict[int, float]:
        """A figure by round, without failed and cold runs, and those that lack it."""
        samples = self.samples(side, brokers, LOAD_OF[figure]).items()
        return {n: s.figures[figure] for n, s in samples if figure in s.figures and (self.is_trial() or not s.is_cold())}

    def refusals(self) -> list[str]:
        """Why some of these results must not be published."""
        measured = sorted({(run.side, run.brokers, run.load) for run in self.runs})
        return [reason for side, brokers, load in measured for reason in self.refusals_of(side, brokers, load)]

    def refusals_of(self, side: str, brokers: int, load: Load) -> list[str]:
        samples = self.samples(side, brokers, load).values()
        name = f"{side}, {brokers_text(brokers)}, {load}"
        reasons = [f"{name}: a run failed: {sample.failure}" for sample in samples if sample.failure is not None]
        cold = sum(sample.is_cold() for sample in samples)
        if cold and 2 * cold >= len(samples) and not self.is_trial():
            reasons.append(f"{name}: cold in {cold} of {len(samples)} runs; give it more time with --warm-up")
        return reasons


def ratio(dividends: dict[int, float], divisors: dict[int, float]) -> Spread | None:
    """Of the rounds that both have."""
    return Spread.of([value / divisors[number] for number, value in dividends.items() if number in divisors])


def brokers_text(brokers: int) -> str:
    return {1: "one broker", 3: "three brokers"}[brokers]
