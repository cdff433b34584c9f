"""Backups of all streams throughout the faults, and at the end a restore into an empty cluster.

To show that groups skip nothing, a worker takes jobs from one stream and publishes their results to another.
"""

import threading
import time
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from random import Random

import felix

from backup_commands import Commands
from brokers import DEADLINE_SECONDS, running
from history import Coverage, History, Reading, number_of
from parts import Workload, draw_class
from promises import BrokenPromiseError, Promise
from resources import BROKER_FLAGS, check_logs
from scene import DELIVERY_TIMEOUT_SECONDS, PASSING_ERRORS, POLL_SECONDS, Scene
from streams import MIB, Retention, Stream
from traffic import Draft, Writer, next_job, note_gap, note_record, patiently, with_many_keys

JOBS = "backed-up-jobs"
RESULTS = "backed-up-results"
GROUP = "workers"
VALUE_BYTES = 12
JOBS_PER_BURST = 2
BURST_PAUSE_SECONDS = 0.25
# The worker stays this far behind, so that each backup has jobs without results.
WORK_SECONDS = 0.5
SESSION_TIMEOUT_SECONDS = 15


@dataclass(frozen=True)
class Backups(Workload):
    jobs_class: str
    results_class: str
    keep: str
    """With a short time, the runs prune."""
    timeout: str
    """With a short time, the runs fail during faults. With a long one, they wait."""
    new_brokers: int
    """A single one gets all streams as durable ones, which is quicker."""
    unread: tuple[str, ...] = ()
    """Streams that are restored, but would take too long to read."""
    pause_seconds: float = 2

    frequency = 0.5

    @classmethod
    def draw(cls, chance: Random) -> "Backups":
        return cls(
            draw_class(chance),
            draw_class(chance),
            keep=chance.choice(["5s", "7d"]),
            timeout=chance.choice(["5s", "60s"]),
            new_brokers=chance.choice([1, 3, 3]),
        )

    def streams(self) -> list[Stream]:
        return [
            Stream(JOBS, self.jobs_class, 1, Retention(2 * MIB), has_groups=True, keeps_retention=True, may_grow=True),
            Stream(RESULTS, self.results_class, 1, Retention(2 * MIB), keeps_retention=True, may_grow=True),
        ]

    def run(self, scene: Scene, ready: threading.Event) -> None:
        commands = Commands(scene.programs.cli, scene.brokers.folder / "backups")
        coverages = self._back_up_while_working(scene, commands, ready)
        commands.verify(scene.brokers)
        with running(scene.programs.broker, scene.brokers.folder / "restored", self.new_brokers, BROKER_FLAGS) as brokers:
            # So no record ages between the last backup and the checks.
            flags = ["--retention-age=7d", f"--timeout={DEADLINE_SECONDS}s"]
            commands.restore(brokers, *flags, *(["--class=durable"] if self.new_brokers == 1 else []))
            with Scene(scene.seed, brokers, scene.programs).client() as client:
                restored = {
                    name: read_restored(scene, client, scene.histories[name]) for name in coverages if name not in self.unread
                }
                for name, records in restored.items():
                    check_restored(scene.histories[name], coverages[name], records)
                check_jobs_come_again(scene, client, restored[JOBS], restored[RESULTS])
            check_logs(brokers)
        scene.say(f"{sum(map(len, restored.values()))} records of {len(restored)} streams are restored")

    def _back_up_while_working(self, scene: Scene, commands: Commands, ready: threading.Event) -> dict[str, Coverage]:
        """Returns what the last run covers of each stream that has a history. That run begins after the faults, and succeeds."""
        back_up = partial(commands.back_up, scene.brokers, f"--keep={self.keep}", f"--timeout={self.timeout}")
        histories = [history for history in scene.histories.values() if history.stream.has_logs()]
        coverages: dict[str, Coverage] = {}

        def last_run() -> str | None:
            acknowledged = {history.stream.name: history.acknowledged() for history in histories if history.sent}
            failure = back_up()
            coverages.update({name: Coverage(numbers, time.time()) for name, numbers in acknowledged.items()})
            return failure

        done = threading.Event()
        with scene.client() as client:
            writer = Writer(scene, client, scene.histories[JOBS])
            writer.write_surely(with_many_keys(JOBS_PER_BURST, VALUE_BYTES))
            Writer(scene, client, scene.histories[RESULTS]).write_surely([Draft(b"none", VALUE_BYTES)])
            threads = [
                scene.spawn(f"the publisher of {JOBS}", partial(publish_jobs, writer, done)),
                scene.spawn(f"the worker of {JOBS}", partial(work, scene, client, done)),
            ]
            ready.set()
            back_up()
            while not scene.calm.wait(self.pause_seconds):
                back_up()
            scene.expect(Promise.RECOVERY, last_run)
            done.set()
            for thread in threads:
                thread.join()
        return coverages


