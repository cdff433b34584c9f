"""Somebody gives the streams more shards, just before the other faults of the step or during them. They keep those shards."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from random import Random

from backup_commands import PASSING_CODES, run_felix
from history import History
from parts import Fault
from promises import BrokenPromiseError, Promise
from scene import Scene
from streams import Stream

MAX_SHARDS = 12
# With their small budget, the brokers rightly refuse a quorum stream whose shards together remember many more ids.
MAX_IDS = 30_000
STUCK_KEY = "the other keys of group"


@dataclass(frozen=True)
class Growth(Fault):
    factor: int
    delay_seconds: float = 0
    """Without a delay, the next fault begins as soon as the brokers have accepted the new counts."""

    @classmethod
    def draw(cls, chance: Random) -> "Growth":
        return cls(chance.choice([2, 2, 3]), chance.choice([0, 0, 0.1, 3]))

    def grown(self, stream: Stream) -> Stream:
        shards = stream.shards * self.factor
        fits = shards <= MAX_SHARDS and shards * (stream.deduplication_window or 0) <= MAX_IDS
        return replace(stream, shards=shards) if stream.may_grow and fits else stream

    @contextmanager
    def applied(self, scene: Scene) -> Iterator[None]:
        histories = [each for each in scene.histories.values() if self.grown(each.stream) != each.stream]
        threads = [scene.spawn(f"the growth of {each.stream.name}", partial(self._grow, scene, each)) for each in histories]
        if not self.delay_seconds:
            for thread in threads:
                thread.join()
        yield
        for thread in threads:
            thread.join()

    def _grow(self, scene: Scene, history: History) -> None:
        stream = self.grown(history.stream)
        arguments = ["streams", "update", stream.name, f"--shards={stream.shards}", "--yes"]

        def complaint() -> str | None:
            code, output = run_felix(scene.programs.cli, scene.brokers, *arguments)
            text = f"felix {' '.join(arguments)} ends with {code}: {output}"
            if code not in (0, *PASSING_CODES) and STUCK_KEY not in output:
                raise BrokenPromiseError(Promise.GROWTH, text)
            return text if code else None

        time.sleep(self.delay_seconds)
        history.growth_is_requested.set()
        scene.expect(Promise.GROWTH, complaint)
        history.growth_is_requested.clear()
        history.stream = stream
