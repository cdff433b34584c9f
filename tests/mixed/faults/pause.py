"""Brokers stand still, as on a node that freezes, and then go on."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from random import Random

from parts import Fault, draw_victims
from scene import Scene


@dataclass(frozen=True)
class Pause(Fault):
    victims: tuple[int, ...]

    @classmethod
    def draw(cls, chance: Random) -> "Pause":
        return cls(draw_victims(chance))

    @contextmanager
    def applied(self, scene: Scene) -> Iterator[None]:
        scene.stopped |= set(self.victims)
        for number in self.victims:
            scene.brokers.processes[number].send_signal(signal.SIGSTOP)
        yield
        for number in self.victims:
            scene.brokers.processes[number].send_signal(signal.SIGCONT)
