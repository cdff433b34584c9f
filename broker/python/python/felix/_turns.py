"""Lets the calls of `Admin` that change streams take turns.

A broker makes one change at a time anyway. Hundreds of calls at once would need a thread and a connection each, which is more
than the admin API takes.
"""

import asyncio
import math
import os
import threading
from collections.abc import Hashable
from time import monotonic
from weakref import WeakValueDictionary

from ._errors import FelixError


class Turns:
    """What calls to one cluster learn from the attempts before theirs. This base class makes no call wait."""

    def __init__(self, addresses: str) -> None:
        self._addresses = [address.strip() for address in addresses.split(",")]
        self._failures = 0
        self.last_error: FelixError | None = None
        self.last_end = -math.inf
        """When a call last ended with a broker's final response, as a value of `monotonic()`."""

    @property
    def address(self) -> str:
        """The address to try. It changes with each failure, so a broker that is down delays only one of the calls that wait."""
        return self._addresses[self._failures % len(self._addresses)]

    def record_failure(self, error: FelixError) -> None:
        self._failures += 1
        self.last_error = error

    def record_end(self) -> None:
        self.last_end = monotonic()

    async def __aenter__(self) -> None:
        """Waits for the turn."""

    async def __aexit__(self, *_: object) -> None:
        """Passes the turn on."""


class _ThreadTurns(Turns):
    def __init__(self, addresses: str) -> None:
        super().__init__(addresses)
        # A signal handler may make a call on the thread that has the turn.
        self._lock = threading.RLock()

    async def __aenter__(self) -> None:
        self._lock.acquire()

    async def __aexit__(self, *_: object) -> None:
        self._lock.release()


class _TaskTurns(Turns):
    def __init__(self, addresses: str) -> None:
        super().__init__(addresses)
        self._lock = asyncio.Lock()

    async def __aenter__(self) -> None:
        await self._lock.acquire()

    async def __aexit__(self, *_: object) -> None:
        self._lock.release()


# Only calls with the same timeout share their turns, so that none waits for an attempt that may take longer than it has.
_shared: WeakValueDictionary[Hashable, Turns] = WeakValueDictionary()


def of_threads(addresses: str, timeout: float) -> Turns:
    """The turns of this process's blocking calls. The child of a fork has its own."""
    return _shared.setdefault((os.getpid(), addresses, timeout), _ThreadTurns(addresses))


def of_tasks(addresses: str, timeout: float) -> Turns:
    """The turns of the running loop's tasks."""
    return _shared.setdefault((os.getpid(), id(asyncio.get_running_loop()), addresses, timeout), _TaskTurns(addresses))
