"""Subscriptions. A gap is an exception unless the program has said what to do with it."""

import time
from collections.abc import Callable, Iterator
from typing import Any

from . import _arguments as check
from . import _native
from ._connection import Connection
from ._errors import ClosedError, GapError, WaitTimeoutError
from ._records import Gap, Record


class Subscription:
    """Yields the records of a stream until it or its client is closed. `Client.subscribe` opens it."""

    def __init__(
        self, stream: str, native: _native.Subscription, connection: Connection, on_gap: Callable[[Gap], object] | None
    ) -> None:
        self.stream = stream
        self._native = native
        self._connection = connection
        self._on_gap = on_gap

    def receive(self, timeout: float | None = None) -> Record:
        """Waits for the next record. After any error but a `FinalError`, the next call resumes at the same position."""
        left = check.timeout(timeout)
        deadline = None if left is None else time.monotonic() + left
        while True:
            record = self._take(*self._native.receive(left))
            if record is not None:
                return record
            left = None if deadline is None else max(0, deadline - time.monotonic())

    def available(self, limit: int = 1000) -> Iterator[Record]:
        """Yields up to `limit` records that have arrived already, so that one commit can cover them."""
        for _ in range(check.unsigned("limit", limit)):
            try:
                delivery = self._native.receive(0)
            except (WaitTimeoutError, ClosedError):
                return
            if (record := self._take(*delivery)) is not None:
                yield record

    def commit(self, timeout: float | None = None) -> None:
        """Commits the offsets of all yielded records, so that the next subscription of this name begins after them."""
        self._native.commit(check.timeout(timeout))

    def position(self) -> str:
        """The position after all yielded records: a line of text for `Client.subscribe(resume=...)`."""
        return self._native.position()

    def close(self) -> None:
        """Ends the subscription without a commit. Another thread or a signal handler may call this to end a loop."""
        if not self._connection.parts.is_inherited:
            self._native.close()

    def __iter__(self) -> "Subscription":
        return self

    def __next__(self) -> Record:
        while True:
            try:
                delivery = self._native.receive(None)
            except ClosedError:
                raise StopIteration from None
            if (record := self._take(*delivery)) is not None:
                return record

    def __enter__(self) -> "Subscription":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<felix.Subscription of {self.stream}>"

    def _take(self, is_gap: bool, fields: tuple[Any, ...]) -> Record | None:
        """Returns a record, or reports a gap. Callers do not catch what `on_gap` raises."""
        if not is_gap:
            return Record(*fields)
        if self._on_gap is None:
            raise GapError(Gap(*fields))
        self._on_gap(Gap(*fields))
        return None
