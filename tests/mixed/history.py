"""What was sent to a stream, what its readers got, and the checks of one against the other. The callers give all times."""

import hashlib
import itertools
import math
import threading
from collections import Counter
from collections.abc import Iterable, Set
from dataclasses import dataclass, field
from typing import NamedTuple

from promises import BrokenPromiseError, Promise
from streams import Retention, Stream

# An upper limit of what a record takes in a log beside its value: its key, its headers, and a batch of its own.
OVERHEAD_BYTES = 300


class Place(NamedTuple):
    shard: int
    offset: int


@dataclass
class Sent:
    """A record that has neither a place nor a refusal may be stored or not."""

    number: int
    key: bytes
    size: int
    at: float
    deletes: bool = False
    deliver_at: float | None = None
    place: Place | None = None
    is_refused: bool = False
    is_aborted: bool = False
    """It may take space in the log, but no reader may get it."""

    def value(self) -> bytes:
        return value_of(self.number, self.size)


def value_of(number: int, size: int) -> bytes:
    """A quarter of it is random, so a codec makes about a quarter of it."""
    prefix = b"%d " % number
    rest = max(0, size - len(prefix))
    return prefix + hashlib.shake_128(prefix).digest(rest // 4).ljust(rest, b".")


def number_of(value: bytes) -> int:
    """Also checks the rest of the value."""
    number = int(value[: value.index(b" ")])
    if value != value_of(number, len(value)):
        raise BrokenPromiseError(Promise.RECORDS, f"record {number} has other bytes than were sent")
    return number


class Seen(NamedTuple):
    place: Place
    number: int


class Gap(NamedTuple):
    shard: int
    start: int
    end: float
    reason: str
    at: float

    def covers(self, place: Place) -> bool:
        return place.shard == self.shard and self.start <= place.offset < self.end


class Coverage(NamedTuple):
    """What a successful backup answers for."""

    acknowledged: Set[int]
    """The numbers of the records that were acknowledged before it began."""
    ended_at: float


@dataclass
class Reading:
    """What one reader got, in its order."""

    reader: str
    records: list[Seen] = field(default_factory=list)
    gaps: list[Gap] = field(default_factory=list)
    postponements: int = 0
    keys: Set[bytes] | None = None
    """Those of its key filter, if it has one."""

    def progress(self) -> int:
        return len(self.records) + self.postponements


class History:
    """Any thread may add records and check them."""

    def __init__(self, stream: Stream) -> None:
        self.stream = stream
        self.sent: list[Sent] = []
        self.growth_is_requested = threading.Event()
        self._retentions = [(-math.inf, stream.retention)]
        self._deleted_below: dict[int, int] = {}
        self._lock = threading.Lock()

    def add(self, key: bytes, size: int, at: float, deletes: bool = False, deliver_at: float | None = None) -> Sent:
        with self._lock:
            self.sent.append(Sent(len(self.sent), key, size, at, deletes, deliver_at))
            return self.sent[-1]

    def note_retention(self, retention: Retention, at: float) -> None:
        self._retentions.append((at, retention))

    def note_deletion(self, shard: int, below: int) -> None:
        """Has to precede the request, whose outcome may stay unknown."""
        self._deleted_below[shard] = max(below, self._deleted_below.get(shard, 0))

    def may_be_deleted(self, place: Place) -> bool:
        return place.offset < self._deleted_below.get(place.shard, 0)

    def shortest_age_seconds(self) -> int:
        return min(retention.age_seconds for _, retention in self._retentions)

    def written_bytes(self) -> int:
        return stored_bytes(self.sent)

    def missing(self, reading: Reading, first: int = 0) -> list[Sent]:
        """The acknowledged records from number `first` on that the reader has got neither at their place nor as a gap."""
        seen = set(reading.records)
        return [
            sent
            for sent in self.sent[first:]
            if sent.place is not None
            and (reading.keys is None or sent.key in reading.keys)
            and Seen(sent.place, sent.number) not in seen
            and not any(gap.covers(sent.place) for gap in reading.gaps)
        ]

    def acknowledged(self) -> set[int]:
        return {sent.number for sent in self.sent.copy() if sent.place is not None}

    def lacking(self, restored: Reading, coverage: Coverage) -> list[Sent]:
        """The records that a restore lacks, although its backup covers them and no retention or deletion could remove them."""
        seen = set(restored.records)
        kept_bytes = min(retention.bytes for _, retention in self._retentions)
        oldest_kept = coverage.ended_at - self.shortest_age_seconds()
        # By shard, and under None for the records whose shard is unknown.
        newer_bytes: Counter[int | None] = Counter()
        lacking = []
        for sent in reversed(self.sent.copy()):
            place = sent.place
            if place is not None and sent.number in coverage.acknowledged and Seen(place, sent.number) not in seen:
                is_kept = sent.at > oldest_kept and newer_bytes[place.shard] + newer_bytes[None] < kept_bytes
                if is_kept and not self.may_be_deleted(place):
                    lacking.append(sent)
            newer_bytes[None if place is None else place.shard] += stored_bytes([sent])
        return lacking[::-1]

    def check_delivery_order(self, reading: Reading) -> None:
        """A subscription that stays open repeats nothing."""
        latest: dict[int, int] = {}
        for seen in reading.records:
            if seen.place.offset <= latest.get(seen.place.shard, -1):
                raise self._broken(Promise.RECORDS, reading, f"got {seen} after offset {latest[seen.place.shard]}")
            latest[seen.place.shard] = seen.place.offset

    def check_stored_order(self, reading: Reading) -> None:
        """The offsets of each shard follow the order in which a single writer has sent the records."""
        if not self.stream.has_one_writer:
            return
        for former, later in itertools.pairwise(sorted(set(reading.records))):
            if former.place.shard == later.place.shard and former.number >= later.number:
                raise self._broken(Promise.RECORDS, reading, f"got {former} and {later}")

    def check_key_order(self, reading: Reading) -> None:
        """Apart from repeats, the records of each key come in the order in which the only writer has sent them."""
        latest: dict[bytes, Seen] = {}
        for seen in dict.fromkeys(reading.records):
            key = self.sent[seen.number].key
            if key in latest and latest[key].number > seen.number:
                raise self._broken(Promise.KEY_ORDER, reading, f"got {seen} after {latest[key]}, both with the key {key!r}")
            latest[key] = seen

    def check_places(self, reading: Reading) -> None:
        """Each record has one place, which is that of its receipt, and none was refused or aborted."""
        places: dict[int, Place] = {}
        for seen in reading.records:
            sent = self.sent[seen.number]
            if sent.is_refused:
                raise self._broken(Promise.REFUSALS, reading, f"got {seen}")
            if sent.is_aborted:
                raise self._broken(Promise.TRANSACTIONS, reading, f"got the aborted {seen}")
            place = places.setdefault(seen.number, sent.place or seen.place)
            if place != seen.place:
                promise = Promise.RECORDS if self.stream.deduplication_window is None else Promise.IDS
                raise self._broken(promise, reading, f"got {seen}, which is at {place} too")

    def check(self, reading: Reading, first: int = 0) -> None:
        """What holds for every reader that has read to the end, also if it gets records again or in any order."""
        self.check_places(reading)
        if missing := self.missing(reading, first):
            raise self._broken(Promise.RECORDS, reading, f"lacks {len(missing)} records, first {missing[0]}")
        for gap in reading.gaps:
            if gap.reason != "not_kept" or not self._explains(gap):
                raise self._broken(Promise.GAPS, reading, f"got {gap}")

    def may_have_record_in(self, gap: Gap) -> bool:
        return any(not sent.is_refused and (sent.place is None or gap.covers(sent.place)) for sent in self.sent)

    def wrong_keys(self, table: dict[bytes, int], certain: Set[int] | None = None) -> list[bytes]:
        """The keys for which `table` has neither the last certain record, nor an uncertain later one, by their numbers.

        By default, all acknowledged records are certain.
        """
        possible: dict[bytes, set[int | None]] = {key: {None} for key in table}
        for sent in self.sent:
            state = None if sent.deletes else sent.number
            if sent.place is not None and (certain is None or sent.number in certain):
                possible[sent.key] = {state}
            elif not sent.is_refused and not sent.is_aborted:
                possible.setdefault(sent.key, {None}).add(state)
        return [key for key, states in possible.items() if table.get(key) not in states]

    def _explains(self, gap: Gap) -> bool:
        """Whether a deletion, or a retention that the stream has had, may remove the newest record of the gap."""
        newest = next((sent for sent in reversed(self.sent) if sent.place is not None and gap.covers(sent.place)), None)
        if newest is None or (newest.place is not None and self.may_be_deleted(newest.place)):
            return True
        newer = [sent for sent in self.sent[newest.number + 1 :] if sent.at <= gap.at]
        newer_bytes = stored_bytes(sent for sent in newer if sent.place is None or sent.place.shard == gap.shard)
        retentions = [retention for since, retention in self._retentions if since <= gap.at]
        return any(newer_bytes >= retention.bytes or gap.at - newest.at >= retention.age_seconds for retention in retentions)

    def _broken(self, promise: Promise, reading: Reading, evidence: str) -> BrokenPromiseError:
        return BrokenPromiseError(promise, f"{reading.reader} of {self.stream.name} {evidence}")


def stored_bytes(records: Iterable[Sent]) -> int:
    """An upper limit of their size in the log."""
    return sum(sent.size + OVERHEAD_BYTES for sent in records if not sent.is_refused)
