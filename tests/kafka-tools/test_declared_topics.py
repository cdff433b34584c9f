"""Tools that declare topics: a second run changes nothing, and no run loses a record."""

import json
import os
from pathlib import Path
from typing import Any, NamedTuple

from brokers import Brokers, running
from clients import felix, felix_program, librdkafka_settings, run
from programs import java
from topics import Record, Topics

MANAGED = ["--kafka-manage-topics=true"]


class Topic(NamedTuple):
    partitions: int
    factor: int
    # Pairs of the form name=value, with spaces between them.
    settings: str = ""

    def as_json(self) -> dict[str, Any]:
        config = dict(setting.split("=") for setting in self.settings.split())
        return {"partitions": self.partitions, "factor": self.factor, "config": config}


FIRST = {
    "audit": Topic(1, 3, "retention.ms=-1 retention.bytes=-1 min.insync.replicas=2"),
    "bare": Topic(1, 1),
    "customers": Topic(2, 3, "cleanup.policy=compact min.cleanable.dirty.ratio=0.10 delete.retention.ms=1500"),
    "images": Topic(1, 1, "max.message.bytes=10485760 compression.type=uncompressed"),
    "logs": Topic(2, 2, "segment.ms=20000 cleanup.policy=compact"),
    "metrics": Topic(2, 2, "compression.type=gzip retention.ms=86400001"),
    "orders": Topic(3, 3, "cleanup.policy=delete retention.ms=604800000 min.insync.replicas=1"),
    "payments": Topic(1, 2, "message.timestamp.type=CreateTime unclean.leader.election.enable=false"),
    "schemas": Topic(1, 3, "cleanup.policy=compact compression.type=lz4 retention.ms=-1"),
    "sessions": Topic(2, 1, "cleanup.policy=delete,compact retention.bytes=500000"),
}
# Spring neither removes a setting nor changes a factor.
ADDED = FIRST | {
    "bare": Topic(3, 1, "segment.bytes=16777216 flush.ms=1000 local.retention.ms=60000"),
    "customers": Topic(2, 3, FIRST["customers"].settings + " min.compaction.lag.ms=7200000 max.compaction.lag.ms=172800000"),
    "metrics": Topic(4, 2, "compression.type=snappy retention.ms=3600000"),
}
CHANGED = ADDED | {"images": Topic(1, 1), "orders": Topic(6, 2, "retention.ms=7200000"), "payments": Topic(1, 3)}


def declare(brokers: Brokers, declared: dict[str, Topic], *flags: str) -> list[str]:
    """The plan of the program in `declare`."""
    given = json.dumps({name: topic.as_json() for name, topic in declared.items()})
    return run([os.environ["TOOLS_DECLARE"], "-brokers", brokers.bootstrap(), "-ca", brokers.ca, *flags], given).splitlines()


def fill(brokers: Brokers) -> dict[str, list[Record]]:
    topics = Topics(librdkafka_settings(brokers))
    for name in FIRST:
        topics.write(name, [Record(f"key-{number}".encode(), b"value") for number in range(100)])
    records = read(brokers)
    assert {len(each) for each in records.values()} == {100}
    return records


def read(brokers: Brokers) -> dict[str, list[Record]]:
    topics = Topics(librdkafka_settings(brokers))
    return {name: topics.read(name) for name in FIRST}


def specs(brokers: Brokers) -> dict[str, Any]:
    return {name: brokers.call("GET", f"streams/{name}")["stream"]["spec"] for name in FIRST}


def test_each_second_plan_is_empty(tmp_path: Path) -> None:
    with running(felix_program("felix-broker"), tmp_path, flags=MANAGED) as brokers:
        assert declare(brokers, FIRST, "-apply") == [f"{name} create" for name in FIRST]
        records = fill(brokers)
        assert declare(brokers, FIRST) == []
        changes = declare(brokers, CHANGED, "-apply")
        assert declare(brokers, CHANGED) == []

        other_classes = {"audit": CHANGED["audit"]._replace(factor=1), "images": Topic(1, 3)}
        assert declare(brokers, other_classes, "-apply") == ["audit factor failed", "images factor failed"]
        felix(brokers, "streams", "update", "orders", "--retention-age", "30d")
        assert declare(brokers, CHANGED, "-apply") == ["orders settings"]
        assert specs(brokers)["orders"]["retention"] == {"ageSeconds": 7200}
        assert declare(brokers, CHANGED) == []
        assert read(brokers) == records
    print(f"\nDeclared topics: {len(FIRST)} created, {len(changes)} changes, each second plan empty, 0 records lost")


def test_the_factor_changes_with_five_brokers(tmp_path: Path) -> None:
    with running(felix_program("felix-broker"), tmp_path, 5, MANAGED) as brokers:
        for factor, change in (2, "create"), (3, "factor"), (2, "factor"):
            declared = {"orders": Topic(6, factor)}
            assert declare(brokers, declared, "-apply") == [f"orders {change}"]
            assert declare(brokers, declared) == []


def test_kafka_admin_changes_settings_and_partitions(tmp_path: Path) -> None:
    with running(felix_program("felix-broker"), tmp_path, flags=MANAGED) as brokers:
        settings = [f"bootstrap-servers={brokers.bootstrap()}", "admin.fail-fast=true", "admin.modify-topic-configs=true"]
        settings += ["security.protocol=SSL", "ssl.trust-store-type=PEM", f"ssl.trust-store-location=file:{brokers.ca}"]

        def start_twice(declared: dict[str, Topic]) -> None:
            topics = [f"{name} {topic.partitions} {topic.factor} {topic.settings}" for name, topic in declared.items()]
            for _ in range(2):
                run(java("spring", "spring.Declared", *(f"--spring.kafka.{setting}" for setting in settings), *topics))
                assert declare(brokers, declared) == []

        start_twice(FIRST)
        records = fill(brokers)
        start_twice(ADDED)
        assert read(brokers) == records
    print(f"\nSpring: KafkaAdmin has declared {len(FIRST)} topics, added settings and partitions, and lost 0 records")
