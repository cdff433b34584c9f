"""Finds the sixths in which the main load has missed its rate, and decides whether the host or the brokers were slow. Pure.

A dip is the host's if the reference load or the steal time shows it too. The measure is the slowest sixth in which the rate was
kept, because the brokers have coped with such a host. The brokers share the machine with the reference, and can slow it down
themselves. So a dip stays theirs if they have also needed more processor time or more writes for a record.
"""

from dataclasses import dataclass
from statistics import fmean

from periods import SECOND, SIXTHS, block_means, growth, without_extremes
from samples import Run

LEAST_SHARE_OF_RATE = 0.95
# The reference must be slower by this factor, and by that of the dip.
LEAST_SLOWDOWN = 1.1
# The cost of a record varies with the size of the batches.
MAX_RISE_OF_COST = 1.25


@dataclass(frozen=True)
class Period:
    """One sixth. A figure without samples is 0."""

    sixth: int
    rate: float
    # The times of the reference load.
    processor_us: float
    sync_us: float
    stolen_share: float
    # Of all brokers, for a delivered record.
    cpu_us: float
    written_bytes: float


@dataclass(frozen=True)
class Dip:
    sixth: int
    is_hosts: bool
    text: str


def period(run: Run, sixth: int) -> Period:
    def level(measure: str) -> float:
        return fmean(without_extremes(means(measure)) or [0])

    def means(measure: str) -> list[float]:
        return [mean for series in run.series.get(measure, {}).values() for mean in block_means(series, run.seconds, sixth)]

    def each_second(measure: str) -> float:
        return sum(growth(series, run.seconds, sixth) for series in run.series.get(measure, {}).values())

    rate = fmean(means("rate") or [0])
    return Period(
        sixth=sixth,
        rate=rate,
        processor_us=level("processor_us"),
        sync_us=level("sync_us"),
        stolen_share=each_second("stolen_seconds"),
        cpu_us=1e6 * each_second("cpu_seconds") / rate if rate else 0,
        written_bytes=each_second("written_bytes") / rate if rate else 0,
    )


def periods(run: Run) -> list[Period]:
    """Those after the warm-up."""
    return [period(run, sixth) for sixth in range(SECOND, SIXTHS)]


def find(run: Run) -> list[Dip]:
    if "rate" not in run.series:
        return []
    all_periods = periods(run)
    kept = [one for one in all_periods if one.rate >= LEAST_SHARE_OF_RATE * run.rate]
    dips = []
    for one in (one for one in all_periods if one not in kept):
        is_hosts, reason = blame(one, kept, run.rate)
        fact = f"the main load has delivered {one.rate:,.0f} of {run.rate:,} records a second in sixth {one.sixth + 1}"
        dips.append(Dip(one.sixth, is_hosts, f"{fact}; {reason}"))
    return dips


def blame(dip: Period, kept: list[Period], planned_rate: int) -> tuple[bool, str]:
    """Whether the dip is the host's, and why."""
    if not kept or not all(one.processor_us and one.sync_us and one.cpu_us for one in [dip, *kept]):
        return False, "nothing shows that the host was slow, because samples are missing or no sixth has kept the rate"
    processor = dip.processor_us / max(one.processor_us for one in kept)
    sync = dip.sync_us / max(one.sync_us for one in kept)
    steal = (1 - max(one.stolen_share for one in kept)) / max(1 - dip.stolen_share, 0.01)
    cpu = dip.cpu_us / max(one.cpu_us for one in kept)
    reference = f"the reference took {processor * steal:.2f} times as long to compute, and {sync:.2f} times as long to sync"
    if max(processor * steal, sync) < max(LEAST_SLOWDOWN, planned_rate / dip.rate):
        return False, f"the host does not explain that: {reference}"
    if cpu > MAX_RISE_OF_COST * max(1, processor * steal):
        return False, f"{reference}, but the brokers needed {cpu:.2f} times the processor time for a record"
    if dip.written_bytes > MAX_RISE_OF_COST * max(one.written_bytes for one in kept):
        return False, f"{reference}, but the brokers wrote more for a record"
    return True, reference
