"""Compacted topics whose history has left the log: each client reads one, and Kafka Connect keeps its state in three."""

import itertools
import json
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer

from brokers import DEADLINE_SECONDS, Brokers, free_ports, running, wait_for
from clients import Driver, felix, felix_program, java, librdkafka_settings, tail
from processes import Command, started
from test_clients import OTHERS, QUICK

# The least that a stream may keep.
HISTORY_BYTES = 1 << 20


def compact(brokers: Brokers, topic: str, partition: int, key: str, value_of: Callable[[int], str]) -> None:
    """Updates `key` until the first of these updates, and so all history before it, is gone."""
    producer, numbers = Producer(librdkafka_settings(brokers) | {"enable.idempotence": True}), itertools.count()

    def is_compacted() -> bool:
        for number in itertools.islice(numbers, 200):
            producer.produce(topic, value_of(number), key, partition)
        assert producer.flush(DEADLINE_SECONDS) == 0
        return felix(brokers, "tail", topic, "--from", "0", "--key", key, "--count", "1").strip() != value_of(0)

    wait_for("compaction", is_compacted)


@pytest.mark.parametrize("client", [QUICK[0], *(pytest.param(client, marks=pytest.mark.long) for client in QUICK[1:] + OTHERS)])
def test_a_member_gets_the_latest_value_of_each_key(client: str, brokers: Brokers, tmp_path: Path) -> None:
    topic = f"compacted-{client}"
    brokers.create_stream(topic, {"class": "quorum", "compaction": {}, "retention": {"bytes": HISTORY_BYTES}})
    felix(brokers, "publish", topic, "-K", "=", "a=1", "b=2", "c=3", "a=4", "c=5")
    compact(brokers, topic, 0, "busy", lambda number: f"{100 + number:04000}")
    felix(brokers, "publish", topic, "-K", "=", "busy=6")

    def lags() -> list[int]:
        return [group["lag"] for group in brokers.call("GET", f"streams/{topic}/groups")["groups"] if group["shards"]]

    with Driver(client, brokers, topic).member(tmp_path / "member") as member:
        wait_for("the last record", lambda: (0, 6) in member.records())
        assert [value for _, value in member.records() if value < 100] == [2, 4, 5, 6]
        wait_for("the commit", lambda: lags() == [0])


@contextmanager
def connect_worker(brokers: Brokers, folder: Path) -> Iterator[Callable[..., Any]]:
    """Yields a function that calls its REST API, and returns None if that fails. The worker is killed at the end."""
    [port] = free_ports(brokers.host, 1)
    tls = ["security.protocol=SSL", "ssl.truststore.type=PEM", f"ssl.truststore.location={brokers.ca}"]
    settings = [
        f"bootstrap.servers={brokers.bootstrap()}",
        f"listeners=http://{brokers.host}:{port}",
        "group.id=connect",
        "plugin.discovery=service_load",
        "offset.flush.interval.ms=500",
        "scheduled.rebalance.max.delay.ms=0",
        f"offset.storage.retention.bytes={HISTORY_BYTES}",
        *(f"{kind}.storage.topic=connect-{kind}" for kind in ("config", "offset", "status")),
        *(f"{part}.converter=org.apache.kafka.connect.storage.StringConverter" for part in ("key", "value")),
        *(prefix + line for prefix in ("", "producer.") for line in tls),
    ]
    (folder / "worker").write_text("\n".join(settings))
    command: Command = [*java(), "org.apache.kafka.connect.cli.ConnectDistributed", folder / "worker"]
    with started(command, sys.stdout, sys.stderr) as worker:

        def call(method: str, path: str, body: object = None) -> Any:
            assert worker.poll() is None, "the worker has ended"
            text = None if body is None else json.dumps(body)
            try:
                with closing(HTTPConnection(brokers.host, port, timeout=DEADLINE_SECONDS)) as connection:
                    connection.request(method, path, text, {"content-type": "application/json"})
                    response = connection.getresponse()
                    return json.load(response) if response.status < 300 else None
            except OSError:
                return None

        yield call


@pytest.mark.long
def test_distributed_connect_goes_on_at_the_right_line(tmp_path: Path) -> None:
    source, lines = tmp_path / "in", [f"line-{number:03}" for number in range(200)]

    def copy(call: Callable[..., Any], more: list[str]) -> None:
        """Appends to the file, and waits until Connect has stored its end as the position."""
        with source.open("a") as file:
            file.writelines(f"{line}\n" for line in more)
        stored = {"offsets": [{"partition": {"filename": str(source)}, "offset": {"position": source.stat().st_size}}]}
        wait_for("the stored position", lambda: call("GET", "/connectors/source/offsets") == stored)

    with running(felix_program("felix-broker"), tmp_path / "brokers", flags=["--kafka-manage-topics"]) as brokers:
        brokers.create_stream("lines", {"class": "quorum"})
        with connect_worker(brokers, tmp_path) as call:
            config = {"connector.class": "FileStreamSource", "file": str(source), "topic": "lines"}
            wait_for("the connector", lambda: call("PUT", "/connectors/source/config", config))
            copy(call, lines[:50])
            copy(call, lines[50:100])
        for kind in ("config", "offset", "status"):
            spec = brokers.call("GET", f"streams/connect-{kind}")["stream"]["spec"]
            assert (spec["class"], spec["compaction"]) == ("quorum", {})

        # The next worker finds its position only in a snapshot, at another leader.
        [shard] = {record["shard"] for record in tail(brokers, "connect-offset")}
        other = '["other",{"filename":"other"}]'
        compact(brokers, "connect-offset", shard, other, lambda number: json.dumps({"position": f"{number:04000}"}))
        leader = int(brokers.shards("connect-offset")[shard]["leaderName"].removeprefix("b"))
        brokers.kill(leader)
        with connect_worker(brokers, tmp_path) as call:
            copy(call, lines[100:])
        brokers.start(leader)
        brokers.wait_until_serving()
        assert [record["value"] for record in tail(brokers, "lines")] == lines
