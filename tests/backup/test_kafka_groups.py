"""What a restore does to Kafka's groups. tests/kafka/test_restores.py has the consumers of other clients."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_INVALID, Consumer, TopicPartition

from brokers import DEADLINE_SECONDS, Brokers, running, wait_for
from clients import felix, felix_program, librdkafka_settings
from stores import Store, until_now

VALUES = {str(number) for number in range(20)}


@pytest.fixture
def brokers(tmp_path: Path) -> Iterator[Brokers]:
    with running(felix_program("felix-broker"), tmp_path / "broker", 1) as brokers:
        brokers.create_stream("orders", {"class": "durable", "shards": 2})
        felix(brokers, "publish", "orders", "-K", "=", *(f"{value}={value}" for value in VALUES))
        yield brokers


@pytest.fixture
def store(tmp_path: Path) -> Store:
    (tmp_path / "store").mkdir()
    return Store(f"file://{tmp_path}/store")


def consumer(brokers: Brokers, group: str, more: dict[str, str] | None = None) -> closing[Consumer]:
    return closing(Consumer(librdkafka_settings(brokers) | {"group.id": group, "heartbeat.interval.ms": 200} | (more or {})))


def committed(client: Consumer, topic: str) -> list[int]:
    return [found.offset for found in client.committed([TopicPartition(topic, 0), TopicPartition(topic, 1)], DEADLINE_SECONDS)]


def read_all(member: Consumer) -> None:
    unread = {value.encode() for value in VALUES}

    def has_all() -> bool:
        unread.difference_update(message.value() for message in member.consume(100, 0.1) if not message.error())
        return not unread

    wait_for("all records", has_all)


def test_a_restore_has_only_real_commits_and_a_copy_has_none_unless_asked(brokers: Brokers, store: Store) -> None:
    with consumer(brokers, "billing") as billing, consumer(brokers, "cache", {"enable.auto.commit": "false"}) as cache:
        billing.commit(offsets=[TopicPartition("orders", 1, 3)], asynchronous=False)
        cache.subscribe(["orders"])
        wait_for("the assignment", lambda: cache.poll(0.1) is None and cache.assignment())
        # The second round shows that the brokers have stored nothing in place of a missing commit.
        for _ in range(2):
            store.run(brokers, "backup", "URL")
            felix(brokers, "streams", "delete", "orders", "--yes")
            assert '"notes":[]' in store.run(brokers, "restore", "URL", "--json")
            assert committed(billing, "orders") == [OFFSET_INVALID, 3]
            assert committed(cache, "orders") == [OFFSET_INVALID, OFFSET_INVALID]
        assert "--kafka-offsets: billing\n" in store.run(brokers, "restore", "URL", "orders", "--as=look")
        assert committed(billing, "look") == [OFFSET_INVALID, OFFSET_INVALID]
        store.run(brokers, "restore", "URL", "orders", "--as=moved", "--kafka-offsets")
        assert committed(billing, "moved") == [OFFSET_INVALID, 3]


def test_a_deleted_commit_stays_deleted(brokers: Brokers, store: Store) -> None:
    with consumer(brokers, "billing") as billing:
        billing.commit(offsets=[TopicPartition("orders", 1, 3)], asynchronous=False)
        store.run(brokers, "backup", "URL")
        felix(brokers, "groups", "delete", "orders", "kafka:billing", "--yes")
        billing.commit(offsets=[TopicPartition("orders", 0, 2)], asynchronous=False)
        store.run(brokers, "backup", "URL")
        felix(brokers, "streams", "delete", "orders", "--yes")
        store.run(brokers, "restore", "URL")
        assert committed(billing, "orders") == [2, OFFSET_INVALID]


def test_a_restore_to_a_time_keeps_no_stream_with_a_later_commit(brokers: Brokers, store: Store) -> None:
    with consumer(brokers, "billing") as billing:
        billing.commit(offsets=[TopicPartition("orders", 1, 2)], asynchronous=False)
        store.run(brokers, "backup", "URL")
        until = until_now()
        assert "stays as it is" in store.run(brokers, "restore", "URL", until)
        billing.commit(offsets=[TopicPartition("orders", 1, 3)], asynchronous=False)
        assert "positions from after --until" in store.run(brokers, "restore", "URL", until, code=1)


def test_the_sample_with_a_missing_commit_is_restored(brokers: Brokers) -> None:
    Store(f"file://{Path(__file__).parents[1]}/released/backup-uncommitted").run(brokers, "restore", "URL")
    with consumer(brokers, "billing") as billing:
        assert committed(billing, "sample") == [OFFSET_INVALID, 1]


@pytest.mark.parametrize(
    "settings",
    [{}, {"partition.assignment.strategy": "cooperative-sticky"}, {"group.instance.id": "one"}],
    ids=["eager", "cooperative", "static"],
)
def test_a_running_consumer_goes_on_at_the_restored_offsets(brokers: Brokers, store: Store, settings: dict[str, str]) -> None:
    with consumer(brokers, "billing", settings) as member:
        member.commit(offsets=[TopicPartition("orders", partition, 0) for partition in range(2)], asynchronous=False)
        store.run(brokers, "backup", "URL")
        member.subscribe(["orders"])
        read_all(member)
        felix(brokers, "streams", "delete", "orders", "--yes")
        store.run(brokers, "restore", "URL")
        read_all(member)
