"""Publishers and the acknowledgements of their records."""

from datetime import datetime
from functools import partial

from . import _arguments as check
from . import _native
from ._arguments import Data, Headers
from ._connection import Connection, close_quietly, when_collected
from ._records import Receipt


class _Lease:
    """Held by a publisher and its acks. While it lives, the program can still learn of a failed record by itself."""

    def __init__(self, native: _native.Publisher, connection: Connection) -> None:
        self.connection = connection
        when_collected(self, partial(connection.parts.abandon, native))


class Ack:
    """The pending acknowledgement of a record. If nobody reads it, `Publisher.flush` and `close` report a failure."""

    __slots__ = ("_lease", "_native")

    def __init__(self, native: _native.Ack, lease: _Lease) -> None:
        self._native = native
        self._lease = lease

    def result(self, timeout: float | None = None) -> Receipt:
        """Waits until the record is stored, or raises why it is not. It may be called again."""
        return Receipt(*self._native.result(check.timeout(timeout)))


class Publisher:
    """Publishes to one stream. `Client.publisher` opens it, and threads may share it."""

    def __init__(self, stream: str, native: _native.Publisher, connection: Connection) -> None:
        self.stream = stream
        self._native = native
        self._lease = _Lease(native, connection)
        when_collected(self, partial(connection.parts.begin_close, native))

    def publish(
        self, value: Data, *, key: Data | None = None, headers: Headers = (), timestamp: datetime | int | None = None
    ) -> Receipt:
        """Sends a record and waits until it is stored. For many records, `send` is much faster."""
        return self.send(value, key=key, headers=headers, timestamp=timestamp).result()

    def send(
        self,
        value: Data,
        *,
        key: Data | None = None,
        headers: Headers = (),
        timestamp: datetime | int | None = None,
        timeout: float | None = None,
    ) -> Ack:
        """Sends a record without waiting for its acknowledgement. A str is sent as UTF-8.

        Args:
            key: Records of one key keep their order, whatever the number of shards.
            timestamp: When the record was made, if not now. An int counts nanoseconds since 1970.
            timeout: How long to wait while 8 MiB of the shard are unacknowledged. After it, the record is not sent.
        """
        record = (
            check.data("value", value),
            None if key is None else check.data("key", key),
            check.headers(headers) if headers else [],
            None if timestamp is None else check.nanoseconds("timestamp", timestamp),
        )
        return Ack(self._native.send(record, check.timeout(timeout)), self._lease)

    def send_deletion(self, key: Data, *, headers: Headers = (), timeout: float | None = None) -> Ack:
        """Sends a record without a value, a tombstone, which tells subscribers that its key is deleted."""
        record = (None, check.data("key", key), check.headers(headers), None)
        return Ack(self._native.send(record, check.timeout(timeout)), self._lease)

    def flush(self, timeout: float | None = None) -> None:
        """Waits for all records sent so far. Raises if some have failed, unless their `Ack` or an earlier flush reported it."""
        self._native.flush(check.timeout(timeout))

    def close(self, timeout: float | None = None) -> None:
        """Takes no more records, and waits for those that were sent as `flush` does."""
        self._lease.connection.parts.close_publisher(self._native, check.timeout(timeout))

    def __enter__(self) -> "Publisher":
        return self

    def __exit__(self, raised: object, *_: object) -> None:
        if raised is None:
            self.close()
        else:
            close_quietly(self.close)

    def __repr__(self) -> str:
        return f"<felix.Publisher to {self.stream}>"
