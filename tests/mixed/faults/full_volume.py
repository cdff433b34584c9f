"""A neighbour fills the volumes of brokers, and gives the space back at once or bit by bit."""

import errno
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from random import Random

import volumes
from parts import Fault, draw_victims
from scene import Scene
from streams import MIB

# The brokers look for space once a second, and publishers then take it.
SECONDS_BETWEEN_BITS = 1.5
MOST_BITS = 16


@dataclass(frozen=True)
class FullVolume(Fault):
    victims: tuple[int, ...]
    bit_bytes: int | None = None
    """The bytes of each bit, or None to free all at once."""

    needs_small_volumes = True

    @classmethod
    def draw(cls, chance: Random) -> "FullVolume":
        return cls(draw_victims(chance), chance.choice([None, MIB, 4 * MIB]))

    @contextmanager
    def applied(self, scene: Scene) -> Iterator[None]:
        scene.full |= set(self.victims)
        fillers = [scene.brokers.folder / str(number) / "neighbour" for number in self.victims]
        for filler in fillers:
            fill(filler)
        yield
        if self.bit_bytes is not None:
            shrink(fillers, self.bit_bytes)
        for filler in fillers:
            filler.unlink()


def fill(filler: Path) -> None:
    with filler.open("wb", buffering=0) as file:
        try:
            while volumes.free_bytes(filler.parent):
                file.write(bytes(MIB))
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise


def shrink(fillers: list[Path], bit: int) -> None:
    for _ in range(MOST_BITS):
        sizes = [filler.stat().st_size for filler in fillers]
        if not any(sizes):
            return
        for filler, size in zip(fillers, sizes, strict=True):
            os.truncate(filler, max(0, size - bit))
        time.sleep(SECONDS_BETWEEN_BITS)