def publish_jobs(writer: Writer, done: threading.Event) -> None:
    while not done.wait(BURST_PAUSE_SECONDS):
        writer.write(with_many_keys(JOBS_PER_BURST, VALUE_BYTES))


def join(client: felix.Client, gaps: Reading) -> felix.Member:
    on_gap = partial(note_gap, gaps)
    return patiently(lambda: client.member(JOBS, GROUP, start="earliest", session_timeout=SESSION_TIMEOUT_SECONDS, on_gap=on_gap))


def work(scene: Scene, client: felix.Client, done: threading.Event) -> None:
    """A result has the number of its job as its key. The job is acknowledged only after its result."""
    writer = Writer(scene, client, scene.histories[RESULTS])
    member = join(client, Reading("the worker"))
    while not done.is_set():
        if (job := next_job(member)) is None:
            continue
        number = number_of(job.record.value)
        done.wait(scene.histories[JOBS].sent[number].at + WORK_SECONDS - time.time())
        while writer.write([Draft(b"%d" % number, VALUE_BYTES)]):
            time.sleep(POLL_SECONDS)
        job.ack()
    with suppress(*PASSING_ERRORS):
        member.close(DELIVERY_TIMEOUT_SECONDS)


def read_restored(scene: Scene, client: felix.Client, history: History) -> list[felix.Record]:
    """A table is read again if one of its deletions has expired meanwhile. The checks of the records judge all other gaps."""
    stream = history.stream
    records: list[felix.Record] = []

    def read() -> str | None:
        records.clear()
        gaps: list[felix.Gap] = []
        subscribe = partial(client.subscribe, stream.name, start="earliest", until_end=True, on_gap=gaps.append)
        with patiently(subscribe) as subscription:
            while (record := patiently(lambda: next(subscription, None))) is not None:
                records.append(record)
        if stream.deletion_seconds is not None and any(gap.reason == "not_kept" for gap in gaps):
            return f"each reader of the restored {stream.name} gets {gaps}"
        return None

    scene.expect(Promise.BACKUPS, read)
    return records


def check_restored(history: History, coverage: Coverage, records: list[felix.Record]) -> None:
    reading = Reading("a reader of the restored copy")
    table: dict[bytes, int] = {}
    for record in records:
        if record.deletes:
            table.pop(record.key or b"", None)
        else:
            table[record.key or b""] = number_of(record.value)
            note_record(reading, record)
            if record.value != history.sent[number_of(record.value)].value():
                raise BrokenPromiseError(Promise.BACKUPS, f"{record} of the restored {history.stream.name} has another value")
    history.check_places(reading)
    if history.stream.live_bytes:
        if wrong := history.wrong_keys(table, coverage.acknowledged):
            raise BrokenPromiseError(Promise.BACKUPS, f"the restored {history.stream.name} has wrong values for the keys {wrong}")
        return
    history.check_stored_order(reading)
    if history.stream.may_grow and history.stream.has_one_writer:
        history.check_key_order(reading)
    if lacking := history.lacking(reading, coverage):
        raise BrokenPromiseError(
            Promise.BACKUPS, f"the restored {history.stream.name} lacks {len(lacking)} records, first {lacking[0]}"
        )


def check_jobs_come_again(scene: Scene, client: felix.Client, jobs: list[felix.Record], results: list[felix.Record]) -> None:
    finished = {result.key for result in results}
    open_jobs = {number for job in jobs if b"%d" % (number := number_of(job.value)) not in finished}
    reading = Reading("the restored group")
    member = join(client, reading)

    def complaint() -> str | None:
        while open_jobs and (job := next_job(member)) is not None:
            open_jobs.discard(number_of(job.record.value))
            note_record(reading, job.record)
            job.ack()
        return f"the restored group skips the jobs {sorted(open_jobs)}, whose results are not restored" if open_jobs else None

    scene.expect(Promise.BACKUPS, complaint, reading.progress)
    with suppress(*PASSING_ERRORS):
        member.close(DELIVERY_TIMEOUT_SECONDS)
