"""What is measured and for how long, and the decisions on the way. Pure."""

import statistics
from collections.abc import Callable
from dataclasses import dataclass, replace

from results import JIT_SHARE_MAX, Load, Sample

PAYLOAD_BYTES = 1024
BROKERS = (1, 3)
LOADS: tuple[Load, ...] = ("throughput", "latency")


@dataclass(frozen=True)
class Times:
    """Seconds of a run."""

    warmup: float
    window: float


@dataclass(frozen=True)
class Form:
    rounds: int
    times: dict[Load, Times]
    # Seconds from the start after which Kafka is measured, warm or not.
    warm_up_limit: float
    # How often each way is tried, and for how long.
    tries: int
    try_times: Times
    # So many cold runs of one turn count as further warm-up.
    cold_runs_max: int


FORMS = {
    "tiny": Form(1, {"throughput": Times(0.5, 1), "latency": Times(0.2, 0.5)}, 0, 1, Times(0, 0.1), 1),
    # Without single records, for which Kafka takes longest to warm up.
    "short": Form(3, {"throughput": Times(0.5, 1)}, 260, 2, Times(0.2, 0.5), 8),
    "default": Form(5, {"throughput": Times(0.5, 1.5), "latency": Times(0.3, 0.8)}, 300, 2, Times(0.3, 0.8), 5),
    "long": Form(15, {"throughput": Times(1, 5), "latency": Times(0.5, 2)}, 1200, 5, Times(0.5, 2), 5),
}


def listener_form(form: Form) -> Form:
    """For Felix's listener alone. One Kafka warms up sooner than two, and large batches leave the JIT less to do."""
    return replace(form, times={"throughput": form.times["throughput"]}, warm_up_limit=form.warm_up_limit * 0.45)


@dataclass(frozen=True)
class Way:
    """Settings of Kafka's producer."""

    batch_bytes: int
    in_flight_bytes: int
    codec: str = "none"


WAYS = (Way(256 << 10, 8 << 20), Way(1 << 20, 8 << 20), Way(4 << 20, 32 << 20))

# One cycle of the warm-up, as brokers, load and seconds. The JIT counts calls, so single records get most of the time: they call
# the code for a request most often, and leave the processors to the compilers. The steps are short, and each connects anew. So
# the profiles have the branches of all runs early, and the JVM seldom discards code that it has compiled.
WARM_UP_CYCLE: tuple[tuple[int, Load, float], ...] = (
    (3, "throughput", 0.5),
    (1, "throughput", 0.3),
    (1, "latency", 1),
    (3, "latency", 5),
)
# Each cycle ends with this many seconds of a codec, since a broker unpacks each batch to check it.
CODEC_WARM_UP_SECONDS = 0.5


def is_warm(jit_shares: list[float]) -> bool:
    """By the shares of the cycles so far. One quiet cycle may be chance, and the margin keeps the runs below their limit."""
    return len(jit_shares) >= 2 and max(jit_shares[-2:]) <= JIT_SHARE_MAX / 4


def first_warm(run: Callable[[], Sample], cold_runs_max: int) -> Sample:
    """Even after the warm-up the JIT works in bursts, which may fill a short run. Only its share decides, never a figure."""
    sample, cold_runs = run(), 0
    while sample.is_cold() and cold_runs < cold_runs_max:
        sample, cold_runs = run(), cold_runs + 1
    return replace(sample, cold_runs_before=cold_runs)


def best_way(rates: dict[Way, list[float]]) -> Way:
    return max(rates, key=lambda way: statistics.median(rates[way]))
