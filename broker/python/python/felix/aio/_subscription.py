"""Subscriptions for asyncio."""

from collections.abc import AsyncIterator
from typing import Any

from .. import _arguments as check
from .._arguments import Seconds
from .._errors import ClosedError, RetryError
from .._records import Record
from .._subscription import BaseSubscription
from .._waiting import Deadline
from ._loop import checkpoint, wait


class Subscription(BaseSubscription):
    """Yields the records of a stream to `async for`, until it or its client is closed. `Client.subscribe` opens it."""

    async def receive(self, timeout: Seconds | None = None) -> Record:
        """Waits for the next record. If it is cancelled, it has taken neither a record nor a gap."""
        left = check.timeout(timeout)
        deadline = Deadline(left)
        while (record := self._take(*await self._next_delivery(left))) is None:
            left = deadline.left()
        return record

    async def until_caught_up(self) -> AsyncIterator[Record]:
        """Yields records until `is_caught_up`, and leaves the subscription open. Raises `ClosedError` if it is closed before."""
        while True:
            try:
                delivery = await self._next_delivery(None, until_caught_up=True)
            except ClosedError:
                if self.is_caught_up:
                    return
                raise
            except RetryError as error:
                self._log_outage_or_raise(error)
                continue
            if (record := self._take(*delivery)) is not None:
                yield record

    async def commit(self, timeout: Seconds | None = None) -> None:
        """Commits the offsets of all yielded records. If it is cancelled, they may or may not be committed."""
        await wait(self._native.commit(), check.timeout(timeout))

    async def close(self) -> None:
        """Ends the subscription without a commit. Another task may call this to end a loop."""
        self._close()

    def __aiter__(self) -> "Subscription":
        return self

    async def __anext__(self) -> Record:
        while True:
            try:
                delivery = await self._next_delivery(None)
            except ClosedError:
                raise StopAsyncIteration from None
            except RetryError as error:
                self._log_outage_or_raise(error)
                continue
            if (record := self._take(*delivery)) is not None:
                return record

    async def __aenter__(self) -> "Subscription":
        return self

    async def __aexit__(self, *_: object) -> None:
        self._close()

    def __repr__(self) -> str:
        return f"<felix.aio.Subscription of {self.stream}>"

    async def _next_delivery(self, timeout: float | None, until_caught_up: bool = False) -> tuple[bool, tuple[Any, ...]]:
        await checkpoint()
        return self._native.try_receive(until_caught_up) or await wait(self._native.receive(until_caught_up), timeout)
