"""What clients have seen during faults, and the check of that against the final log."""

import threading
from collections import Counter
from typing import NamedTuple


class Record(NamedTuple):
    partition: int
    offset: int
    value: str
    """The producer's name and a number, which rises in each partition."""

    def producer(self) -> str:
        return self.value.split()[0]

    def number(self) -> int:
        return int(self.value.split()[1])


class History:
    """Any thread may add to it."""

    def __init__(self, idempotent: set[str]) -> None:
        self._idempotent = idempotent
        self._lock = threading.Lock()
        self._acknowledged: list[Record] = []
        self._consumed: set[Record] = set()
        self._commits: dict[int, int] = {}
        self._lost_commits: list[str] = []
        self._steps: Counter[tuple[str, int]] = Counter()

    def acknowledge(self, record: Record) -> None:
        with self._lock:
            self._acknowledged.append(record)
            self._steps[record.producer(), record.partition] += 1

    def consume(self, record: Record) -> None:
        with self._lock:
            self._consumed.add(record)
            self._steps["members", record.partition] += 1

    def commit(self, partition: int, offset: int) -> None:
        with self._lock:
            self._commits[partition] = offset
            self._steps["commits", partition] += 1

    def read_commits(self, told: dict[int, int]) -> None:
        """Takes what a coordinator has told after all commits so far."""
        with self._lock:
            self._lost_commits += [
                f"{told[partition]} after {offset} in partition {partition}"
                for partition, offset in self._commits.items()
                if told[partition] < offset
            ]

    def steps(self) -> Counter[tuple[str, int]]:
        """How often each kind of client has succeeded in each partition."""
        with self._lock:
            return self._steps.copy()

    def has_consumed(self, log: list[Record]) -> bool:
        with self._lock:
            return self._consumed.issuperset(log)

    def violations(self, log: list[Record]) -> list[str]:
        """Each broken promise with its first cases. `log` has the records of each partition in their order."""
        latest: dict[tuple[str, int], int] = {}
        disordered = []
        for record in log:
            key = (record.producer(), record.partition)
            if record.producer() in self._idempotent and record.number() != latest.get(key, -1) + 1:
                disordered.append(record)
            latest[key] = record.number()
        with self._lock:
            found: dict[str, list[Record] | list[str]] = {
                "acknowledged records are not at their offset": sorted(set(self._acknowledged) - set(log)),
                "records of idempotent producers are repeated or out of order": disordered,
                "records were consumed that the log lacks": sorted(self._consumed - set(log)),
                "a coordinator has told an offset below an acknowledged commit": self._lost_commits,
            }
            return [f"{len(cases)} times, {what}: {cases[:5]}" for what, cases in found.items() if cases]
