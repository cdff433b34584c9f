"""Decides from the samples whether anything has crept: the last sixth of a run must be no worse than the second.

Each of the two is cut into ten blocks, which are minutes in a run of an hour. The blocks with the highest and the lowest mean
are left out, so that one stall decides nothing. The level is the mean of the other eight, and the noise is their range in the
second sixth. A steady leak cannot hide in its own noise, since it raises the level more than five times as much as the range.
"""

from dataclasses import dataclass
from statistics import fmean

from samples import Run, Series

SIXTHS = 6
SECOND, LAST = 1, 5
BLOCKS = 10
LEAST_BLOCKS = 5
MAX_DATA_GB = 20
LEAST_SHARE_OF_RATE = 0.95


@dataclass(frozen=True)
class Measure:
    """A rise within `share` of the level, or within `amount`, counts as noise even if the samples are perfectly steady."""

    name: str
    title: str
    share: float = 0
    amount: float = 0


MEASURES = (
    Measure("memory_mib", "memory, MiB", share=0.02),
    Measure("files", "open files", amount=3),
    Measure("threads", "threads", amount=1),
    Measure("disk_mib", "disk use, MiB", share=0.01),
    # The speed of a machine drifts more within an hour than within ten minutes.
    Measure("p99_ms", "p99, ms", share=0.2),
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


def judge(run: Run) -> Verdict:
    complaints = [*run.failures, *load_complaints(run)]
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
            second, last = sorted(second)[1:-1], sorted(last)[1:-1]
            noise = max(second[-1] - second[0], measure.share * fmean(second), measure.amount)
            comparisons.append(Comparison(measure.title, source, fmean(second), fmean(last), noise))
    complaints += [f"{each.source} has become worse in {each.title}" for each in comparisons if each.is_worse()]
    return Verdict(comparisons, complaints)


def load_complaints(run: Run) -> list[str]:
    """Idle brokers would be steady too. So each load must be at work in each sixth after the first."""
    complaints = []
    for sixth in range(SECOND, SIXTHS):
        for source, series in run.series.get("rounds", {}).items():
            if not block_means(series, run.seconds, sixth):
                complaints.append(f"{source} has finished no round in sixth {sixth + 1}")
        for source, series in run.series.get("rate", {}).items():
            rate = fmean(block_means(series, run.seconds, sixth) or [0])
            if rate < LEAST_SHARE_OF_RATE * run.rate:
                complaints.append(f"{source} has delivered {rate:,.0f} of {run.rate:,} records a second in sixth {sixth + 1}")
    for series in run.series.get("untrimmed_shards", {}).values():
        if any(shards > 0 for at, shards in series if at >= run.seconds * SECOND / SIXTHS):
            complaints.append(
                "retention was not at work in all shards after the first sixth; raise --minutes or lower --retention-mib"
            )
    return complaints


def block_means(series: Series, seconds: float, sixth: int) -> list[float]:
    """Of the blocks that have samples. Sixths are counted from 0."""
    blocks: dict[int, list[float]] = {}
    for at, value in series:
        blocks.setdefault(int(at * SIXTHS * BLOCKS / seconds), []).append(value)
    return [fmean(values) for block, values in blocks.items() if block // BLOCKS == sixth]


def stolen_share(run: Run, sixth: int) -> float:
    """The share of the processors' time that the host has taken. It explains a verdict, and does not change it."""
    series = run.series.get("stolen_seconds", {}).get("all", [])
    within = [sample for sample in series if int(sample[0] * SIXTHS / run.seconds) == sixth]
    if len(within) < 2:
        return 0
    (first_at, first), (last_at, last) = within[0], within[-1]
    return (last - first) / (last_at - first_at)


def peak(run: Run, measure: str) -> float:
    return max((value for series in run.series.get(measure, {}).values() for _, value in series), default=0)
