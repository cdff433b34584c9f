"""Felix's clients reach the brokers through one slow link. The links between the brokers stay fast."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from random import Random

import network
from parts import BROKERS, Fault
from scene import Scene


@dataclass(frozen=True)
class SlowLink(Fault):
    bytes_per_second: int
    """In each direction."""

    needs_own_network = True

    @classmethod
    def draw(cls, chance: Random) -> "SlowLink":
        return cls(chance.choice([500_000, 2_000_000]))

    @contextmanager
    def applied(self, scene: Scene) -> Iterator[None]:
        ports = [int(scene.brokers.address(number, "quic").rpartition(":")[2]) for number in BROKERS]
        network.run(*network.limit(ports, self.bytes_per_second))
        yield
        network.run(network.REMOVE_LIMIT)
