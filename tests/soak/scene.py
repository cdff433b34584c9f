"""What a load needs to run in rounds, and to begin again after a failure."""

import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import count

from brokers import Brokers
from clients import felix
from samples import Recorder

MAX_ATTEMPTS = 30
RETRY_SECONDS = 5
# Short runs have shorter pauses, so that each sixth has a few rounds.
LEAST_ROUNDS = 30


@dataclass
class Scene:
    """Each load has its own."""

    name: str
    brokers: Brokers
    recorder: Recorder
    seconds: float
    ending: threading.Event
    attempt: int = 0
    stream: str | None = None
    finished_rounds: int = 0

    def run(self, load: Callable[["Scene"], None]) -> None:
        """A failure is recorded, and the load begins again, so that the rest of the run still shows whether anything creeps."""
        while self.attempt < MAX_ATTEMPTS:
            self.attempt += 1
            try:
                load(self)
                return
            except Exception as error:
                self.recorder.fail(self.name, error)
            if self.ending.wait(RETRY_SECONDS):
                return

    def new_stream(self, spec: dict[str, object]) -> str:
        """Each attempt has its own, since it is unknown what a failed one has stored."""
        if self.stream:
            former, self.stream = self.stream, None
            # Its files would look like a leak.
            felix(self.brokers, "streams", "delete", former, "--yes")
        name = f"{self.name}-{self.attempt}"
        self.brokers.create_stream(name, {"class": "quorum", "ringBytes": 1 << 20} | spec)
        self.stream = name
        return name

    def rounds(self, pause_seconds: float) -> Iterator[int]:
        """Counts until the end of the run, and records each round that the caller has finished."""
        for number in count():
            yield number
            self.finished_rounds += 1
            self.recorder.sample(self.name, rounds=self.finished_rounds)
            if self.ending.wait(min(pause_seconds, self.seconds / LEAST_ROUNDS)):
                return
