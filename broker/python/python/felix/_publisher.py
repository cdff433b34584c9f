"""Publishers and the acknowledgements of their records."""

from collections.abc import Iterable
from datetime import datetime

from . import _arguments as check
from . import _native
from ._arguments import NO_CONDITION, Data, Headers, Outgoing, Seconds
from ._connection import ClosesOnExit, Connection, Lease
from ._records import Receipt, receipt_of
from ._waiting import blocking, run


class BaseAck:
    __slots__ = ("_lease", "_native", "_stream")

    def __init__(self, native: _native.Ack, lease: Lease, stream: str) -> None:
        self._native = native
        self._lease = lease
        self._stream = stream


class BasePublisher:
    def __init__(self, stream: str, native: _native.Publisher, connection: Connection) -> None:
        self.stream = stream
        self._native = native
        self._lease = Lease(self, native, connection)

    def unreachable_shards(self) -> list[int]:
        """The shards that this publisher cannot reach; see `Client.state`."""
        return self._native.unreachable_shards()

    def unacknowledged_bytes(self) -> int:
        """What this publisher holds until it is acknowledged, before compression and with the headers of its batches."""
        return self._native.unacknowledged_bytes()

    def throttled(self) -> int | None:
        """The rate limit of each shard, in bytes a second, if it has delayed this publisher in the last three seconds."""
        return self._native.throttled()

    def _interrupt(self) -> None:
        """A publisher has no jobs, and its records get their time also after Ctrl-C."""


class Ack(BaseAck):
    """The pending acknowledgement of a record. If nobody reads it, `Publisher.flush` and `close` report a failure."""

    __slots__ = ()

    def result(self, timeout: Seconds | None = None) -> Receipt:
        """Waits until the record is stored, or raises why it is not. It may be called again."""
        return receipt_of(self._stream, self._native.result().wait(check.timeout(timeout)))


class Publisher(BasePublisher, ClosesOnExit):
    """Publishes to one stream. `Client.publisher` opens it, and threads may share it."""

    def publish(
        self,
        value: Data,
        *,
        key: Data | None = None,
        id: Data | None = None,
        if_unchanged: str = NO_CONDITION,
        headers: Headers = (),
        timestamp: datetime | int | None = None,
        deliver_at: datetime | Seconds | None = None,
    ) -> Receipt:
        """Sends a record and waits until it is stored. For many records, `send` is much faster."""
        return self.send(
            value, key=key, id=id, if_unchanged=if_unchanged, headers=headers, timestamp=timestamp, deliver_at=deliver_at
        ).result()

    def send(
        self,
        value: Data,
        *,
        key: Data | None = None,
        id: Data | None = None,
        if_unchanged: str = NO_CONDITION,
        headers: Headers = (),
        timestamp: datetime | int | None = None,
        deliver_at: datetime | Seconds | None = None,
        timeout: Seconds | None = None,
    ) -> Ack:
        """Sends a record without waiting for its acknowledgement. A str is sent as UTF-8.

        Args:
            key: Records of one key keep their order, whatever the number of shards.
            id: The shard stores one record of each id that it remembers, from whichever publisher. The stream needs a
                `deduplicationWindow`. Without a key, the id chooses the shard.
            if_unchanged: The version of an entry, a receipt or a subscription. If the key has got a record since, nothing is
                stored, and the result is a `ConflictError`. If the broker can no longer tell, it is a `VersionExpiredError`.
            timestamp: When the record was made, if not now. An int counts nanoseconds since 1970, and other units are refused.
            deliver_at: The time, or the delay, before which no member of a group gets the record. It has to lie
                within the stream's `retention_age`, and replaces a time among the headers.
            timeout: How long to wait while the buffer is full, or 64 records with an id or a condition are unacknowledged.
                After it, the record is not sent.
        """
        headers = check.with_deliver_at(headers, deliver_at)
        return self._send(check.record(value, key, headers, timestamp), id, if_unchanged, check.timeout(timeout))

    def send_deletion(
        self,
        key: Data,
        *,
        id: Data | None = None,
        if_unchanged: str = NO_CONDITION,
        headers: Headers = (),
        timeout: Seconds | None = None,
    ) -> Ack:
        """Sends a record without a value, a tombstone, which tells subscribers that its key is deleted."""
        return self._send(check.deletion(key, headers), id, if_unchanged, check.timeout(timeout))

    def publish_batch(
        self, values: Iterable[Data | None], *, key: Data, if_unchanged: str = NO_CONDITION, headers: Headers = ()
    ) -> Receipt:
        """Sends records of one key as `send_batch` does, and waits until they are stored."""
        return self.send_batch(values, key=key, if_unchanged=if_unchanged, headers=headers).result()

    def send_batch(
        self,
        values: Iterable[Data | None],
        *,
        key: Data,
        if_unchanged: str = NO_CONDITION,
        headers: Headers = (),
        timeout: Seconds | None = None,
    ) -> Ack:
        """Sends records of one key, of which all are stored or none. None among the values deletes the key.

        Each record gets the headers. The receipt has the offset of the first record, and the version after the last.
        """
        records, left = check.batch(values, key, headers), check.timeout(timeout)
        return self._send_batch(records, check.condition(if_unchanged, records[0], None), left)

    def flush(self, timeout: Seconds | None = None) -> None:
        """Waits for all records sent so far. Raises if some have failed, unless their `Ack` or an earlier flush reported it."""
        self._native.flush().wait(check.timeout(timeout))

    def close(self, timeout: Seconds | None = None) -> None:
        """Takes no more records, and waits for those that were sent as `flush` does."""
        run(self._lease.connection.parts.close_part(self._native, blocking, check.timeout(timeout)))

    def __enter__(self) -> "Publisher":
        return self

    def __repr__(self) -> str:
        return f"<felix.Publisher to {self.stream}>"

    def _send(self, record: Outgoing, id: Data | None, version: str, timeout: float | None) -> Ack:
        if version is not NO_CONDITION:
            return self._send_batch([record], check.condition(version, record, id), timeout)
        id = None if id is None else check.data("id", id)
        attempt = self._native.try_send if timeout is None else self._native.try_buffer
        return Ack(attempt(record, id) or self._native.send(record, id).wait(timeout), self._lease, self.stream)

    def _send_batch(self, records: list[Outgoing], version: str | None, timeout: float | None) -> Ack:
        return Ack(self._native.send_batch(records, version).wait(timeout), self._lease, self.stream)
