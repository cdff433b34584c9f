"""Bursts of large records that exceed the stream's retention, with a subscriber that is too slow for them."""

from dataclasses import dataclass
from random import Random

from parts import draw_class
from streams import KIB, MIB, Retention
from workloads.records import Records


@dataclass(frozen=True)
class Flood(Records):
    name = "flood"
    frequency = 0.4

    @classmethod
    def draw(cls, chance: Random) -> "Flood":
        value_bytes = chance.choice([8 * KIB, 100 * KIB, 500 * KIB])
        return cls(
            draw_class(chance),
            shards=chance.randint(1, 3),
            retention=Retention(chance.choice([MIB, 4 * MIB])),
            value_bytes=value_bytes,
            records_per_burst=chance.choice([4, 12]) * MIB // value_bytes,
            burst_pause_seconds=5,
            reader_pause_seconds=0.5,
        )
