"""kafka-topics adds partitions to a topic while a consumer runs."""

from contextlib import closing
from pathlib import Path

from confluent_kafka import Consumer

from brokers import wait_for
from clients import run
from closed import closed_cluster
from programs import java, write_properties
from topics import Record


def test_kafka_topics_adds_partitions_and_a_consumer_at_latest_skips_nothing(tmp_path: Path) -> None:
    with closed_cluster(tmp_path, []) as felix:
        felix.topics.create("orders", 2)
        settings = write_properties(tmp_path / "client.properties", felix.java_settings("tester"))
        where = ["--bootstrap-server", felix.brokers.bootstrap(), "--command-config", str(settings), "--topic", "orders"]
        at_latest = {"group.id": "billing", "auto.offset.reset": "latest", "topic.metadata.refresh.interval.ms": 1000}
        with closing(Consumer(felix.topics.settings | at_latest)) as consumer:
            read: list[int | None] = []

            def has(partitions: int, records: int) -> bool:
                read.extend(message.partition() for message in consumer.consume(100, 0.1) if message.error() is None)
                return len(consumer.assignment()) == partitions and len(read) >= records

            # With a callback, the consumer takes partitions only while it is polled. So the records are there first.
            consumer.subscribe(["orders"], on_assign=lambda *_: None)
            wait_for("the first assignment", lambda: has(2, 0))
            run(java("commands", "org.apache.kafka.tools.TopicCommand", *where, "--alter", "--partitions", "5"))
            felix.topics.wait_for_partitions("orders", 5)
            felix.topics.write("orders", [Record(b"key", b"early", partition=partition) for partition in (2, 3, 4)])
            wait_for("the records of the added partitions", lambda: has(5, 3))
            assert sorted(read, key=str) == [2, 3, 4]
        assert felix.topics.consume("later", "orders", reset="latest") == []
    print("\nkafka-topics: from 2 to 5 partitions; a running group at latest skips 0 records, and a new one reads no old ones")
