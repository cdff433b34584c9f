"""The counters of a client with a group, and the figures of the windows between their readings. Pure."""

import math
from bisect import bisect_left
from dataclasses import dataclass
from itertools import accumulate
from typing import Literal

# A time of t µs is counted in the bucket 50 ln t, which is 2 % wide.
BUCKETS_SCALE = 50


@dataclass(frozen=True)
class Counts:
    seconds: float
    sent: int
    delivered: int
    # The records that the consumers have yet to read.
    lag: int
    # Histograms of the time from a record's schedule to its ack, and to its delivery.
    acks: list[int]
    delays: list[int]


@dataclass(frozen=True)
class Windows:
    """The readings at both ends of each window. What happens between two windows does not count."""

    ends: list[tuple[Counts, Counts]]

    def seconds(self) -> float:
        return sum(last.seconds - first.seconds for first, last in self.ends)

    def delivery_rate(self) -> float:
        return sum(last.delivered - first.delivered for first, last in self.ends) / self.seconds()

    def ack_rate(self) -> float:
        return sum(sum(last.acks) - sum(first.acks) for first, last in self.ends) / self.seconds()

    def p99_microseconds(self, histogram: Literal["acks", "delays"]) -> float:
        growths = [
            [after - before for before, after in zip(getattr(first, histogram), getattr(last, histogram), strict=True)]
            for first, last in self.ends
        ]
        sums = list(accumulate(map(sum, zip(*growths, strict=True))))
        return math.exp((bisect_left(sums, 0.99 * sums[-1]) + 0.5) / BUCKETS_SCALE)
