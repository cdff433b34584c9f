"""The interfaces of workloads and faults. Each is a dataclass whose fields are its settings, and the plan prints those."""

import threading
from abc import ABC, abstractmethod
from contextlib import AbstractContextManager
from random import Random
from typing import ClassVar

from scene import Scene
from streams import Stream

BROKERS = (1, 2, 3)


class Workload(ABC):
    """Clients that use one feature, and check its promises."""

    frequency: ClassVar[float] = 0.6
    """The share of the seeds that have it."""

    @classmethod
    @abstractmethod
    def draw(cls, chance: Random) -> "Workload": ...

    @abstractmethod
    def streams(self) -> list[Stream]:
        """They exist when `run` is called, and the volumes have space for them."""

    @abstractmethod
    def run(self, scene: Scene, ready: threading.Event) -> None:
        """Sets `ready` when the faults may begin, works until `scene.calm`, and then checks its promises.

        It closes its clients at the end. It has a thread of its own, and raises `BrokenPromiseError`.
        """


class Fault(ABC):
    """A trouble that ends without anybody's help to the brokers."""

    needs_small_volumes: ClassVar[bool] = False
    needs_own_network: ClassVar[bool] = False

    @classmethod
    @abstractmethod
    def draw(cls, chance: Random) -> "Fault": ...

    @abstractmethod
    def applied(self, scene: Scene) -> AbstractContextManager[None]:
        """The fault is in force within the block. It adds the brokers that it hits to `scene.stopped` or `scene.full`."""


def draw_class(chance: Random) -> str:
    return chance.choice(["durable", "quorum", "quorum"])


def draw_victims(chance: Random) -> tuple[int, ...]:
    return tuple(sorted(chance.sample(BROKERS, chance.choice([1, 1, 1, 2, 3]))))
