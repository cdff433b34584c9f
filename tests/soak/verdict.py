"""Decides from the samples whether anything has crept: the last sixth of a run must be no worse than the second.

Each of the two is cut into ten blocks, which are minutes in a run of an hour. The blocks with the highest and the lowest mean
are left out, so that one stall decides nothing. The level is the mean of the other eight, and the noise is their range in the
second sixth. A steady leak cannot hide in its own noise, since it raises the level more than five times as much as the range.
"""

from dataclasses import dataclass
from statistics import fmean

import dips
from periods import LAST, SECOND, SIXTHS, block_means, without_extremes
from samples import Run

LEAST_BLOCKS = 5
MAX_DATA_GB = 20


@dataclass(frozen=True)
class Measure:
    """A rise within `share` of the level, or within `amount`, counts as noise even if the samples are perfectly steady."""

    name: str
    title: str
    share: float = 0
    amount: float = 0


# The speed of a machine drifts more within an hour than within ten minutes.
P99 = Measure("p99_ms", "p99, ms", share=0.2)
MEASURES = (
    Measure("memory_mib", "memory, MiB", share=0.02),
    Measure("files", "open files", amount=3),
    Measure("threads", "threads", amount=1),
    Measure("disk_mib", "disk use, MiB", share=0.01),
    P99,
)


@dataclass(frozen=True)
class Comparison:
    title: str
    source: str
    second: float
    last: float
    noise: float

    def is_worse(self) -> bool:
        return self.last - self.second > self.noise


@dataclass(frozen=True)
class Verdict:
    comparisons: list[Comparison]
    complaints: list[str]
    # What a slow host has caused. It is reported, and does not fail the test.
    of_host: list[str]


def judge(run: Run) -> Verdict:
    found = dips.find(run)
    of_host = [dip.text for dip in found if dip.is_hosts]
    complaints = [*run.failures, *load_complaints(run), *(dip.text for dip in found if not dip.is_hosts)]
    if not run.has_ended:
        complaints.append("the run has not reached its end")
    if peak(run, "data_gb") >= MAX_DATA_GB:
        complaints.append(f"all data took {peak(run, 'data_gb'):.1f} GB, and must stay below {MAX_DATA_GB} GB")
    needed = [*(measure.name for measure in MEASURES), "data_gb", "rate", "rounds", "untrimmed_shards"]
    complaints += [f"there is no sample of {name}" for name in needed if name not in run.series]
    comparisons = []
    for measure in MEASURES:
        for source, series in run.series.get(measure.name, {}).items():
            second, last = (block_means(series, run.seconds, sixth) for sixth in (SECOND, LAST))
            if min(len(second), len(last)) < LEAST_BLOCKS:
                complaints.append(f"{source} has too few samples of {measure.name}")
                continue
            second, last = without_extremes(second), without_extremes(last)
            noise = max(second[-1] - second[0], measure.share * fmean(second), measure.amount)
            comparisons.append(Comparison(measure.title, source, fmean(second), fmean(last), noise))
    # Records wait during a dip, so its p99 has the same cause.
    is_last_hosts = any(dip.is_hosts and dip.sixth == LAST for dip in found)
    for each in filter(Comparison.is_worse, comparisons):
        findings = of_host if is_last_hosts and each.title == P99.title else complaints
        findings.append(f"{each.source} has become worse in {each.title}")
    return Verdict(comparisons, complaints, of_host)


def load_complaints(run: Run) -> list[str]:
    """Idle brokers would be steady too. So each load must be at work in each sixth after the first."""
    complaints = []
    for sixth in range(SECOND, SIXTHS):
        for source, series in run.series.get("rounds", {}).items():
            if not block_means(series, run.seconds, sixth):
                complaints.append(f"{source} has finished no round in sixth {sixth + 1}")
    for series in run.series.get("untrimmed_shards", {}).values():
        if any(shards > 0 for at, shards in series if at >= run.seconds * SECOND / SIXTHS):
            complaints.append(
                "retention was not at work in all shards after the first sixth; raise --minutes or lower --retention-mib"
            )
    return complaints


def peak(run: Run, measure: str) -> float:
    return max((value for series in run.series.get(measure, {}).values() for _, value in series), default=0)
