"""Somebody lowers the retention of the streams as far as it goes, and later raises it again."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from random import Random

from parts import Fault
from scene import Scene
from streams import SHORTEST_RETENTION


@dataclass(frozen=True)
class ShortRetention(Fault):
    @classmethod
    def draw(cls, chance: Random) -> "ShortRetention":
        return cls()

    @contextmanager
    def applied(self, scene: Scene) -> Iterator[None]:
        histories = [each for each in scene.histories.values() if each.stream.has_logs() and not each.stream.keeps_retention]
        for history in histories:
            history.note_retention(SHORTEST_RETENTION, time.time())
            scene.update(replace(history.stream, retention=SHORTEST_RETENTION))
        yield
        for history in histories:
            scene.update(history.stream)
