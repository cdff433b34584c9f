"""Publishing and reading with Felix's client, which notes all outcomes in a history."""

import math
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import datetime, timezone
from functools import partial
from typing import NamedTuple, TypeVar

import felix

from history import Gap, History, Place, Reading, Seen, number_of
from promises import Promise
from scene import PASSING_ERRORS, POLL_SECONDS, Scene

T = TypeVar("T")


class Draft(NamedTuple):
    key: bytes
    size: int = 0
    deletes: bool = False
    deliver_at: float | None = None


def with_many_keys(count: int, size: int, deliver_at: float | None = None) -> list[Draft]:
    return [Draft(b"%d" % key, size, deliver_at=deliver_at) for key in range(count)]


class Writer:
    """The only publisher of a stream."""

    def __init__(self, scene: Scene, client: felix.Client, history: History) -> None:
        self._scene = scene
        self._history = history
        self._publisher = client.publisher(history.stream.name)

    def write(self, drafts: Iterable[Draft]) -> str | None:
        """Sends the records together, and waits for their outcomes. Returns one of their errors, if there are any."""
        pending = []
        for draft in drafts:
            sent = self._history.add(draft.key, draft.size, time.time(), draft.deletes, draft.deliver_at)
            if draft.deletes:
                pending.append((sent, self._publisher.send_deletion(draft.key)))
            else:
                deliver_at = None if draft.deliver_at is None else as_datetime(draft.deliver_at)
                pending.append((sent, self._publisher.send(sent.value(), key=draft.key, deliver_at=deliver_at)))
        failure = None
        for sent, ack in pending:
            try:
                receipt = ack.result()
                sent.place = Place(receipt.shard, receipt.offset)
            except PASSING_ERRORS as error:
                sent.is_refused = isinstance(error, felix.RetryError)
                failure = f"a record of {self._history.stream.name} fails with {error!r}"
        return failure

    def write_surely(self, drafts: list[Draft]) -> None:
        """Repeats the records until all are acknowledged. No fault may be in force."""
        self._scene.expect(Promise.RECOVERY, partial(self.write, drafts))


def as_datetime(seconds: float) -> datetime:
    return datetime.fromtimestamp(seconds, timezone.utc)


def patiently(call: Callable[[], T]) -> T:
    """Repeats a call for as long as its errors say that it may succeed later."""
    while True:
        with suppress(*PASSING_ERRORS):
            return call()
        time.sleep(POLL_SECONDS)


def next_record(subscription: felix.Subscription) -> felix.Record | None:
    try:
        return subscription.receive(POLL_SECONDS)
    except PASSING_ERRORS:
        return None


def next_job(member: felix.Member) -> felix.Job | None:
    try:
        return member.receive(POLL_SECONDS)
    except PASSING_ERRORS:
        return None


def note_record(reading: Reading, record: felix.Record) -> None:
    reading.records.append(Seen(Place(record.shard, record.offset), number_of(record.value)))


def note_gap(reading: Reading, gap: felix.Gap) -> None:
    reading.gaps.append(Gap(gap.shard, gap.start, math.inf if gap.end is None else gap.end, gap.reason, time.time()))


def expect_all(scene: Scene, promise: Promise, history: History, reading: Reading, first: int = 0) -> None:
    """Waits until a reader in another thread has got each acknowledged record from number `first` on, or a gap."""

    def complaint() -> str | None:
        missing = history.missing(reading, first)
        if not missing:
            return None
        return f"{reading.reader} of {history.stream.name} lacks {len(missing)} records, first {missing[0]}"

    scene.expect(promise, complaint, reading.progress)


def read_log(client: felix.Client, history: History) -> Reading:
    """What a new subscription gets from offset 0 to the end."""
    reading = Reading("a late reader")
    subscribe = partial(client.subscribe, history.stream.name, start=0, until_end=True, on_gap=partial(note_gap, reading))
    with patiently(subscribe) as subscription:
        while (record := patiently(lambda: next(subscription, None))) is not None:
            note_record(reading, record)
    history.check_delivery_order(reading)
    return reading
