"""Follows the guide from a real Kafka to Felix and back."""

import os
import random
import time
from contextlib import AbstractContextManager
from pathlib import Path

import guide
from check import running_kafka
from closed import closed_cluster
from programs import Program, java, program, write_properties
from real_kafka import Tools
from topics import Record, Topics

DAY_MILLIS = 86_400_000
# The partitions and settings of each.
TOPICS: dict[str, tuple[int, dict[str, str]]] = {
    "orders": (3, {}),
    "logs": (2, {"segment.bytes": "16777216", "segment.ms": "3600000", "retention.bytes": "1073741824"}),
    "metrics": (2, {"compression.type": "zstd", "retention.ms": str(3 * DAY_MILLIS)}),
    "images": (1, {"max.message.bytes": "10485760"}),
    "customers": (3, {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.1", "delete.retention.ms": "3600000"}),
    "sessions": (2, {"cleanup.policy": "compact,delete", "retention.ms": str(30 * DAY_MILLIS)}),
    "payments": (3, {"min.insync.replicas": "1", "message.timestamp.type": "CreateTime", "flush.messages": "1000"}),
    "clicks": (100, {}),
    "_schemas": (1, {"cleanup.policy": "compact"}),
    "Audit_Log.v2": (1, {"retention.ms": "-1", "retention.bytes": "-1"}),
}
# MirrorMaker leaves these settings out by default.
EXCLUDED = ("min.insync.replicas", "message.timestamp.type")
RECORDS_PER_TOPIC = 600
# The guide is written for a Kafka of three brokers or more.
OWN_TOPICS = ("checkpoints.topic", "heartbeats.topic", "offset-syncs.topic", "config.storage", "offset.storage", "status.storage")
ONE_KAFKA_BROKER = {"replication.factor": "1"} | {f"{topic}.replication.factor": "1" for topic in OWN_TOPICS}


def history(topic: str, chance: random.Random) -> list[Record]:
    """Two days of records, with binary and repeated headers, and with keys or values that are null."""
    partitions, config = TOPICS[topic]
    start = int(time.time() * 1000) - 2 * DAY_MILLIS
    records = []
    for number in range(RECORDS_PER_TOPIC):
        has_key = "cleanup.policy" in config or number % 7 != 0
        key = f"key-{number}".encode() if has_key else None
        size = 900_000 if topic == "images" and number % 200 == 1 else chance.randrange(200)
        value = None if has_key and number % 50 == 0 else chance.randbytes(size)
        headers = [("trace", chance.randbytes(8)) for _ in range(70 if number == 2 else number % 3)]
        timestamp = start + number * 2 * DAY_MILLIS // RECORDS_PER_TOPIC
        records.append(Record(key, value, timestamp, number % partitions, tuple(headers)))
    return records


def orders(name: str) -> list[Record]:
    """In the order in which `Topics.read` returns them."""
    now = int(time.time() * 1000)
    return [Record(f"{name}-{n}".encode(), b"new", now, partition) for partition in range(TOPICS["orders"][0]) for n in range(10)]


def fill(kafka: Topics) -> None:
    chance = random.Random(1)
    # The guide must keep MirrorMaker from copying this transaction.
    aborting = kafka.producer({"transactional.id": "aborted"})
    for topic, (partitions, config) in TOPICS.items():
        kafka.create(topic, partitions, config)
    aborting.init_transactions()
    aborting.begin_transaction()
    kafka.write("payments", [Record(b"aborted", b"aborted")], aborting)
    aborting.abort_transaction()
    producer = kafka.producer()
    for topic in TOPICS:
        kafka.write(topic, history(topic, chance), producer)


def mirror_maker(settings: dict[str, str], file: Path) -> AbstractContextManager[Program]:
    command = java("mirror", "org.apache.kafka.connect.mirror.MirrorMaker", write_properties(file, settings))
    return program(command, file.with_suffix(".log"))


def wait_for_copy(mirror: Program, source: Topics, target: Topics, topics: list[str]) -> int:
    """Returns the number of records, which are equal in both."""
    count = 0
    for topic in topics:
        records = source.read(topic)
        assert len(records) >= RECORDS_PER_TOPIC

        def is_copied(topic: str = topic, count: int = len(records)) -> bool:
            return len(target.read(topic)) >= count

        mirror.wait_for(f"the copy of {topic}", is_copied)
        assert target.partitions(topic) == source.partitions(topic)
        assert target.read(topic) == records, topic
        count += len(records)
    return count


def wait_for_no_lag(mirror: Program, target: Topics, group: str) -> None:
    ends = [end for _, end in target.bounds("orders")]
    mirror.wait_for(f"the offsets of {group}", lambda: target.committed(group, "orders") == ends)


def stop_without_errors(mirror: Program) -> None:
    """MirrorMaker only logs that it cannot copy settings. It also logs errors whenever it stops, which do not count."""
    assert [line for line in mirror.printed().splitlines() if " ERROR " in line or "Could not" in line] == []
    mirror.stop()


def assert_settings_are_copied(target: Topics) -> None:
    for topic, (_, config) in TOPICS.items():
        copied = {name: value for name, value in config.items() if name not in EXCLUDED}
        assert copied.items() <= target.config(topic).items(), topic


def move_to_felix(mirror: Program, kafka: Topics, felix: Topics) -> tuple[int, int]:
    """Returns how many records were copied, and how many the group that lags reads again."""
    copied = wait_for_copy(mirror, kafka, felix, list(TOPICS))
    assert_settings_are_copied(felix)
    assert {felix.config(topic)["felix.class"] for topic in TOPICS} == {"quorum"}

    # Switch the consumers. One group has read everything, and the other lags.
    assert kafka.consume("billing", "orders")
    wait_for_no_lag(mirror, felix, "billing")
    late = orders("late")
    kafka.write("orders", late)
    wait_for_copy(mirror, kafka, felix, ["orders"])
    assert felix.consume("billing", "orders") == late
    # MirrorMaker may have no offset for it in some partitions, where it then begins at the earliest record.
    unread, read = set(kafka.consume("reports", "orders")), set(felix.consume("reports", "orders"))
    assert unread <= read, "the group skips records"
    return copied + len(late), len(read - unread)


def test_mirror_maker_moves_topics_and_groups_there_and_back(tmp_path: Path) -> None:
    tools = Tools(Path(os.environ["KAFKA_JAVA"]), Path(os.environ["KAFKA_BROKER_JARS"]))
    with running_kafka(tools, tmp_path) as address, closed_cluster(tmp_path, guide.rules("rights of MirrorMaker")) as closed:
        kafka, felix = Topics({"bootstrap.servers": address}), closed.topics
        fill(kafka)
        for group in ("billing", "reports"):
            kafka.commit(group, "orders", 150)
        settings = guide.properties("mm2.properties", closed.replacements() | {"kafka.example.com:9092": address})
        with mirror_maker(settings, tmp_path / "there.properties") as mirror:
            there, repeated = move_to_felix(mirror, kafka, felix)
            stop_without_errors(mirror)

        # Switch the producers.
        switched = orders("switched")
        felix.write("orders", switched)
        assert felix.consume("billing", "orders") == switched

        kafka.delete(list(TOPICS))
        settings |= guide.properties("mm2.properties, for the way back") | ONE_KAFKA_BROKER
        with mirror_maker(settings, tmp_path / "back.properties") as mirror:
            back = wait_for_copy(mirror, felix, kafka, list(TOPICS))
            wait_for_no_lag(mirror, kafka, "billing")
            stop_without_errors(mirror)
        assert_settings_are_copied(kafka)
        returned = orders("returned")
        kafka.write("orders", returned)
        assert kafka.consume("billing", "orders") == returned
    print(
        f"\nMirrorMaker: {len(TOPICS)} topics, {there} equal records to Felix and {back} back, with their settings; "
        f"a group without lag repeats 0 records either way, one that lags skips 0 and repeats {repeated}"
    )


def test_mirror_maker_adds_partitions_when_its_source_grows(tmp_path: Path) -> None:
    tools = Tools(Path(os.environ["KAFKA_JAVA"]), Path(os.environ["KAFKA_BROKER_JARS"]))
    grown = {"orders": 12, "customers": 4}
    with running_kafka(tools, tmp_path) as address, closed_cluster(tmp_path, guide.rules("rights of MirrorMaker")) as closed:
        kafka, felix = Topics({"bootstrap.servers": address}), closed.topics
        for topic in grown:
            kafka.create(topic, *TOPICS[topic])
            kafka.write(topic, history(topic, random.Random(1)))
        settings = guide.properties("mm2.properties", closed.replacements() | {"kafka.example.com:9092": address})
        with mirror_maker(settings | {"refresh.topics.interval.seconds": "5"}, tmp_path / "mm2.properties") as mirror:
            wait_for_copy(mirror, kafka, felix, list(grown))
            copied = 0
            for topic, partitions in grown.items():
                assert felix.consume("billing", topic)
                kafka.grow(topic, partitions)
                now = int(time.time() * 1000)
                added = [Record(f"added-{partition}".encode(), b"new", now, partition) for partition in range(partitions)]
                kafka.write(topic, added)
                copied += wait_for_copy(mirror, kafka, felix, [topic])
                assert felix.consume("billing", topic, reset="latest") == added
            stop_without_errors(mirror)
    print(f"\nMirrorMaker: from 3 to 12 partitions, and to 4 if compacted; {copied} equal records; a group at latest skips 0")
