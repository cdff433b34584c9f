"""Idempotent producers go on after a pause in which they lost their connections, and their shards forgot them.

A restart of each broker and a crowd of other producers stand for the hours of that pause.
"""

import socket
import ssl
import struct
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

import pytest
from kafka.record.default_records import DefaultRecordBatchBuilder  # type: ignore[import-untyped]

from brokers import DEADLINE_SECONDS, Brokers, running, wait_for
from clients import Driver, felix_program, tail

PYTHON = ["librdkafka", "aiokafka", "kafka-python"]
OTHERS = ["java-3", "java-4", "franz-go", "sarama", "kafka-go", "kafkajs"]
# Each stream is named after its class.
CLASSES = ["memory", "durable", "quorum"]
# A shard remembers this many producers that have left.
REMEMBERED = 16_384
REQUESTS_IN_FLIGHT = 128
NOT_LEADER, UNKNOWN_PRODUCER_ID = 6, 59


@pytest.mark.long
@pytest.mark.parametrize("clients", [PYTHON, OTHERS], ids=["python", "others"])
def test_idle_producers_go_on_and_store_nothing_twice(clients: list[str], tmp_path: Path) -> None:
    with running(felix_program("felix-broker"), tmp_path) as brokers, ExitStack() as started:
        for topic in CLASSES:
            brokers.create_stream(topic, {"class": topic})
        producers = {
            client: started.enter_context(Driver(client, brokers, CLASSES[0]).idempotent_producer()) for client in clients
        }

        def send_all(word: str) -> list[str]:
            for client, send in producers.items():
                for topic in CLASSES:
                    send(topic, f"{client}-{word}")
            return [f"{client}-{word}" for client in clients]

        before = send_all("before")
        restart_each(brokers)
        for topic in ("durable", "quorum"):
            displace_producers(brokers, topic)
        after = send_all("after") + send_all("again")

        for topic in CLASSES:
            stored = [record["value"] for record in tail(brokers, topic) if record["value"] != "crowd"]
            assert stored == (after if topic == "memory" else before + after), topic


def restart_each(brokers: Brokers) -> None:
    for number in brokers.numbers:
        brokers.processes[number].terminate()
        brokers.processes[number].wait(DEADLINE_SECONDS)
        brokers.start(number)
        brokers.wait_until_serving()


def displace_producers(brokers: Brokers, topic: str) -> None:
    """Lets so many producers come and go that the shard forgets all earlier ones."""
    first, second = produce_request(topic, 0, 0), produce_request(topic, 0, 1)
    store(brokers, topic, [first, second])
    store(brokers, topic, [produce_request(topic, producer, 0) for producer in range(1, REMEMBERED + 100)])
    assert errors_of(brokers, topic, [second]) == {UNKNOWN_PRODUCER_ID}, "the retry of a forgotten producer is not stored again"


def store(brokers: Brokers, topic: str, requests: Sequence[bytes]) -> None:
    """The leader may still change after the restarts."""

    def is_stored() -> bool:
        errors = errors_of(brokers, topic, requests)
        assert errors == {0} or NOT_LEADER in errors, errors
        return errors == {0}

    wait_for(f"the leader of {topic}", is_stored)


def errors_of(brokers: Brokers, topic: str, requests: Sequence[bytes]) -> set[int]:
    """Sends the requests to the leader on one connection."""
    port = int(brokers.address(brokers.leader(topic)).rpartition(":")[2])
    plain = socket.create_connection((brokers.host, port), DEADLINE_SECONDS)
    errors = set()
    tls = ssl.create_default_context(cafile=brokers.ca)
    with tls.wrap_socket(plain, server_hostname=brokers.host) as connection, connection.makefile("rb") as responses:
        for start in range(0, len(requests), REQUESTS_IN_FLIGHT):
            some = requests[start : start + REQUESTS_IN_FLIGHT]
            connection.sendall(b"".join(some))
            for _ in some:
                response = responses.read(int.from_bytes(responses.read(4), "big"))
                # The correlation id, the topic with its count and length, and the count and index of the partition come first.
                errors.add(struct.unpack_from(">h", response, 18 + len(topic))[0])
    return errors


def produce_request(topic: str, producer: int, sequence: int) -> bytes:
    """Version 3, with one record for partition 0. No real client can be so many producers this quickly."""
    builder = DefaultRecordBatchBuilder(2, 0, False, producer, 0, sequence, 1024)
    builder.append(0, int(time.time() * 1000), None, b"crowd", [])
    batch = bytes(builder.build())
    header = struct.pack(">hhih", 0, 3, 0, -1)
    topics = struct.pack(">ih", 1, len(topic)) + topic.encode() + struct.pack(">iii", 1, 0, len(batch)) + batch
    request = header + struct.pack(">hhi", -1, -1, 30_000) + topics
    return struct.pack(">i", len(request)) + request
