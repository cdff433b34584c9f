"""Cuts a run into sixths, which are counted from 0, and each sixth into ten blocks. Pure."""

from statistics import fmean

from samples import Series

SIXTHS = 6
SECOND, LAST = 1, 5
BLOCKS = 10


def block_means(series: Series, seconds: float, sixth: int) -> list[float]:
    """Of the blocks that have samples."""
    blocks: dict[int, list[float]] = {}
    for at, value in series:
        blocks.setdefault(int(at * SIXTHS * BLOCKS / seconds), []).append(value)
    return [fmean(values) for block, values in blocks.items() if block // BLOCKS == sixth]


def without_extremes(means: list[float]) -> list[float]:
    """Leaves out the highest and the lowest, so that one stall decides nothing. The rest is sorted."""
    return sorted(means)[1:-1]


def growth(series: Series, seconds: float, sixth: int) -> float:
    """By how much a counter grows in a second."""
    within = [sample for sample in series if int(sample[0] * SIXTHS / seconds) == sixth]
    if len(within) < 2:
        return 0
    (first_at, first), (last_at, last) = within[0], within[-1]
    return (last - first) / (last_at - first_at)
