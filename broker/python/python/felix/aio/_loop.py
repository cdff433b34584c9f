"""Waits for native operations in an event loop.

The awaiting task polls its operation itself, and between two polls it waits only for a wake-up. A result is therefore never on
its way to a task that has been cancelled.
"""

import asyncio
import itertools
import time
from typing import TypeVar
from weakref import WeakValueDictionary

from .. import _native
from .._waiting import Deadline

T = TypeVar("T")

TIME_SLICE = 0.002
"""For how many seconds calls that need not wait may keep the loop from running other tasks."""


class _Reactor:
    """Resumes the tasks of one loop whose operations were woken. The loop owns it, through the reader's callback."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._wakeups = _native.Wakeups()
        self._tokens = itertools.count()
        self._waiters: dict[int, asyncio.Future[None]] = {}
        self.slice_ends = 0.0
        loop.add_reader(self._wakeups.fileno(), self._wake_all)

    async def wait(self, operation: _native.Operation[T], timeout: float | None) -> T:
        token, deadline = next(self._tokens), Deadline(timeout)
        waker = self._wakeups.waker(token)
        while (done := operation.poll(waker)) is None:
            left = deadline.left()
            if left == 0:
                raise operation.timeout_error(timeout or 0)
            await self._until_woken(token, left)
            self.slice_ends = time.monotonic() + TIME_SLICE
        return done[0]

    async def _until_woken(self, token: int, timeout: float | None) -> None:
        timer = None if timeout is None else self._loop.call_later(timeout, self._wake, token)
        self._waiters[token] = woken = self._loop.create_future()
        try:
            await woken
        finally:
            del self._waiters[token]
            if timer is not None:
                timer.cancel()

    def _wake_all(self) -> None:
        for token in self._wakeups.take():
            self._wake(token)

    def _wake(self, token: int) -> None:
        waiter = self._waiters.get(token)
        if waiter is not None and not waiter.done():
            waiter.set_result(None)


# The key is the loop's id, because a reference would keep the loop alive. A reactor keeps its loop's id from being reused.
_reactors: WeakValueDictionary[int, _Reactor] = WeakValueDictionary()


def _reactor() -> _Reactor:
    loop = asyncio.get_running_loop()
    reactor = _reactors.get(id(loop))
    if reactor is None:
        reactor = _reactors[id(loop)] = _Reactor(loop)
    return reactor


async def wait(operation: _native.Operation[T], timeout: float | None) -> T:
    """Waits for at most `timeout` seconds. A timeout or the cancellation of the task cancels the operation."""
    try:
        return await _reactor().wait(operation, timeout)
    finally:
        operation.cancel()


async def checkpoint() -> None:
    """Lets other tasks run now and then. The client's thread keeps a busy stream ready, so a loop over it would never wait.

    The task may be cancelled here, so this comes before a call takes or sends anything.
    """
    reactor = _reactor()
    if time.monotonic() > reactor.slice_ends:
        await asyncio.sleep(0)
        reactor.slice_ends = time.monotonic() + TIME_SLICE
