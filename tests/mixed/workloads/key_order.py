"""A stream that may grow, with each kind of reader that gets a key's records in order.

Some lag, some are stopped, and in one group a key always fails.
"""

import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from random import Random

import felix

from history import History, Reading
from parts import Workload, draw_class
from promises import Promise
from scene import DELIVERY_TIMEOUT_SECONDS, PASSING_ERRORS, Scene
from streams import MIB, Retention, Stream
from traffic import Writer, expect_all, next_job, next_record, note_gap, note_record, patiently, read_log, with_many_keys

NAME = "key-order"
# Each key comes twice, so that a publisher has to keep the order of the records that a growth refuses.
BURST = with_many_keys(12, 20) * 2
BURST_PAUSE_SECONDS = 0.25
FILTERED_KEYS = frozenset(draft.key for draft in BURST[:3])
# After each record, while there are faults. That is about half the publisher's rate.
LAG_SECONDS = 0.02
RECORDS_PER_VISIT = 100
SESSION_TIMEOUT_SECONDS = 15
FAILING_KEY = BURST[0].key
RETRY_SECONDS = 0.5
JOBS_PER_MEMBER = 500


@dataclass(frozen=True)
class KeyOrder(Workload):
    stream_class: str
    shards: int
    keys_at_once: int = 1

    @classmethod
    def draw(cls, chance: Random) -> "KeyOrder":
        return cls(draw_class(chance), chance.randint(1, 3), chance.choice([1, 8]))

    def streams(self) -> list[Stream]:
        retention = Retention(2 * MIB)
        return [Stream(NAME, self.stream_class, self.shards, retention, has_groups=True, keeps_retention=True, may_grow=True)]

    def run(self, scene: Scene, ready: threading.Event) -> None:
        history = scene.histories[NAME]
        with scene.client() as client:
            readers = Readers(scene, client, self.keys_at_once)
            readers.start(Reading("the subscriber"), partial(readers.subscribe, 0))
            readers.start(Reading("the lagging subscriber"), partial(readers.subscribe, LAG_SECONDS))
            readers.start(Reading("the lagging key filter", keys=FILTERED_KEYS), partial(readers.subscribe, 4 * LAG_SECONDS))
            readers.start(Reading("the name that comes and goes"), partial(readers.resume, "visitor", 2))
            readers.start(Reading("the stopped name"), partial(readers.resume, "stopped", None))
            readers.start(Reading("the lagging ordered group"), partial(readers.work, "lagging", False))
            readers.start(Reading("the stopped ordered group"), partial(readers.work, "stopped", True))
            stuck = Reading("the group with a failing key")
            readers.start(stuck, readers.work_beside_failing_key)
            writer = Writer(scene, client, history)
            while len(history.sent) < RECORDS_PER_VISIT:
                writer.write_surely(BURST)
            scene.expect(Promise.RECORDS, readers.idle_complaint)
            ready.set()
            while not scene.calm.wait(BURST_PAUSE_SECONDS):
                writer.write(BURST)
            writer.write_surely(BURST)
            scene.expect(Promise.STUCK_KEYS, partial(self._held_up_complaint, history, stuck), stuck.progress)
            readers.key_is_mended.set()
            for reading in readers.readings:
                expect_all(scene, Promise.RECORDS, history, reading)
            readers.stop()
            for reading in (*readers.readings, read_log(client, history)):
                history.check_key_order(reading)
                history.check(reading)
        used = {sent.place.shard for sent in history.sent if sent.place is not None}
        scene.say(f"all readers of {NAME} have got {len(history.acknowledged())} records of {len(used)} shards in order")

    def _held_up_complaint(self, history: History, reading: Reading) -> str | None:
        """Added shards do not count, because they wait until the group has finished all keys before their parent's cut."""
        others = [sent for sent in history.missing(reading) if sent.key != FAILING_KEY]
        held_up = [sent for sent in others if sent.place is not None and sent.place.shard < self.shards]
        return f"{reading.reader} lacks {len(held_up)} records of other keys, first {held_up[0]}" if held_up else None


