"""A memory stream whose rings would take more than the budget, with a subscriber that holds its window and reads nothing."""

import threading
from dataclasses import dataclass
from random import Random
from typing import Literal

from parts import Workload
from scene import Scene
from streams import KIB, Stream
from traffic import Writer, with_many_keys

NAME = "memory-flood"
BURST = with_many_keys(240, 100 * KIB)
PAUSE_SECONDS = 10


@dataclass(frozen=True)
class MemoryFlood(Workload):
    shards: int
    policy: Literal["drop_new", "drop_old"]

    frequency = 0.4

    @classmethod
    def draw(cls, chance: Random) -> "MemoryFlood":
        return cls(chance.choice([1, 3]), chance.choice(["drop_new", "drop_old"]))

    def streams(self) -> list[Stream]:
        return [Stream(NAME, "memory", self.shards)]

    def run(self, scene: Scene, ready: threading.Event) -> None:
        with scene.client() as client, scene.client() as stalled, stalled.subscribe(NAME, policy=self.policy):
            writer = Writer(scene, client, scene.histories[NAME])
            writer.write_surely(BURST)
            ready.set()
            while not scene.calm.wait(PAUSE_SECONDS):
                writer.write(BURST)
            writer.write_surely(BURST)
