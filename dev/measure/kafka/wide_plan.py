"""The turns of the comparison with many shards, their order, and their rates. Pure."""

import statistics
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Literal

from plan import is_warm
from results import JIT_SHARE_MAX, Figure, Load, Results, Shape

OWN = "felix"
CLIENTS = {OWN: "Felix's client", "franz-go": "franz-go", "java": "Java's client"}
REPLICAS = 3
# Records a second.
LOW_RATE = 5000
# At the highest rate, the publishers are so far ahead of the consumers.
IN_FLIGHT_BYTES = 32 << 20
# These share one session, whose records are the backlog.
ALL_LOADS: tuple[Load, ...] = ("highest rate", "half rate", "backlog")
LOADS: tuple[Load, ...] = (*ALL_LOADS, "low rate", "replay", "throughput", "latency")


@dataclass(frozen=True)
class WideForm:
    rounds: int
    # Seconds of warming up after which Kafka is measured, unless it is still cold.
    warm_up_limit: float
    shape: Shape


SHAPE = Shape(shards=100, publishers=4, consumers=4, keys=100_000, payload=1024, seconds=10, backlog_mib=1024)
WIDE_FORMS = {
    "tiny": WideForm(1, 0, replace(SHAPE, shards=8, seconds=1, backlog_mib=32)),
    "short": WideForm(2, 210, SHAPE),
    "default": WideForm(3, 360, SHAPE),
    "long": WideForm(9, 1200, SHAPE),
}


@dataclass(frozen=True)
class WideSide:
    system: Literal["Felix", "Kafka", "The baseline"]
    client: str
    shards: int
    # What sets a row of the comparison with a baseline apart.
    variant: str = ""

    def name(self) -> str:
        return f"{self.system} with {CLIENTS[self.client]}, {self.stream()}"

    def stream(self) -> str:
        return ("one shard" if self.shards == 1 else f"{self.shards} shards") + self.variant

    def series(self, results: Results, figure: Figure) -> dict[int, float]:
        return results.series(self.name(), REPLICAS, figure)


@dataclass(frozen=True)
class Turn:
    side: WideSide
    loads: tuple[Load, ...]


@dataclass(frozen=True)
class Row:
    """A stream with which Felix is compared with the baseline."""

    is_wide: bool
    loads: tuple[Load, ...] = ("highest rate",)
    # Felix keeps to the formats of the baseline, as during an upgrade.
    is_held: bool = False
    # A small retention keeps the segments small.
    has_retention: bool = True

    def sides(self, shards: int) -> tuple[WideSide, WideSide]:
        variant = (", held formats" if self.is_held else "") + ("" if self.has_retention else ", large segments")
        felix = WideSide("Felix", OWN, shards if self.is_wide else 1, variant)
        return felix, replace(felix, system="The baseline")


ROWS = {
    "wide": Row(is_wide=True, loads=("highest rate", "replay")),
    "one": Row(is_wide=False, loads=("highest rate", "throughput", "latency")),
    "held-wide": Row(is_wide=True, is_held=True),
    "held-one": Row(is_wide=False, is_held=True),
    "large": Row(is_wide=True, has_retention=False),
}


def rival(client: str, shards: int) -> WideSide:
    """The side of Kafka with which Felix is compared."""
    return WideSide("Kafka", "franz-go" if client == OWN else client, shards)


def turns(clients: Sequence[str], shards: int, number: int, chosen_loads: Sequence[Load] = LOADS) -> list[Turn]:
    """Those of one round. The runs of a ratio are near each other, and swap places in each round, so that a drift cancels out."""

    def felix(client: str, shards: int, *loads: Load) -> list[Turn]:
        return [Turn(WideSide("Felix", client, shards), loads)] if client in clients else []

    def kafka(client: str) -> list[Turn]:
        side = rival(client, shards)
        return [Turn(side, ALL_LOADS)] if any(rival(chosen, shards) == side for chosen in clients) else []

    order = [
        *felix(OWN, 1, "low rate"),
        *felix(OWN, shards, "low rate"),
        *felix(OWN, 1, "highest rate"),
        *felix(OWN, shards, "highest rate"),
        *kafka("franz-go"),
        *felix("franz-go", shards, *ALL_LOADS),
        *felix("franz-go", 1, "highest rate"),
        *felix(OWN, shards, "half rate", "backlog"),
        *kafka("java"),
        *felix("java", shards, *ALL_LOADS),
        *felix("java", 1, "highest rate"),
    ]
    narrowed = [Turn(turn.side, loads) for turn in order if (loads := tuple(one for one in turn.loads if one in chosen_loads))]
    return narrowed[::-1] if number % 2 else narrowed


class HalfRates:
    """Half of the median of Kafka's highest rates so far. The first run of a round that needs it fixes it for both systems."""

    def __init__(self) -> None:
        self._highest: dict[WideSide, list[float]] = {}
        self._fixed: dict[tuple[WideSide, int], int] = {}

    def note(self, side: WideSide, highest_rate: float) -> None:
        self._highest.setdefault(side, []).append(highest_rate)

    def fix(self, side: WideSide, number: int) -> int | None:
        kafka = rival(side.client, side.shards)
        if kafka not in self._highest:
            return None
        return self._fixed.setdefault((kafka, number), round(statistics.median(self._highest[kafka]) / 2))


def needs_warming(jit_shares: list[float], elapsed: float, limit: float) -> bool:
    """A Kafka that is still cold at the limit gets as much time again, because its runs would not count."""
    if not jit_shares:
        return True
    return not is_warm(jit_shares) and elapsed < (2 * limit if jit_shares[-1] > JIT_SHARE_MAX else limit)


def warmup_seconds(shape: Shape) -> float:
    """Before each window."""
    return min(shape.seconds, 1.5)


def retention_bytes(shape: Shape, shards: int) -> int:
    """Of each of Felix's shards. Both streams keep all that is in flight, or a consumer would lose records to retention.

    The wide stream also keeps the backlog, and what is published until that is evicted and read.
    """
    backlog, least = shape.backlog_mib << 20, 4 * IN_FLIGHT_BYTES
    return max(backlog // 2, least) if shards == 1 else max(1 << 20, (backlog + max(backlog, least)) // shards)


def overload_warnings(achieved: float, rate: int) -> list[str]:
    return ["it fell behind the fixed rate, so its delays grow with the window"] if achieved < 0.9 * rate else []
