"""Records that one protocol writes are read by the other, with keys, headers, timestamps and deletions."""

import json
from typing import Any

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from brokers import DEADLINE_SECONDS, Brokers
from clients import SHARDS, felix, librdkafka_settings, tail

# The same records as `felix` prints them, and as librdkafka takes them. Each has a time of its own.
FELIX: list[dict[str, Any]] = [
    {"timestamp": "2026-05-04T12:00:00.001Z", "key": "table-4", "value": "two beers"},
    {"timestamp": "2026-05-04T12:00:00.002Z", "key": "table-4", "deletes": True},
    {"timestamp": "2026-05-04T12:00:00.003Z", "key": "table-5", "value": ""},
    {"timestamp": "2026-05-04T12:00:00.004Z", "value": "no key"},
    {"timestamp": "2026-05-04T12:00:00.005Z", "keyBase64": "/w==", "valueBase64": "AP4="},
    {
        "timestamp": "2026-05-04T12:00:00.006Z",
        "key": "table-6",
        "headers": [{"name": "waiter", "value": "7"}, {"name": "seal", "valueBase64": "/w=="}, {"name": "waiter", "value": "8"}],
        "value": "tea " * 100,  # librdkafka compresses only what gets smaller
    },
]
KAFKA: list[tuple[int, bytes | None, bytes | None, list[Any]]] = [
    (1777896000001, b"table-4", b"two beers", []),
    (1777896000002, b"table-4", None, []),
    (1777896000003, b"table-5", b"", []),
    (1777896000004, None, b"no key", []),
    (1777896000005, b"\xff", b"\x00\xfe", []),
    (1777896000006, b"table-6", b"tea " * 100, [("waiter", b"7"), ("seal", b"\xff"), ("waiter", b"8")]),
]


def test_felix_reads_what_kafka_clients_write(brokers: Brokers, topic: str) -> None:
    compressions = ["none", "gzip", "snappy", "lz4", "zstd"]
    settings = librdkafka_settings(brokers) | {"enable.idempotence": True}
    producers = [Producer(settings | {"compression.type": compression}) for compression in compressions]
    for producer in producers:
        for timestamp, key, value, headers in KAFKA:
            producer.produce(topic, value, key, timestamp=timestamp, headers=headers)
    assert all(producer.flush(DEADLINE_SECONDS) == 0 for producer in producers)
    records = [
        {name: value for name, value in record.items() if name not in ("shard", "offset")} for record in tail(brokers, topic)
    ]
    assert sorted(records, key=lambda record: record["timestamp"]) == [record for record in FELIX for _ in compressions]


def test_kafka_clients_read_what_felix_writes(brokers: Brokers, topic: str) -> None:
    felix(brokers, "publish", topic, "--from-json", given="\n".join(map(json.dumps, FELIX)))
    consumer = Consumer(librdkafka_settings(brokers) | {"group.id": topic, "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, shard, OFFSET_BEGINNING) for shard in range(SHARDS)])
    records = consumer.consume(len(KAFKA), DEADLINE_SECONDS)
    consumer.close()
    assert sorted((record.timestamp()[1], record.key(), record.value(), record.headers() or []) for record in records) == KAFKA
    places = sorted((record["shard"], record["offset"]) for record in tail(brokers, topic))
    assert sorted((record.partition(), record.offset()) for record in records) == places


@pytest.mark.long
def test_both_put_a_key_into_the_same_shard(brokers: Brokers, topic: str) -> None:
    keys = "".join(f"{key}:felix\n" for key in range(100))
    felix(brokers, "publish", topic, "-K", ":", given=keys)
    producer = Producer(librdkafka_settings(brokers) | {"partitioner": "murmur2_random", "enable.idempotence": True})
    for key in range(100):
        producer.produce(topic, "kafka", str(key))
    assert producer.flush(DEADLINE_SECONDS) == 0
    records = tail(brokers, topic)
    assert len(records) == 200
    assert len({(record["key"], record["shard"]) for record in records}) == 100