class Readers:
    """Each reader has a thread. When the faults have ended, all read as fast as they can."""

    def __init__(self, scene: Scene, client: felix.Client, keys_at_once: int) -> None:
        self.readings: list[Reading] = []
        self.key_is_mended = threading.Event()
        self._scene = scene
        self._client = client
        self._keys_at_once = keys_at_once
        self._threads: list[threading.Thread] = []
        self._done = threading.Event()

    def start(self, reading: Reading, read: Callable[[Reading], None]) -> None:
        self.readings.append(reading)
        self._threads.append(self._scene.spawn(f"{reading.reader} of {NAME}", partial(read, reading)))

    def idle_complaint(self) -> str | None:
        idle = [reading.reader for reading in self.readings if not reading.records]
        return f"{idle} have got no record of {NAME}" if idle else None

    def stop(self) -> None:
        self._done.set()
        for thread in self._threads:
            thread.join()

    def subscribe(self, lag_seconds: float, reading: Reading) -> None:
        keys = None if reading.keys is None else sorted(reading.keys)
        with self._client.subscribe(NAME, start="earliest", keys=keys, on_gap=partial(note_gap, reading)) as subscription:
            while not self._done.is_set():
                if (record := next_record(subscription)) is not None:
                    note_record(reading, record)
                    self._scene.calm.wait(lag_seconds)
        self._scene.histories[NAME].check_delivery_order(reading)

    def resume(self, name: str, away_seconds: float | None, reading: Reading) -> None:
        """Commits and leaves after each visit. Without a time, it stays away until the faults have ended."""
        subscribe = partial(self._client.subscribe, NAME, name=name, start="earliest", on_gap=partial(note_gap, reading))
        while not self._done.is_set():
            with patiently(subscribe) as subscription:
                goal = len(reading.records) + RECORDS_PER_VISIT
                while len(reading.records) < goal and not self._done.is_set():
                    if (record := next_record(subscription)) is not None:
                        note_record(reading, record)
                with suppress(*PASSING_ERRORS):
                    subscription.commit(DELIVERY_TIMEOUT_SECONDS)
            self._scene.calm.wait(away_seconds)

    def work(self, group: str, stops: bool, reading: Reading) -> None:
        """A member that `stops` leaves after its first job, until the faults have ended."""
        if stops:
            self._work_until(lambda: bool(reading.records), group, reading)
            self._scene.calm.wait()
        self._work_until(self._done.is_set, group, reading)

    def work_beside_failing_key(self, reading: Reading) -> None:
        """A new member takes over now and then. Only the jobs that succeed are noted."""
        # A stuck key forbids a growth, so the key works until that has begun.
        growth_is_requested = self._scene.histories[NAME].growth_is_requested
        while not self._done.is_set():
            member = self._join("stuck", 8, reading)
            goal = len(reading.records) + JOBS_PER_MEMBER
            while len(reading.records) < goal and not self._done.is_set():
                if (job := next_job(member)) is None:
                    continue
                if job.record.key == FAILING_KEY and not self.key_is_mended.is_set() and not growth_is_requested.is_set():
                    job.nack(delay=RETRY_SECONDS)
                else:
                    note_record(reading, job.record)
                    job.ack()
            with suppress(*PASSING_ERRORS):
                member.close(DELIVERY_TIMEOUT_SECONDS)

    def _join(self, group: str, keys_at_once: int, reading: Reading) -> felix.Member:
        join = partial(self._client.member, NAME, group, start="earliest", ordered=True, on_gap=partial(note_gap, reading))
        return patiently(lambda: join(keys_at_once=keys_at_once, session_timeout=SESSION_TIMEOUT_SECONDS))

    def _work_until(self, is_done: Callable[[], bool], group: str, reading: Reading) -> None:
        member = self._join(group, self._keys_at_once, reading)
        while not is_done():
            if (job := next_job(member)) is not None:
                note_record(reading, job.record)
                self._scene.calm.wait(LAG_SECONDS)
                job.ack()
        with suppress(*PASSING_ERRORS):
            member.close(DELIVERY_TIMEOUT_SECONDS)
