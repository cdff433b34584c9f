"""One client on one broker, and what its program sees there."""

import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

import group_members
import transactors
from brokers import DEADLINE_SECONDS
from processes import Command
from transactors import Transactor, committed_offset, committed_values

# Confluent's client for Rust takes minutes to compile, so only this comparison has it.
RUST = "confluent-rust"


class Scene:
    """Its topic, its group and its transactional id are all called `name`."""

    def __init__(self, client: str, name: str, address: str, folder: Path) -> None:
        self.client = client
        self.name = name
        self.address = address
        self.log = folder / f"{name}-{address}.log"
        self.settings: dict[str, Any] = {"bootstrap.servers": address, "log_level": 2}
        self.seen: dict[str, str] = {}
        # Why the scenario could not go on.
        self.failure = ""
        self._last_marker = 0

    def see(self, step: str, value: object) -> None:
        assert step not in self.seen, f"two steps are called '{step}'"
        self.seen[step] = str(value)

    def attempt(self, step: str, producer: Transactor, *calls: str) -> None:
        error = producer.attempt(*calls)
        self.see(step, "ok" if error is None else kind_of(error))

    def see_results(self, step: str = "results") -> None:
        """Waits until no transaction is open in the topic. A negative value marks the topic's end."""
        self._last_marker -= 1
        self.write(self.name, self._last_marker)
        values = [value for value in committed_values(self.settings, self.name, self._last_marker) if value >= 0]
        self.see(step, f"records {values}, offset {committed_offset(self.settings, self.name)}")

    @contextmanager
    def producer(self) -> Iterator[Transactor]:
        program = [os.environ["KAFKA_RUST"], "transactor"] if self.client == RUST else transactors.program_of(self.client)
        command = [*program, self.client, self.address, "", self.name]
        pipe = subprocess.PIPE
        with self.log.open("a") as log, subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=log, bufsize=0) as process:
            try:
                yield Transactor(process)
            finally:
                process.kill()

    def member_program(self) -> Command:
        return [os.environ["KAFKA_RUST"], "member"] if self.client == RUST else group_members.program_of(self.client)

    def create(self, topic: str) -> None:
        admin = AdminClient(self.settings)
        admin.create_topics([NewTopic(topic, 1)])[topic].result()
        # Not every client waits for a new partition to open.
        self.write(topic, 0)

    def write(self, topic: str, value: int) -> None:
        errors: list[object] = []
        producer = Producer(self.settings)
        producer.produce(topic, str(value), on_delivery=lambda error, _: errors.append(error))
        producer.flush(DEADLINE_SECONDS)
        assert errors == [None], errors


def kind_of(error: str) -> str:
    """Keeps the call, and the names of classes and error codes. The rest has ids, addresses and the broker's words."""
    call, _, message = error.partition(": ")
    names = re.findall(r"\b(?:[A-Z][a-z]+){2,}\b|\b[A-Z]*_[A-Z_]+\b|\bFATAL\b", message)
    return f"{call}: {' '.join(dict.fromkeys(names)) or re.sub('[0-9]+', 'N', message)}"
