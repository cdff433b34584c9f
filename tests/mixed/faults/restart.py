"""Brokers are killed or stopped, and started again."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from random import Random

from brokers import wait_for
from parts import Fault, draw_victims
from scene import Scene


@dataclass(frozen=True)
class Restart(Fault):
    victims: tuple[int, ...]
    signal_name: str

    @classmethod
    def draw(cls, chance: Random) -> "Restart":
        return cls(draw_victims(chance), chance.choice(["SIGKILL", "SIGKILL", "SIGTERM"]))

    @contextmanager
    def applied(self, scene: Scene) -> Iterator[None]:
        scene.stopped |= set(self.victims)
        processes = [scene.brokers.processes[number] for number in self.victims]
        for process in processes:
            process.send_signal(signal.Signals[self.signal_name])
        wait_for(f"the end of the brokers {self.victims}", lambda: all(process.poll() is not None for process in processes))
        yield
        for number in self.victims:
            scene.brokers.start(number)
