"""Three brokers of the last release with a team are upgraded, while the team and the platform consume.

`dev/check/kafka-clients --upgrade` runs this file, and names the older broker in RELEASED_BROKER.
"""

import itertools
import os
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from threading import Event
from typing import Any, Protocol

from confluent_kafka import Consumer, KafkaException

from brokers import Brokers, running, wait_for
from clients import SHARDS, felix_program, librdkafka_settings, run
from processes import Command, started
from tokens import service_account_tokens

PLATFORM, TEAM = "platform", "shop"
# The name of each namespace's groups.
GROUPS = {PLATFORM: "billing", TEAM: "shipping"}
MIB = 1 << 20
SHARED = {"access": [{"serviceAccount": f"{TEAM}/*", "may": ["subscribe"]}]}
STREAMS: dict[str, dict[str, object]] = {
    "orders": {"class": "quorum", "shards": SHARDS, "retention": {"bytes": 4 * MIB}, **SHARED},
    "receipts": {"class": "durable", "shards": SHARDS, "retention": {"bytes": 4 * MIB}, **SHARED},
    "ticks": {"class": "memory", "shards": SHARDS, **SHARED},
    f"{TEAM}.carts": {"class": "quorum", "team": TEAM},
}
KAFKA_TOPIC = "orders"
RECORDS_PER_ROUND = 16


class Member(Protocol):
    def values(self) -> set[int]:
        """All that it has read. Fails if it has ended, or was refused."""


@dataclass(frozen=True)
class FelixMember:
    process: "subprocess.Popen[str]"
    output: Path

    def values(self) -> set[int]:
        assert self.process.poll() is None, f"the member {self.output.name} has ended"
        return {int(line) for line in self.output.read_text().split("\n")[:-1]}


class KafkaMember(ExitStack):
    """A thread polls, so that the member takes part in rebalances while the test waits."""

    def __init__(self, settings: dict[str, Any], topic: str) -> None:
        super().__init__()
        self._values: list[int] = []
        self._stopped = Event()
        self._polling = self.enter_context(ThreadPoolExecutor(1)).submit(self._poll, settings, topic)
        self.callback(self._stopped.set)

    def values(self) -> set[int]:
        assert not self._polling.done(), f"Kafka's consumer has ended: {self._polling.exception()}"
        return set(self._values)

    def _poll(self, settings: dict[str, Any], topic: str) -> None:
        with closing(Consumer(settings)) as consumer:
            consumer.subscribe([topic])
            while not self._stopped.is_set():
                if (record := consumer.poll(0.2)) is None:
                    continue
                if error := record.error():
                    raise KafkaException(error)
                self._values.append(int(record.value() or b""))


class Cluster:
    """The streams, and the clients of both namespaces. Each stream gets the same values, which count from 0."""

    def __init__(self, brokers: Brokers) -> None:
        self.brokers = brokers
        self.published = 0
        self._outputs = itertools.count()
        self._tokens, kubernetes = service_account_tokens({PLATFORM: "app", TEAM: "app"})
        access = [{"serviceAccount": f"{PLATFORM}/*", "may": ["publish", "subscribe"]}]
        brokers.call("PUT", "authentication", {"spec": {"type": "token", "kubernetes": kubernetes, "access": access}})
        team = {"budget": {"diskBytes": 256 * MIB, "memoryBytes": MIB, "shards": 1}, "defaultMaxBytes": 4 * MIB}
        brokers.call("PUT", "teams", {"spec": {"teams": {TEAM: team}}})
        for name, spec in STREAMS.items():
            brokers.create_stream(name, spec)

    def streams(self) -> dict[str, tuple[object, str]]:
        listed = self.brokers.call("GET", "streams")["streams"]
        return {stream["name"]: (stream["spec"], stream["incarnation"]) for stream in listed}

    @contextmanager
    def members(self) -> Iterator[list[Member]]:
        """Each namespace has a group with one member on each stream, and one of Kafka's groups."""
        with ExitStack() as stack:
            members = []
            for namespace in GROUPS:
                members += [stack.enter_context(self._felix_member(namespace, stream)) for stream in STREAMS]
                members.append(stack.enter_context(self._kafka_member(namespace, KAFKA_TOPIC)))
            yield members

    def publish_until_all_read(self, members: list[Member]) -> None:
        """Until each member has read a record that is published from now on, and then a whole further round."""
        first = self.published

        def probe() -> bool:
            self._publish()
            return min(max(member.values(), default=-1) for member in members) >= first

        wait_for("a new record at each member", probe)
        self._publish()
        jobs = set(range(self.published - RECORDS_PER_ROUND, self.published))
        wait_for(f"the jobs {jobs}", lambda: all(jobs <= member.values() for member in members))

    def _publish(self) -> None:
        """The keys spread the records over the shards."""
        lines = "".join(f"{value}:{value}\n" for value in range(self.published, self.published + RECORDS_PER_ROUND))
        for stream in STREAMS:
            run(self._felix(PLATFORM, "publish", stream, "-K", ":"), lines)
        self.published += RECORDS_PER_ROUND

    def _felix(self, namespace: str, *arguments: str) -> Command:
        addresses = ",".join(self.brokers.address(number, "quic") for number in self.brokers.numbers)
        variables = [f"FELIX_ADDRESS={addresses}", f"FELIX_CA={self.brokers.ca}", f"FELIX_TOKEN={self._tokens[namespace]}"]
        return ["env", "--ignore-environment", *variables, felix_program("felix"), *arguments]

    @contextmanager
    def _felix_member(self, namespace: str, stream: str) -> Iterator[Member]:
        output = self.brokers.folder / f"{namespace}-on-{stream}-{next(self._outputs)}"
        command = self._felix(namespace, "tail", stream, "--group", GROUPS[namespace], "--from", "earliest")
        with output.open("w") as file, started(command, file, sys.stderr) as process:
            yield FelixMember(process, output)
            # The group would otherwise wait for it.
            process.terminate()
            process.wait()

    @contextmanager
    def _kafka_member(self, namespace: str, stream: str) -> Iterator[Member]:
        settings = librdkafka_settings(self.brokers) | {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN"}
        settings |= {"sasl.username": namespace, "sasl.password": self._tokens[namespace]}
        settings |= {"group.id": GROUPS[namespace], "auto.offset.reset": "earliest", "log_level": 2}
        member = KafkaMember(settings, stream)
        with member:
            yield member


def test_an_upgrade_changes_no_stream_and_stops_no_consumer(tmp_path: Path) -> None:
    with running(Path(os.environ["RELEASED_BROKER"]), tmp_path) as brokers:
        cluster = Cluster(brokers)
        with cluster.members() as members:
            cluster.publish_until_all_read(members)
            # By now Kafka's groups have a stream too.
            before = cluster.streams()
            assert before.keys() > STREAMS.keys()
            brokers.upgrade(felix_program("felix-broker"), gracefully=True)
            cluster.publish_until_all_read(members)

        # Each namespace still has its names.
        with cluster.members() as members:
            cluster.publish_until_all_read(members)
        assert brokers.call("GET", "teams")["sharedNames"] == []
        assert cluster.streams() == before

    print(f"\nUpgrade with a team: {len(before)} streams unchanged, and all {len(members)} consumers went on")
