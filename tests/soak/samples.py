"""The file of a run, with a line of JSON for each event. Verdict and graphs need nothing else."""

import json
import threading
import time
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import IO

# Pairs of the seconds since the start and a value.
Series = list[tuple[float, float]]


@dataclass
class Run:
    seconds: float = 0
    rate: int = 0
    highest_rate: int | None = None
    series: dict[str, dict[str, Series]] = field(default_factory=dict)
    """By measure, and then by the broker or load that it belongs to."""
    failures: list[str] = field(default_factory=list)
    has_ended: bool = False


def parse(lines: Iterable[str]) -> Run:
    run = Run()
    # A run that goes on, or was killed, may have written half of a line.
    for event in (json.loads(line) for line in lines if line.endswith("\n")):
        if "plan" in event:
            run = Run(**event["plan"])
        if "failure" in event:
            run.failures.append(f"at {event['at']:.0f} s, {event['source']}: {event['failure']}")
        for measure, value in event.get("values", {}).items():
            run.series.setdefault(measure, {}).setdefault(event["source"], []).append((event["at"], value))
        run.has_ended |= "ended" in event
    return run


class Recorder:
    """Writes each event at once. Any thread may call it. The run's time begins with it."""

    def __init__(self, file: IO[str], seconds: float, rate: int, highest_rate: int | None) -> None:
        self._file = file
        self._lock = threading.Lock()
        self._began = time.monotonic()
        self._write(plan={"seconds": seconds, "rate": rate, "highest_rate": highest_rate})

    def now(self) -> float:
        return time.monotonic() - self._began

    def sample(self, source: str, **values: float) -> None:
        self._write(source=source, values={measure: round(value, 2) for measure, value in values.items()})

    def fail(self, source: str, error: Exception) -> None:
        failure = f"{type(error).__name__}: {error}"
        print(f"at {self.now():.0f} s, {source}: {failure}", flush=True)
        self._write(source=source, failure=failure)

    def end(self) -> None:
        self._write(ended=True)

    def _write(self, **event: object) -> None:
        with self._lock:
            print(json.dumps({"at": round(self.now(), 1)} | event, separators=(",", ":")), file=self._file, flush=True)
