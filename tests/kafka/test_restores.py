"""A topic is lost and restored while its consumer runs. tests/backup/test_kafka_groups.py has librdkafka's consumers."""

import shutil
import signal
from collections import Counter
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from brokers import Brokers, running, wait_for
from clients import SHARDS, Driver, felix, felix_program, librdkafka_settings

TOPIC = "orders"
VALUES = range(100)


def replace_cluster(brokers: Brokers) -> None:
    for number in brokers.numbers:
        brokers.kill(number)
        shutil.rmtree(brokers.folder / str(number))
    for number in brokers.numbers:
        brokers.start(number)
    brokers.call("POST", "cluster/found")
    brokers.wait_until_serving()


def has_committed(brokers: Brokers) -> bool:
    """Whether the group stands at the end of each partition."""
    with closing(Consumer(librdkafka_settings(brokers) | {"group.id": TOPIC})) as outsider:
        commits = outsider.committed([TopicPartition(TOPIC, partition) for partition in range(SHARDS)])
        return all(commit.offset == outsider.get_watermark_offsets(commit)[1] for commit in commits)


@pytest.mark.long
def test_restored_groups_of_a_quorum_stream_have_their_true_lag(tmp_path: Path) -> None:
    (tmp_path / "store").mkdir()
    url = f"file://{tmp_path}/store"
    with running(felix_program("felix-broker"), tmp_path / "brokers") as brokers:

        def lags() -> list[int]:
            return [group["lag"] for group in brokers.call("GET", f"streams/{TOPIC}/groups")["groups"]]

        brokers.create_stream(TOPIC, {"class": "quorum"})
        felix(brokers, "publish", TOPIC, "first")
        felix(brokers, "tail", TOPIC, "--group", "workers", "--from", "earliest", "--count", "1")
        with closing(Consumer(librdkafka_settings(brokers) | {"group.id": TOPIC})) as outsider:
            _, end = outsider.get_watermark_offsets(TopicPartition(TOPIC, 0))
            outsider.commit(offsets=[TopicPartition(TOPIC, 0, end)], asynchronous=False)
        felix(brokers, "backup", url)
        felix(brokers, "streams", "delete", TOPIC, "--yes")
        felix(brokers, "restore", url)
        brokers.wait_for_preferred_leaders(TOPIC)
        wait_for("no lag", lambda: lags() == [0, 0])
        felix(brokers, "publish", TOPIC, "second")
        wait_for("a lag of one record", lambda: lags() == [1, 1])


@pytest.mark.long
@pytest.mark.parametrize(
    ("client", "lost"),
    [("aiokafka", "topic"), ("kafka-python", "topic"), ("java-4", "topic"), ("franz-go", "topic"), ("aiokafka", "cluster")],
)
def test_a_running_consumer_goes_on_at_the_restored_offsets(client: str, lost: str, tmp_path: Path) -> None:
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
            if lost == "topic":
                felix(brokers, "streams", "delete", TOPIC, "--yes")
            else:
                # If aiokafka joined while the topic is missing, it would look for it again only after five minutes.
                member.process.send_signal(signal.SIGSTOP)
                replace_cluster(brokers)
            felix(brokers, "restore", url)
            member.process.send_signal(signal.SIGCONT)
            wait_for("the restored records", lambda: counts() >= expected)
            Driver("librdkafka", brokers, TOPIC).produce(VALUES)
            wait_for("the commits of new records", lambda: has_committed(brokers))
