"""Members of one group as processes, and the history of their partitions and records.

The command line of a member is NAME BOOTSTRAP GROUP PROTOCOL ASSIGNOR SUBSCRIPTION INSTANCE. ASSIGNOR and INSTANCE may be empty,
and a SUBSCRIPTION that begins with `^` is a pattern. It prints "NAME assigned|revoked|read TOPIC PARTITION VALUE" until SIGTERM.
All members append to one file, which so has the order of their events.
"""

import os
import signal
import subprocess
import sys
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from confluent_kafka import Producer

from brokers import DEADLINE_SECONDS, Brokers, wait_for
from clients import DRIVERS, java
from processes import Command, started

GROUP = "billing"

Partition = tuple[str, int]


class History:
    """Fails at a partition with two holders, and at a record that is read before an earlier one. Values count from 0."""

    def __init__(self, lines: list[str]) -> None:
        self.holders: dict[Partition, str] = {}
        self.read: Counter[Partition] = Counter()
        self.revocations: Counter[str] = Counter()
        self.repeats = 0
        for line in lines:
            self._take(line)

    def shares(self) -> Counter[str]:
        return Counter(self.holders.values())

    def _take(self, line: str) -> None:
        name, event, *rest = line.split()
        if event == "ended":
            self.holders = {partition: holder for partition, holder in self.holders.items() if holder != name}
            return
        partition = (rest[0], int(rest[1]))
        if event == "assigned":
            self.holders.setdefault(partition, name)
        assert self.holders.get(partition) == name, f"{line}, but the holder is {self.holders.get(partition)}"
        if event == "revoked":
            del self.holders[partition]
            self.revocations[name] += 1
        elif event == "read" and int(rest[2]) < self.read[partition]:
            self.repeats += 1
        elif event == "read":
            assert int(rest[2]) == self.read[partition], f"{line}, but nobody has read {self.read[partition]}"
            self.read[partition] += 1


class Group(ExitStack):
    """Each partition gets new records for as long as a method waits."""

    def __init__(self, brokers: Brokers) -> None:
        super().__init__()
        self.brokers = brokers
        self._path = brokers.folder / "history"
        self._file = self.enter_context(self._path.open("a"))
        self._members: dict[str, subprocess.Popen[str]] = {}
        self._sent: Counter[Partition] = Counter()
        self._producer = Producer({"bootstrap.servers": brokers.bootstrap(), "enable.idempotence": True, "log_level": 2})

    def put_topic(self, topic: str, partitions: int) -> None:
        """Creates it, or lets it grow."""
        self.brokers.create_stream(topic, {"class": "quorum", "shards": partitions, "partitioner": "kafka"})
        wait_for("the partitions", lambda: len(self._producer.list_topics(topic).topics[topic].partitions) == partitions)
        for index in range(partitions):
            self._sent.setdefault((topic, index), 0)

    def start(
        self, name: str, client: str, subscription: str, *, protocol: str = "consumer", assignor: str = "", instance: str = ""
    ) -> None:
        command = [*program_of(client), name, self.brokers.bootstrap(), GROUP, protocol, assignor, subscription, instance]
        self._members[name] = self.enter_context(started(command, self._file, sys.stderr))

    def stop(self, name: str, how: signal.Signals = signal.SIGTERM) -> None:
        member = self._members.pop(name)
        member.send_signal(how)
        assert member.wait(DEADLINE_SECONDS) == (0 if how == signal.SIGTERM else -how)
        print(name, "ended", file=self._file, flush=True)

    def history(self) -> History:
        assert all(member.poll() is None for member in self._members.values()), "a member has ended"
        return History(self._path.read_text().split("\n")[:-1])

    def flush(self) -> int:
        """Returns the number of all records, once they are stored."""
        assert self._producer.flush(DEADLINE_SECONDS) == 0
        return self._sent.total()

    def wait_until(self, what: str, holds: Callable[[History], bool]) -> History:
        def probe() -> History | None:
            for (topic, index), value in self._sent.items():
                self._producer.produce(topic, str(value).encode(), partition=index)
            self._sent.update(list(self._sent))
            self._producer.poll(0)
            history = self.history()
            return history if holds(history) else None

        return wait_for(what, probe)

    def settle(self, **shares: int) -> History:
        """Waits until the members have these numbers of partitions, and have read a new record in each."""
        self.wait_until(f"the shares {shares}", lambda history: history.shares() == Counter(shares))
        sent = self._sent.copy()
        return self.wait_until("new records", lambda history: all(history.read[each] > count for each, count in sent.items()))


def program_of(client: str) -> Command:
    if client == "java":
        return [*java(), "-Xmx128m", DRIVERS / "Member.java"]
    if client == "franz-go":
        return [Path(os.environ["KAFKA_GO"], "driver"), "member"]
    return [sys.executable, DRIVERS / "member.py"]
