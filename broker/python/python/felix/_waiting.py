"""Lets both interfaces share code that waits more than once.

Such code is a coroutine that gets a `Wait`. With `blocking` it is never suspended, so `run` can finish it without an event loop.
"""

import math
import time
from collections.abc import Coroutine
from typing import Any, Protocol, TypeVar

from ._native import Operation

T = TypeVar("T")


class Deadline:
    """Spreads one timeout over several waits."""

    def __init__(self, timeout: float | None) -> None:
        self._ends = None if timeout is None or timeout == math.inf else time.monotonic() + timeout

    def left(self) -> float | None:
        return None if self._ends is None else max(0, self._ends - time.monotonic())


class Wait(Protocol):
    async def __call__(self, operation: Operation[T], timeout: float | None) -> T: ...


async def blocking(operation: Operation[T], timeout: float | None) -> T:
    return operation.wait(timeout)


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        coroutine.send(None)
    except StopIteration as stop:
        result: T = stop.value
        return result
    raise RuntimeError("a blocking call was suspended")
