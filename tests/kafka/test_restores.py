"""A topic is deleted and restored while its consumer runs. tests/backup/test_kafka_groups.py has librdkafka's consumers."""

from collections import Counter
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from brokers import running, wait_for
from clients import SHARDS, Driver, felix, felix_program, librdkafka_settings

TOPIC = "orders"
VALUES = range(100)


@pytest.mark.long
@pytest.mark.parametrize("client", ["aiokafka", "kafka-python", "java-4"])
def test_a_running_consumer_goes_on_at_the_restored_offsets(client: str, tmp_path: Path) -> None:
    (tmp_path / "store").mkdir()
    url = f"file://{tmp_path}/store"
    with running(felix_program("felix-broker"), tmp_path / "brokers") as brokers:
        brokers.create_stream(TOPIC, {"class": "quorum", "shards": SHARDS, "partitioner": "kafka"})
        Driver("librdkafka", brokers, TOPIC).produce(VALUES)
        with closing(Consumer(librdkafka_settings(brokers) | {"group.id": TOPIC})) as outsider:
            outsider.commit(offsets=[TopicPartition(TOPIC, partition, 0) for partition in range(SHARDS)], asynchronous=False)
        felix(brokers, "backup", url)
        with Driver(client, brokers, TOPIC).member(tmp_path / "member") as member:

            def counts() -> Counter[int]:
                return Counter(value for _, value in member.records())

            wait_for("all records", lambda: counts() >= Counter(VALUES))
            expected = counts() + Counter(VALUES)
            felix(brokers, "streams", "delete", TOPIC, "--yes")
            felix(brokers, "restore", url)
            wait_for("the restored records", lambda: counts() >= expected)
