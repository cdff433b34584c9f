"""Jobs for now and for later, and a shared group whose members postpone and fail some, and are replaced every few seconds."""

import threading
import time
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import ClassVar, Literal

import felix

from history import History, Reading, number_of
from parts import Workload, draw_class
from promises import BrokenPromiseError, Promise
from scene import DELIVERY_TIMEOUT_SECONDS, PASSING_ERRORS, POLL_SECONDS, Scene
from streams import MIB, Retention, Stream
from traffic import Draft, Writer, as_datetime, expect_all, note_gap, note_record, patiently, read_log, with_many_keys

BURST_PAUSE_SECONDS = 0.5
JOBS_PER_BURST = 8
VALUE_BYTES = 12
MEMBER_STAY_SECONDS = 4
SESSION_TIMEOUT_SECONDS = 15
# A broker stores a postponement as a delay on its own clock.
CLOCK_TOLERANCE_SECONDS = 0.5


@dataclass(frozen=True)
class Backlog:
    """The jobs that precede the steady ones."""

    count: int = 0
    is_due: bool = True
    """Whether their time comes within the run."""
    postponed_until: float | None = None
    """The time to which the members postpone them."""


@dataclass(frozen=True)
class Jobs(Workload):
    stream_class: str
    shards: int = 3
    longest_delay_seconds: float = 2
    transport: Literal["udp", "auto"] = field(default="udp", kw_only=True)

    name: ClassVar[str] = "jobs"

    @classmethod
    def draw(cls, chance: Random) -> "Jobs":
        return cls(draw_class(chance), chance.randint(1, 3), chance.choice([2, 20]))

    def streams(self) -> list[Stream]:
        return [Stream(self.name, self.stream_class, self.shards, Retention(2 * MIB), has_groups=True, may_grow=True)]

    def publish_backlog(self, scene: Scene, history: History) -> Backlog:
        return Backlog()

    def run(self, scene: Scene, ready: threading.Event) -> None:
        history = scene.histories[self.name]
        chance = Random(f"{scene.seed} {self.name}")
        with scene.client(self.transport) as client:
            writer = Writer(scene, client, history)
            backlog = self.publish_backlog(scene, history)
            not_due = 0 if backlog.is_due else backlog.count
            group = Group(history, client, self.longest_delay_seconds, backlog)
            worker = scene.spawn(f"the member of {self.name}", group.work)
            # The group has to pass the whole backlog to get these.
            writer.write_surely(with_many_keys(JOBS_PER_BURST, VALUE_BYTES))
            expect_all(scene, Promise.JOBS_COME, history, group.finished, backlog.count)
            ready.set()
            while not scene.calm.wait(BURST_PAUSE_SECONDS):
                writer.write(self._burst(chance))
            writer.write_surely(with_many_keys(JOBS_PER_BURST, VALUE_BYTES))
            expect_all(scene, Promise.JOBS_COME, history, group.finished, not_due)
            group.done.set()
            worker.join()
            history.check(group.finished, not_due)
            log = read_log(client, history)
            history.check_stored_order(log)
            history.check(log)

    def _burst(self, chance: Random) -> list[Draft]:
        times = [
            chance.choice([None, time.time() + chance.uniform(0, self.longest_delay_seconds)]) for _ in range(JOBS_PER_BURST)
        ]
        return [Draft(b"%d" % key, VALUE_BYTES, deliver_at=deliver_at) for key, deliver_at in enumerate(times)]


class Group:
    """Of the jobs after the backlog, it postpones each fifth, and fails each seventh once."""

    def __init__(self, history: History, client: felix.Client, delay_seconds: float, backlog: Backlog) -> None:
        self.finished = Reading("the group")
        self.done = threading.Event()
        self._history = history
        self._client = client
        self._delay_seconds = delay_seconds
        self._backlog = backlog
        self._postponed_until: dict[int, float] = {}
        self._confirmed: set[int] = set()

    def work(self) -> None:
        while not self.done.is_set():
            began = time.monotonic()
            member = patiently(self._join)
            postponed = self._stay(member)
            try:
                member.close(DELIVERY_TIMEOUT_SECONDS)
            except PASSING_ERRORS:
                continue
            # Only `close` confirms a postponement. That of a member which may have been lost has no effect.
            if time.monotonic() - began < SESSION_TIMEOUT_SECONDS:
                self._confirmed |= postponed

    def _join(self) -> felix.Member:
        return self._client.member(
            self._history.stream.name,
            "workers",
            start="earliest",
            session_timeout=SESSION_TIMEOUT_SECONDS,
            on_gap=partial(note_gap, self.finished),
        )

    def _stay(self, member: felix.Member) -> set[int]:
        """Returns the numbers of the jobs that it has postponed."""
        postponed = set()
        end = time.monotonic() + MEMBER_STAY_SECONDS
        while time.monotonic() < end and not self.done.is_set():
            try:
                job = member.receive(POLL_SECONDS)
            except PASSING_ERRORS:
                continue
            number = number_of(job.record.value)
            now = time.time()
            self._check_time(job, number, now)
            until = self._time_for(number, now)
            if until is not None and now < until and self._postpone(job, number, until):
                postponed.add(number)
            elif number >= self._backlog.count and number % 7 == 0 and job.attempt == 1:
                job.nack(0.5)
            else:
                note_record(self.finished, job.record)
                job.ack()
        return postponed

    def _time_for(self, number: int, now: float) -> float | None:
        """The time to which the job is postponed, if it is one of those."""
        if number < self._backlog.count:
            return self._backlog.postponed_until
        if number % 5 == 0:
            return self._postponed_until.get(number, now + self._delay_seconds)
        return None

    def _postpone(self, job: felix.Job, number: int, until: float) -> bool:
        """Returns False after a refusal that the limit of postponed jobs or the retention explains."""
        try:
            job.postpone(as_datetime(until))
        except felix.FelixError as error:
            is_at_limit = error.code == "Overloaded" and self._backlog.postponed_until is not None
            if is_at_limit or until - self._history.sent[number].at >= self._history.shortest_age_seconds():
                return False
            raise
        self._postponed_until[number] = until
        self.finished.postponements += 1
        return True

    def _check_time(self, job: felix.Job, number: int, now: float) -> None:
        due = self._history.sent[number].deliver_at or 0
        if number in self._confirmed:
            due = max(due, self._postponed_until[number])
        if now < due - CLOCK_TOLERANCE_SECONDS:
            how = "after a confirmed postponement" if number in self._confirmed else "despite its deliver_at"
            raise BrokenPromiseError(
                Promise.JOBS_WAIT, f"{job} of {self._history.stream.name} came {due - now:.1f} s early, {how}"
            )
