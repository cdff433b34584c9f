"""A producer and a group of librdkafka, which note all outcomes in a history."""

import threading
import time
from functools import partial
from typing import Any

import confluent_kafka
from confluent_kafka import KafkaError, KafkaException, TopicPartition

from brokers import wait_for
from fault_load import DELIVERY_TIMEOUT_MS, RECONNECT_MS, is_acknowledged
from history import Gap, History, Place, Reading, Seen, Sent, number_of
from promises import BrokenPromiseError, Promise
from scene import DELIVERY_TIMEOUT_SECONDS, POLL_SECONDS, Scene


def settings(scene: Scene) -> dict[str, Any]:
    tls = {"security.protocol": "SSL", "ssl.ca.location": str(scene.brokers.ca)}
    return tls | {"bootstrap.servers": scene.brokers.bootstrap(), "reconnect.backoff.max.ms": RECONNECT_MS, "log_level": 0}


class KafkaWriter:
    """An idempotent producer, which collects records for `linger_ms`."""

    def __init__(self, scene: Scene, history: History, linger_ms: int = 5) -> None:
        self._scene = scene
        self._history = history
        own = {"enable.idempotence": True, "delivery.timeout.ms": DELIVERY_TIMEOUT_MS, "linger.ms": linger_ms}
        self._producer = confluent_kafka.Producer(settings(scene) | own | {"compression.type": scene.kafka_codec})

    def send(self, count: int, size: int, deliver_at: float | None = None) -> None:
        """Spreads the records over the partitions, and does not wait for their acks."""
        stream = self._history.stream
        headers: Any = None if deliver_at is None else {"felix.deliver-at": b"%d" % (deliver_at * 1000)}
        for index in range(count):
            sent = self._history.add(b"", size, time.time(), deliver_at=deliver_at)
            note = partial(note_delivery, sent)
            self._producer.produce(stream.name, sent.value(), partition=index % stream.shards, headers=headers, on_delivery=note)
        self._producer.poll(0)

    def wait_for_acks(self, seconds: float) -> int:
        """Returns the number of records that still have none."""
        return int(self._producer.flush(seconds))

    def flush(self) -> None:
        """No fault may be in force."""

        def complaint() -> str | None:
            left = self.wait_for_acks(POLL_SECONDS)
            return f"librdkafka waits for the acks of {left} records of {self._history.stream.name}" if left else None

        self._scene.expect(Promise.RECOVERY, complaint)


def note_delivery(sent: Sent, error: KafkaError | None, message: Any) -> None:
    if error is not None:
        raise BrokenPromiseError(Promise.CLIENTS, f"librdkafka has failed a record: {error}")
    sent.place = Place(message.partition(), message.offset())


class KafkaGroup:
    """Kafka's protocol has no gaps. So what the group passes after it was out of range counts as one."""

    def __init__(self, scene: Scene, history: History) -> None:
        self.reading = Reading("the Kafka group")
        self.done = threading.Event()
        self._scene = scene
        self._history = history
        self._topic = history.stream.name
        self._committed = dict.fromkeys(range(history.stream.shards), 0)
        consumer = self._consumer()
        starts = [TopicPartition(self._topic, partition, 0) for partition in self._committed]
        wait_for(f"the first commit for {self._topic}", lambda: is_acknowledged(consumer, starts))
        consumer.close()

    def consume(self, seconds: float) -> None:
        """Joins the group, and leaves it this long after its first record, when it is `done`, or when it was out of range."""
        consumer = self._consumer()
        consumer.subscribe([self._topic])
        end = None
        while not self.done.is_set() and (end is None or time.monotonic() < end):
            messages = consumer.consume(1000, POLL_SECONDS)
            if records := [message for message in messages if message.error() is None]:
                self._take(consumer, records)
                end = end or time.monotonic() + seconds
            if resets := [message for message in messages if is_out_of_range(message)]:
                for message in resets:
                    self._pass_removed_offsets(consumer, message.partition())
                break
        consumer.close()

    def _consumer(self) -> Any:
        own = {"group.id": self._topic, "auto.offset.reset": "error", "enable.auto.commit": False, "session.timeout.ms": 10_000}
        return confluent_kafka.Consumer(settings(self._scene) | own)

    def _take(self, consumer: Any, records: list[Any]) -> None:
        self.reading.records += [Seen(Place(each.partition(), each.offset()), number_of(each.value())) for each in records]
        self._commit(consumer, {each.partition(): each.offset() + 1 for each in records})

    def _commit(self, consumer: Any, offsets: dict[int, int]) -> None:
        if is_acknowledged(consumer, [TopicPartition(self._topic, partition, offset) for partition, offset in offsets.items()]):
            self._committed |= offsets

    def _pass_removed_offsets(self, consumer: Any, partition: int) -> None:
        """If it fails, the next member is out of range again."""
        try:
            bounds = consumer.get_watermark_offsets(TopicPartition(self._topic, partition), DELIVERY_TIMEOUT_SECONDS)
        except KafkaException:
            return
        if bounds is None:
            return
        earliest = bounds[0]
        gap = Gap(partition, self._committed[partition], earliest, "not_kept", time.time())
        if not self._history.may_have_record_in(gap):
            where = f"its commit is {gap.start} and the earliest offset {earliest}"
            raise BrokenPromiseError(Promise.KAFKA, f"in partition {partition} of {self._topic}, {where}")
        self.reading.gaps.append(gap)
        self._commit(consumer, {partition: earliest})


def is_out_of_range(message: Any) -> bool:
    return message.error() is not None and bool(message.error().code() == KafkaError._AUTO_OFFSET_RESET)
