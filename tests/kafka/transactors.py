"""Runs the transactional producer of a client, one call at a time.

Each `transactor` in `drivers` has the command line CLIENT BOOTSTRAP CA TOPIC, and connects without TLS if CA is empty. Its
transactional id and its group are named like the topic. It answers each line of its input with "ok", or with an error:

- `begin`, `commit` and `abort`.
- `send VALUE` makes the value the key too, and waits for the ack.
- `queue VALUE` leaves that wait to the commit. In the clients for Go, it is the same as `send`. kafkajs sends no key.
- `offset NUMBER` adds the group's offset in partition 0 to the transaction.

With the variable KAFKA_IMPATIENT, Java, librdkafka and kafkajs give up on a record within seconds.
KAFKA_TRANSACTION_TIMEOUT_MS sets that timeout in Java and in the clients for Python. With KAFKA_TOKEN, they log in with SASL.
"""

import os
import select
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, TopicPartition

from brokers import DEADLINE_SECONDS
from clients import DRIVERS, PLATFORMATIC, java, platformatic
from processes import Command

# kafka-go has no transactional producer.
PRODUCERS = ("librdkafka", "aiokafka", "kafka-python", "java-3", "java-4", "franz-go", "sarama", "kafkajs")


class HungCallError(AssertionError):
    """A call of the client does not return."""


def librdkafka_and(*others: str) -> list[Any]:
    """Parameters of a test, of which only the first is in the quick suite."""
    return ["librdkafka", *(pytest.param(client, marks=pytest.mark.long) for client in others if client != "librdkafka")]


@dataclass(frozen=True)
class Transactor:
    process: "subprocess.Popen[bytes]"

    def attempt(self, *calls: str, seconds: float = DEADLINE_SECONDS) -> str | None:
        """Stops at the first error, and returns it."""
        assert self.process.stdin
        assert self.process.stdout
        for call in calls:
            self.process.stdin.write(f"{call}\n".encode())
            if not select.select([self.process.stdout], [], [], seconds)[0]:
                raise HungCallError(f"'{call}' does not return")
            answer = self.process.stdout.readline().decode().strip()
            if not answer:
                raise EOFError(f"the producer has ended at '{call}'")
            if answer != "ok":
                return f"{call}: {answer}"
        return None

    def do(self, *calls: str) -> None:
        error = self.attempt(*calls)
        assert error is None, error


@contextmanager
def transactor(
    client: str, bootstrap: str, topic: str, ca: Path | str = "", impatient: bool = False, quiet: bool = False
) -> Iterator[Transactor]:
    command = [*program_of(client), client, bootstrap, ca, topic]
    variables = os.environ | ({"KAFKA_IMPATIENT": "1"} if impatient else {})
    log = subprocess.DEVNULL if quiet else None
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, bufsize=0, env=variables
    ) as process:
        try:
            yield Transactor(process)
        finally:
            process.kill()


def program_of(client: str) -> Command:
    if client in ("java-3", "java-4"):
        return [*java(client), DRIVERS / "Transactor.java"]
    if client in ("franz-go", "sarama"):
        return [Path(os.environ["KAFKA_GO"], "driver"), "transactor"]
    if client in PLATFORMATIC:
        return [*platformatic(client), "transactor"]
    if client == "kafkajs":
        return ["node", DRIVERS / "transactor.js"]
    return [sys.executable, DRIVERS / "transactor.py"]


def committed_offset(settings: dict[str, Any], topic: str) -> int:
    """Waits while a transaction has an offset of the group. It is negative if there is none."""
    with closing(Consumer(settings | {"group.id": topic})) as consumer:
        return consumer.committed([TopicPartition(topic, 0)], DEADLINE_SECONDS)[0].offset


def committed_values(settings: dict[str, Any], topic: str, last: int) -> list[int]:
    """What a consumer with read_committed gets from partition 0, up to the value `last`."""
    values: list[int] = []
    with closing(Consumer(settings | {"group.id": "reader", "enable.auto.commit": False, "fetch.wait.max.ms": 50})) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        while last not in values:
            record = consumer.poll(DEADLINE_SECONDS)
            assert record is not None, f"a consumer gets only {values}"
            assert record.error() is None, record.error()
            values.append(int(record.value() or b""))
    return values
