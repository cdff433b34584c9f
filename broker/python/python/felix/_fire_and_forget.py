"""The publisher for logs and metrics, which never blocks."""

import os
import threading
from dataclasses import dataclass
from datetime import datetime

from . import _arguments as check
from . import _native
from ._arguments import Data, Headers, Seconds
from ._connection import FINAL_FLUSH_TIMEOUT, Connection
from ._errors import ForkError


@dataclass(frozen=True, slots=True)
class Counts:
    """What has become of the records that a `FireAndForget` publisher was given. Each is in one of these numbers."""

    delivered: int
    """The broker has acknowledged them."""
    dropped: int
    """They are certainly not stored."""
    unknown: int
    """They were sent, but no acknowledgement has come. They may be stored."""
    pending: int
    """They are buffered or in flight."""


class BaseFireAndForget:
    def __init__(self, stream: str, buffer_bytes: int, linger: float, connection: Connection) -> None:
        self.stream = stream
        self._settings = (buffer_bytes, linger)
        # By process, because a fork copies a lock in the state that it has.
        self._opening: dict[int, threading.RLock] = {}
        self._open(connection)

    def send(
        self, value: Data, *, key: Data | None = None, headers: Headers = (), timestamp: datetime | int | None = None
    ) -> None:
        """Buffers a record, or drops it if the buffer is full or the publisher is closed. It raises only for a wrong argument."""
        try:
            if headers or timestamp is not None:
                self._native.send(check.record(value, key, headers, timestamp))
            else:
                # Building and unpacking a whole record would take a third of the call.
                value = value if type(value) is bytes else check.data("value", value)
                self._native.send_value(value, None if key is None else check.data("key", key))
        except ForkError:
            self._own().send(check.record(value, key, headers, timestamp))

    def counts(self) -> Counts:
        """What has become of its records so far."""
        return Counts(*self._own().counts())

    def _open(self, connection: Connection) -> None:
        self._native = connection.parts.client.fire_and_forget(self.stream, *self._settings)
        self._connection = connection

    def _own(self) -> _native.FireAndForget:
        """A log handler is usually set up before a server forks its workers. So each child gets a publisher of its own."""
        if self._connection.parts.is_inherited:
            with self._opening.setdefault(os.getpid(), threading.RLock()):
                if self._connection.parts.is_inherited:
                    self._open(self._connection.again_in_background())
        return self._native


class FireAndForget(BaseFireAndForget):
    """Drops records rather than wait, counts them and warns. `Client.fire_and_forget` opens it, and threads may share it."""

    def close(self, timeout: Seconds = FINAL_FLUSH_TIMEOUT) -> Counts:
        """Takes no more records, and waits for the pending ones until the timeout. The rest then count as dropped or unknown."""
        return Counts(*self._own().close(check.seconds("timeout", timeout)).wait(None))

    def __enter__(self) -> "FireAndForget":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<felix.FireAndForget to {self.stream}>"
