"""Tables: the latest value of each key of a compacted stream, and their changes."""

from collections.abc import ItemsView, Iterator, KeysView, Mapping, ValuesView
from typing import Any, TypeVar, overload

from . import _arguments as check
from . import _native
from ._arguments import Data, Seconds
from ._connection import Connection
from ._errors import ClosedError, FinalError
from ._records import Change, Entry, Gap, Receipt, entry_of

T = TypeVar("T")


# A Mapping has one type for the keys that it takes and yields. A table takes `str` too, so its methods name their own types.
class BaseTable(Mapping[Any, bytes]):
    def __init__(self, stream: str, native: _native.Table, connection: Connection) -> None:
        self.stream = stream
        self._native = native
        self._connection = connection

    @overload
    def get(self, key: Data, /) -> bytes | None: ...
    @overload
    def get(self, key: Data, /, default: bytes | T) -> bytes | T: ...
    def get(self, key: Data, /, default: object = None) -> object:
        """The latest value of a key, or `default` if it has none. This never waits for the broker."""
        value = self._native.get(check.data("key", key))
        return default if value is None else value

    def entry(self, key: Data) -> Entry:
        """The latest value of a key with its version. If the table lags, that only leads to a `ConflictError`."""
        return entry_of(self._native.entry(check.data("key", key)))

    def snapshot(self) -> dict[bytes, bytes]:
        """A copy of all keys and values of this moment, sorted by key.

        Use this or `items()` to go through the table. `dict(table)` looks up each key later, when it may have been deleted.
        """
        return self._native.snapshot()

    def keys(self) -> KeysView[bytes]:
        """The keys of a `snapshot`."""
        return self.snapshot().keys()

    def values(self) -> ValuesView[bytes]:
        """The values of a `snapshot`."""
        return self.snapshot().values()

    def items(self) -> ItemsView[bytes, bytes]:
        """The keys and values of a `snapshot`."""
        return self.snapshot().items()

    @property
    def is_following(self) -> bool:
        """Whether it gets the new records of all shards. While it does not, its values may be outdated."""
        return self._native.is_following()

    @property
    def is_rebuilding(self) -> bool:
        """Whether it is reading the stream again after a gap. It has the values from before the gap meanwhile."""
        return self._native.is_rebuilding()

    @property
    def gaps(self) -> list[Gap]:
        """The first 100 ranges of records that damage or a restore has destroyed. Their keys may be missing or outdated."""
        return [Gap(*fields) for fields in self._native.gaps()]

    @property
    def partitioner_warning(self) -> str | None:
        """The warning that was logged if producers have written one key to two shards. The table takes the later record."""
        return self._native.partitioner_warning()

    def _applied(self, receipt: Receipt) -> _native.Operation[None]:
        if not isinstance(receipt, Receipt):
            raise TypeError(f"receipt must be a felix.Receipt, not {type(receipt).__name__}; publish and Ack.result give one")
        if receipt.stream not in (None, self.stream):
            raise FinalError(
                f'stream "{self.stream}": the receipt is of the stream "{receipt.stream}"; '
                "give a receipt of the table's stream, or wait for the key among its changes"
            )
        return self._native.wait_for(receipt.shard, receipt.offset)

    def __getitem__(self, key: Data) -> bytes:
        value = self.get(key)
        if value is None:
            raise KeyError(key)
        return value

    def __iter__(self) -> Iterator[bytes]:
        return iter(self.snapshot())

    def __len__(self) -> int:
        return self._native.count()

    def _close(self) -> None:
        if not self._connection.parts.is_inherited:
            self._native.close()


class BaseChanges:
    def __init__(self, stream: str, native: _native.Changes, connection: Connection) -> None:
        self.stream = stream
        self._native = native
        self._connection = connection

    def _close(self) -> None:
        if not self._connection.parts.is_inherited:
            self._native.close()


class Changes(BaseChanges):
    """Yields the changes of a table in their order, until they, the table or its client are closed. The table may be ahead."""

    def receive(self, timeout: Seconds | None = None) -> Change:
        """Waits for the next change. Raises `FinalError` if more than `max_queued_bytes` were unread, or the table has failed."""
        left = check.timeout(timeout)
        return Change(*(self._native.try_receive() or self._native.receive().wait(left)))

    def close(self) -> None:
        """Drops the unread changes, and leaves the table open. Another thread or a signal handler may call this to end a loop."""
        self._close()

    def __iter__(self) -> "Changes":
        return self

    def __next__(self) -> Change:
        try:
            return self.receive()
        except ClosedError:
            raise StopIteration from None

    def __enter__(self) -> "Changes":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<felix.Changes of {self.stream}>"


class Table(BaseTable):
    """The latest value of each key of a compacted stream, as a mapping that keeps itself current. `Client.table` opens it.

    Keys may be given as `str`. Once the table has ended, each read raises the reason.
    """

    def wait_for(self, receipt: Receipt, timeout: Seconds | None = None) -> None:
        """Waits until the table has applied a record of its stream. Reads then return that record's value, or a later one."""
        self._applied(receipt).wait(check.timeout(timeout))

    def wait_until_current(self, timeout: Seconds | None = None) -> None:
        """Waits until the table has all that was stored before this call."""
        self._native.wait_until_current().wait(check.timeout(timeout))

    def changes(self) -> Changes:
        """The changes from now on. Each call has a queue of its own."""
        return Changes(self.stream, self._native.changes(), self._connection)

    def watch(self) -> tuple[dict[bytes, bytes], Changes]:
        """A `snapshot`, and exactly the `changes` that follow it."""
        snapshot, changes = self._native.watch()
        return snapshot, Changes(self.stream, changes, self._connection)

    def close(self) -> None:
        """Stops following the stream, and frees the values. Loops over its changes end."""
        self._close()

    def __enter__(self) -> "Table":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<felix.Table of {self.stream}>"
