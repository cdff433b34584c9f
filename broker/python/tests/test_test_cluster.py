"""`felix.testing` offers quorum streams, and an address for Kafka's clients."""

import os
from pathlib import Path

import felix.testing
from confluent_kafka import Producer

from real_broker import Broker


def produce(bootstrap: str, topic: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap})
    producer.produce(topic, b"from Kafka")
    producer.flush()


def test_a_quorum_stream_outlives_a_broker(tmp_path: Path) -> None:
    with felix.testing.Cluster(tmp_path, program=os.environ["BROKER_PROGRAM"]) as cluster:
        cluster.admin().create_stream("orders", stream_class="quorum")
        produce(cluster.kafka_address, "orders")
        cluster.brokers[0].kill()
        with cluster.client() as client:
            assert client.publisher("orders").publish("from Felix").reached == "quorum"
            assert [record.value for record in client.subscribe("orders", until_end=True)] == [b"from Kafka", b"from Felix"]


def test_a_broker_keeps_its_address_for_kafka(broker: Broker) -> None:
    address = broker.kafka_address
    broker.kill()
    broker.start()
    produce(address, "orders")
    with broker.client() as client:
        assert client.subscribe("orders", start="earliest").receive().value == b"from Kafka"
