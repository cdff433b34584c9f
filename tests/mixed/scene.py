"""What all parts of a run share: the brokers, the streams' histories, the faults in force, and the threads."""

import threading
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from queue import SimpleQueue
from typing import Literal, NamedTuple

import felix

from brokers import DEADLINE_SECONDS, Brokers
from history import History
from promises import BrokenPromiseError, Promise
from streams import Stream

POLL_SECONDS = 0.2
# Shorter than some faults, so that records fail with each kind of error.
DELIVERY_TIMEOUT_SECONDS = 10
# After these errors a program tries again.
PASSING_ERRORS = (felix.RetryError, felix.UnknownOutcomeError, felix.WaitTimeoutError)


class Programs(NamedTuple):
    broker: Path
    cli: Path


class Scene:
    def __init__(self, seed: str, brokers: Brokers, programs: Programs) -> None:
        self.seed = seed
        self.brokers = brokers
        self.programs = programs
        self.codec = "none"
        """That of all streams that can have one."""
        self.kafka_codec = "none"
        """That of librdkafka's producers."""
        self.histories: dict[str, History] = {}
        self.stopped: frozenset[int] = frozenset()
        """The brokers that a fault has ended or paused, until they serve again."""
        self.full: frozenset[int] = frozenset()
        """The brokers whose volumes a fault fills."""
        self.checks_during_faults: list[Callable[[], None]] = []
        """The faults of each step last until all of these have returned."""
        self.calm = threading.Event()
        """Is set when the last fault has ended."""
        self._outcomes: SimpleQueue[Exception | None] = SimpleQueue()
        self._began = time.monotonic()

    def say(self, text: str) -> None:
        """The brokers' logs have the time of day in UTC too."""
        print(f"{time.strftime('%T', time.gmtime())} {time.monotonic() - self._began:5.1f} s  {text}\n", end="", flush=True)

    def create(self, stream: Stream) -> None:
        self.brokers.create_stream(stream.name, stream.spec(self.codec))
        self.histories[stream.name] = History(stream)

    def update(self, stream: Stream) -> None:
        # Without the field, the stream would keep its codec.
        spec: dict[str, object] = {"compression": "none", **stream.spec(self.codec)}
        self.brokers.call("PUT", f"streams/{stream.name}", {"owner": "test", "spec": spec})

    @contextmanager
    def client(self, transport: Literal["udp", "tcp", "auto"] = "udp") -> Iterator[felix.Client]:
        """An exception leaves the client open. Closing it would make other threads raise first, and hide the cause."""
        client = self.connect(transport)
        yield client
        client.close()

    def connect(self, transport: Literal["udp", "tcp", "auto"] = "udp") -> felix.Client:
        return felix.Client(
            [self.brokers.address(number, "quic") for number in self.brokers.numbers],
            ca_file=self.brokers.ca,
            connect_timeout=DEADLINE_SECONDS,
            delivery_timeout=DELIVERY_TIMEOUT_SECONDS,
            transport=transport,
        )

    def spawn(self, name: str, work: Callable[[], object]) -> threading.Thread:
        """Runs `work` in a thread. If it raises, the run fails."""
        thread = threading.Thread(target=self._succeeds, args=(name, work), name=name, daemon=True)
        thread.start()
        return thread

    def outcome_of(self, play: Callable[[], None]) -> Exception | None:
        """Waits until `play` has returned, or until any thread has raised."""

        def run() -> None:
            if self._succeeds("the plan", play):
                self._outcomes.put(None)
            # The kernel kills a broker when the thread that has started it ends.
            threading.Event().wait()

        self.spawn("the plan", run)
        return self._outcomes.get()

    def expect(self, promise: Promise, complaint: Callable[[], str | None], progress: Callable[[], int] = lambda: 0) -> None:
        """Waits until `complaint` returns nothing. The promise is broken if that takes too long without any `progress`."""
        deadline = time.monotonic() + DEADLINE_SECONDS
        reached = progress()
        while text := complaint():
            if progress() > reached:
                deadline = time.monotonic() + DEADLINE_SECONDS
                reached = progress()
            if time.monotonic() > deadline:
                raise BrokenPromiseError(promise, f"after {DEADLINE_SECONDS} s, {text}")
            time.sleep(POLL_SECONDS)

    def _succeeds(self, name: str, work: Callable[[], object]) -> bool:
        try:
            work()
            return True
        except felix.FelixError:
            self._outcomes.put(BrokenPromiseError(Promise.CLIENTS, f"{name} has raised\n{traceback.format_exc()}"))
        except Exception as error:
            self._outcomes.put(error)
        return False
