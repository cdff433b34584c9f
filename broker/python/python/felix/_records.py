"""The values that a program gets: records, gaps, receipts, entries, and the changes of tables."""

from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any, Literal

EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
DELIVER_AT_HEADER = "felix.deliver-at"

Reached = Literal["memory", "synced", "quorum"]


class StoredTime(int):
    """The `timestamp_ns` of a record from early 1970. A copy of the record may have it, although it looks like another unit."""

    __slots__ = ()


@dataclass(slots=True)
class Record:
    """A delivered record."""

    value: bytes
    key: bytes | None
    headers: tuple[tuple[str, bytes], ...]
    """Names and values in their order. Names may repeat; `dict(record.headers)` keeps the last."""
    shard: int
    offset: int
    timestamp_ns: int
    """When it was made, in nanoseconds since 1970 by its publisher's clock."""
    deletes: bool
    """Whether it says that its key is deleted. The value is then empty."""

    @property
    def timestamp(self) -> datetime:
        """When it was made, in UTC."""
        return EPOCH + timedelta(microseconds=self.timestamp_ns // 1000)

    @property
    def deliver_at(self) -> datetime | None:
        """The time for which its publisher has scheduled it, in UTC, if any."""
        digits = dict(self.headers).get(DELIVER_AT_HEADER, b"").removeprefix(b"+")
        # As in the Rust client, the number has 64 bits, and the time ends where its nanoseconds have 64 bits.
        if not digits.isdigit() or len(digits) > 20 or int(digits) >= 2**64:
            return None
        return EPOCH + timedelta(milliseconds=min(int(digits), 2**64 // 1_000_000))


@dataclass(frozen=True, slots=True)
class Gap:
    """Records that a subscription was not given: the offsets from `start` up to, but not including, `end`."""

    shard: int
    start: int
    end: int | None
    """None if the gap is the rest of a former incarnation of the stream. Offsets restart after it."""
    reason: Literal["drop_new", "drop_old", "not_kept", "former_incarnation", "damaged", "other"]
    lost: int | None
    """The number of records, or None if it is unknown."""
    exact: bool
    """Whether `lost` is exact. Otherwise it is an upper limit."""

    def __str__(self) -> str:
        number = "an unknown number of" if self.lost is None else f"{'' if self.exact else 'up to '}{self.lost}"
        return f"{number} records lost in shard {self.shard} from offset {self.start} on ({self.reason})"


class _OfStream:
    """Holds a receipt's stream, version and durability. They are no fields, because programs compare and serialize receipts."""

    __slots__ = ("_reached", "_stream", "_version")


@dataclass(frozen=True, slots=True)
class Receipt(_OfStream):
    """Where a record was stored."""

    shard: int
    offset: int
    duplicate: bool = False
    """Whether the shard had the record's id already. The offset is then that of the first record with this id."""

    @property
    def stream(self) -> str | None:
        """The stream of the record. None unless the receipt comes straight from a publisher."""
        return getattr(self, "_stream", None)

    @property
    def reached(self) -> Reached | None:
        """What the ack means: the record is in the leader's memory, synced to its disk, or synced by a quorum of replicas.

        None unless the receipt comes straight from a publisher.
        """
        return getattr(self, "_reached", None)

    @property
    def version(self) -> str:
        """The version right after the record or batch, for `if_unchanged`. Only a receipt straight from a publisher has it."""
        version: str | None = getattr(self, "_version", None)
        if version is None:
            raise AttributeError("only a receipt that comes straight from a publisher has a version; keep the version itself")
        return version


def receipt_of(stream: str, fields: tuple[int, int, bool, str, Reached]) -> Receipt:
    shard, offset, duplicate, version, reached = fields
    receipt = Receipt(shard, offset, duplicate)
    object.__setattr__(receipt, "_stream", stream)
    object.__setattr__(receipt, "_version", version)
    object.__setattr__(receipt, "_reached", reached)
    return receipt


@dataclass(frozen=True, slots=True)
class Entry:
    """The latest value of a key, and the version with which it can be replaced."""

    value: bytes | None
    """None if the key has no record, or is deleted."""
    version: str
    """For `if_unchanged`. It says how far the key's shard was read, so two versions of an unchanged key may differ."""
    record: Record | None = None
    """The key's latest record, which may be a deletion. A table does not keep it."""
    after_gap: bool = False
    """Whether the value may be outdated or missing, because records are lost: by damage, in a restore, or from a ring."""


def entry_of(fields: tuple[bytes | None, str, tuple[Any, ...] | None, bool]) -> Entry:
    value, version, record, after_gap = fields
    return Entry(value, version, None if record is None else Record(*record), after_gap)


@dataclass(frozen=True, slots=True)
class Change:
    """A key of a table has got another value, or was deleted."""

    key: bytes
    value: bytes | None
    """Its new value, or None if it was deleted."""
    previous: bytes | None
    """The value that it had before, or None if the key is new."""
    after_gap: bool
    """Whether a rebuild of the table has found this change. The key may then have had other values in between."""
