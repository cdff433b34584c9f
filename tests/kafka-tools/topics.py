"""The tests' own client, which writes and reads topics of Kafka and of Felix alike."""

import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from typing import Any, NamedTuple

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource  # type: ignore[attr-defined]
from confluent_kafka.cimpl import NewPartitions, NewTopic

from brokers import DEADLINE_SECONDS, wait_for

ANY_PARTITION = -1
TRY_SECONDS = 10


class Record(NamedTuple):
    key: bytes | None
    value: bytes | None
    # In milliseconds. The producer replaces 0 with the present.
    timestamp: int = 0
    partition: int = ANY_PARTITION
    headers: Sequence[tuple[str, Any]] = ()


class Topics:
    def __init__(self, settings: Mapping[str, Any]) -> None:
        # librdkafka would log each connection to a broker that the test has killed.
        self.settings = {**settings, "log_level": 2}
        self._admin = AdminClient(self.settings)

    def create(self, topic: str, partitions: int, config: Mapping[str, str] | None = None) -> None:
        self._admin.create_topics([NewTopic(topic, partitions, config=dict(config or {}))])[topic].result()
        wait_for(f"the topic {topic}", lambda: topic in self.names())

    def grow(self, topic: str, partitions: int) -> None:
        self._admin.create_partitions([NewPartitions(topic, partitions)])[topic].result()
        self.wait_for_partitions(topic, partitions)

    def wait_for_partitions(self, topic: str, count: int) -> None:
        wait_for(f"{count} partitions of {topic}", lambda: len(self.partitions(topic)) == count)

    def delete(self, topics: list[str]) -> None:
        for deleted in self._admin.delete_topics(topics).values():
            deleted.result()
        wait_for("the topics to be deleted", lambda: self.names().isdisjoint(topics))

    def names(self) -> set[str]:
        return set(self._admin.list_topics(timeout=DEADLINE_SECONDS).topics)

    def partitions(self, topic: str) -> list[int]:
        """Asks for all topics, because asking for one could create it."""
        found = self._admin.list_topics(timeout=DEADLINE_SECONDS).topics.get(topic)
        return sorted(found.partitions) if found else []

    def config(self, topic: str) -> dict[str, str]:
        [described] = self._admin.describe_configs([ConfigResource("topic", topic)]).values()
        return {name: entry.value for name, entry in described.result().items()}

    def producer(self, more: Mapping[str, Any] | None = None) -> Producer:
        """It hashes keys as Java's client does."""
        return Producer({**self.settings, "enable.idempotence": True, "partitioner": "murmur2_random", **(more or {})})

    def write(self, topic: str, records: Iterable[Record], producer: Producer | None = None) -> None:
        """Returns when all records are acknowledged."""
        sender = self.producer() if producer is None else producer
        errors: list[KafkaError | None] = []
        for record in records:
            sender.produce(
                topic,
                record.value,
                record.key,
                partition=record.partition,
                timestamp=record.timestamp,
                headers=list(record.headers),
                on_delivery=lambda error, _: errors.append(error),
            )
        assert sender.flush(DEADLINE_SECONDS) == 0, f"{topic} does not acknowledge all records"
        assert set(errors) == {None}

    def read(self, topic: str) -> list[Record]:
        """All that the topic has now, by partition and offset. A topic that does not exist has nothing."""
        with closing(self._consumer("reader")) as consumer:
            partitions = self.partitions(topic)
            consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in partitions])
            return to_the_end(consumer, len(partitions))

    def table(self, topic: str) -> dict[str, str]:
        """The latest value of each key that is not deleted."""
        latest = {record.key: record.value for record in self.read(topic)}
        return {key.decode(): value.decode() for key, value in latest.items() if key and value is not None}

    def consume(self, group: str, topic: str, reset: str = "earliest") -> list[Record]:
        """Joins the group, reads from its offsets to the end, commits and leaves."""
        with closing(self._consumer(group, reset)) as consumer:
            consumer.subscribe([topic])
            records = to_the_end(consumer, len(self.partitions(topic)))
            if records:
                consumer.commit(asynchronous=False)
            return records

    def commit(self, group: str, topic: str, offset: int) -> None:
        """Sets the group to this offset in each partition."""
        with closing(self._consumer(group)) as consumer:
            offsets = [TopicPartition(topic, partition, offset) for partition in self.partitions(topic)]
            consumer.commit(offsets=offsets, asynchronous=False)

    def committed(self, group: str, topic: str) -> list[int]:
        """The group's offset in each partition. It is negative if there is none."""
        with closing(self._consumer(group)) as consumer:
            asked = [TopicPartition(topic, partition) for partition in self.partitions(topic)]
            return [found.offset for found in consumer.committed(asked, DEADLINE_SECONDS)]

    def bounds(self, topic: str) -> list[tuple[int, int]]:
        """The first offset and the end of each partition."""
        partitions = self.partitions(topic)
        return wait_for(f"the offsets of {topic}", lambda: self._try_bounds(topic, partitions)) if partitions else []

    def _try_bounds(self, topic: str, partitions: list[int]) -> list[tuple[int, int]] | None:
        """Each try has a new consumer and a short timeout, because librdkafka does not follow a change of leader here.

        If it has once seen a partition without a leader, it fails from its cache and does not ask again. If the leader dies, it
        waits for that broker until the timeout.
        """
        with closing(self._consumer("reader")) as consumer:
            try:
                asked = (TopicPartition(topic, partition) for partition in partitions)
                found = [consumer.get_watermark_offsets(partition, timeout=TRY_SECONDS) for partition in asked]
            except KafkaException as error:
                print(f"no offsets of {topic} yet: {error}")
                return None
        return None if None in found else found

    def _consumer(self, group: str, reset: str = "earliest") -> Consumer:
        own = {"group.id": group, "auto.offset.reset": reset, "enable.auto.commit": False, "enable.partition.eof": True}
        return Consumer({**self.settings, **own, "fetch.wait.max.ms": 50})


def to_the_end(consumer: Consumer, partitions: int) -> list[Record]:
    records: list[Record] = []
    ended: set[int | None] = set()
    deadline = time.monotonic() + DEADLINE_SECONDS
    while len(ended) < partitions:
        assert time.monotonic() < deadline, f"only the partitions {ended} were read to their end"
        for message in consumer.consume(10_000, timeout=0.1):
            error = message.error()
            if error is None:
                records.append(record_of(message))
            elif error.code() == KafkaError._PARTITION_EOF:
                ended.add(message.partition())
            else:
                raise KafkaException(error)
    return sorted(records, key=lambda record: record.partition)


def record_of(message: Message) -> Record:
    partition, headers = message.partition(), message.headers() or []
    assert partition is not None
    assert isinstance(headers, list)
    return Record(message.key(), message.value(), message.timestamp()[1], partition, tuple(headers))
