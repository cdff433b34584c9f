"""Real clients that run through faults, each in a thread. They note what was acknowledged, and what they have read."""

import itertools
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from functools import partial
from random import Random
from typing import Any

import confluent_kafka
import kafka  # type: ignore[import-untyped]
from confluent_kafka import KafkaError, KafkaException, TopicPartition

from brokers import Brokers, wait_for
from fault_history import History, Record
from processes import RunError
from stream_codecs import KAFKA_CODECS

TOPIC = "orders"
PARTITIONS = range(3)
SPEC: dict[str, object] = {"class": "quorum", "shards": len(PARTITIONS)}
# Short, so that a producer has several batches in flight when a fault comes.
SEND_PAUSE_SECONDS = 0.05
# No record may time out, however long the machine stalls.
DELIVERY_TIMEOUT_MS = 600_000
RECONNECT_MS = 500
# Each fourth value ends with this, so that its batch is worth compressing.
FILLER = "+" + "filler" * 200


def keep_metadata_refreshing(producer: Any) -> None:
    """kafka-python 3.0.13 never asks for metadata again if a broker resets the connection during such a request."""
    metadata = producer._metadata
    refresh = metadata._do_refresh_metadata

    async def refresh_with_kafka_errors(node: object) -> None:
        try:
            await refresh(node)
        except OSError as error:
            raise kafka.errors.KafkaConnectionError(str(error)) from error

    metadata._do_refresh_metadata = refresh_with_kafka_errors


class Load:
    """Three producers, two members of a group, and a client that commits offsets and reads them back."""

    def __init__(self, brokers: Brokers, chance: Random) -> None:
        self.history = History(idempotent={"librdkafka", "kafka-python"})
        self._brokers = brokers
        self._producers_stop, self._all_stop = threading.Event(), threading.Event()
        self._commit_start("billing")
        idempotent = {"enable.idempotence": True, "compression.type": chance.choice(KAFKA_CODECS)}
        plain = {"compression.type": chance.choice(["none", *KAFKA_CODECS])}
        self._producers = [
            in_thread(partial(self._produce_by_librdkafka, "librdkafka", idempotent)),
            in_thread(partial(self._produce_by_librdkafka, "librdkafka-plain", plain)),
            in_thread(self._produce_by_kafka_python),
        ]
        self._others = [in_thread(self._consume), in_thread(self._consume), in_thread(self._commit)]

    def check(self) -> None:
        """Raises the error at which a client has given up."""
        for client in self._producers + self._others:
            if client.done():
                client.result()

    def stop_producers(self) -> bool:
        """Whether each of their records has its ack by now."""
        self._producers_stop.set()
        return all(producer.done() for producer in self._producers)

    def stop(self) -> bool:
        """Stops the other clients. Returns whether they have ended by now."""
        self._all_stop.set()
        return all(client.done() for client in self._others)

    def close(self) -> None:
        self._producers_stop.set()
        self._all_stop.set()

    def read_log(self) -> list[Record]:
        """All records of the topic, by a new consumer."""
        consumer = self._consumer("check", {"enable.partition.eof": True, "enable.auto.commit": False})
        consumer.assign([TopicPartition(TOPIC, partition, confluent_kafka.OFFSET_BEGINNING) for partition in PARTITIONS])
        records, unfinished = [], set(PARTITIONS)
        while unfinished:
            message = consumer.poll(DELIVERY_TIMEOUT_MS / 1000)
            if message is None:
                raise RunError(f"the partitions {unfinished} do not end")
            if message.error() is None:
                records.append(record_of(message))
            elif message.error().code() == KafkaError._PARTITION_EOF:
                unfinished.discard(message.partition())
            else:
                raise KafkaException(message.error())
        consumer.close()
        return records

    def _settings(self) -> dict[str, Any]:
        tls = {"security.protocol": "SSL", "ssl.ca.location": str(self._brokers.ca)}
        return tls | {"bootstrap.servers": self._brokers.bootstrap(), "reconnect.backoff.max.ms": RECONNECT_MS, "log_level": 2}

    def _consumer(self, group: str, settings: dict[str, Any]) -> Any:
        return confluent_kafka.Consumer(self._settings() | {"group.id": group} | settings)

    def _commit_start(self, group: str) -> None:
        consumer = self._consumer(group, {"enable.auto.commit": False})
        starts = [TopicPartition(TOPIC, partition, 0) for partition in PARTITIONS]
        wait_for(f"the first commit of {group}", lambda: is_acknowledged(consumer, starts))
        consumer.close()

    def _values(self, producer: str) -> Iterator[tuple[int, str]]:
        """Paces a producer, and gives it the partition and the value of each record."""
        for number in itertools.count():
            if self._producers_stop.wait(SEND_PAUSE_SECONDS):
                return
            for partition in PARTITIONS:
                yield partition, f"{producer} {number}{FILLER if number % 4 == 0 else ''}"

    def _produce_by_librdkafka(self, name: str, settings: dict[str, Any]) -> None:
        def note(error: KafkaError | None, message: Any) -> None:
            if error is not None:
                raise KafkaException(error)
            self.history.acknowledge(record_of(message))

        producer = confluent_kafka.Producer(self._settings() | {"delivery.timeout.ms": DELIVERY_TIMEOUT_MS} | settings)
        for partition, value in self._values(name):
            producer.produce(TOPIC, value, partition=partition, on_delivery=note)
            producer.poll(0)
        producer.flush()

    def _produce_by_kafka_python(self) -> None:
        def note(value: str, stored: Any) -> None:
            self.history.acknowledge(Record(stored.partition, stored.offset, value.removesuffix(FILLER)))

        errors: list[Exception] = []
        producer = kafka.KafkaProducer(
            bootstrap_servers=self._brokers.bootstrap().split(","),
            security_protocol="SSL",
            ssl_cafile=str(self._brokers.ca),
            enable_idempotence=True,
            compression_type="gzip",
            delivery_timeout_ms=DELIVERY_TIMEOUT_MS,
            reconnect_backoff_max_ms=RECONNECT_MS,
        )
        keep_metadata_refreshing(producer)
        for partition, value in self._values("kafka-python"):
            producer.send(TOPIC, value.encode(), partition=partition).add_callback(note, value).add_errback(errors.append)
            if errors:
                break
        producer.close()
        if errors:
            raise errors[0]

    def _consume(self) -> None:
        """A member that fails if it is out of range, or is told that its group has no offset."""
        consumer = self._consumer("billing", {"auto.offset.reset": "error", "auto.commit.interval.ms": 500})
        consumer.subscribe([TOPIC])
        while not self._all_stop.is_set():
            for message in consumer.consume(1000, 0.2):
                if message.error() is None:
                    self.history.consume(record_of(message))
                elif message.error().code() == KafkaError._AUTO_OFFSET_RESET:
                    raise KafkaException(message.error())
        consumer.close()

    def _commit(self) -> None:
        """Commits to the partitions in turn, so that the next commit cannot hide the loss of the last one."""
        consumer = self._consumer("ledger", {"enable.auto.commit": False})
        for offset in itertools.count():
            if self._all_stop.wait(SEND_PAUSE_SECONDS):
                break
            partition = offset % len(PARTITIONS)
            if is_acknowledged(consumer, [TopicPartition(TOPIC, partition, offset)]):
                self.history.commit(partition, offset)
            self._read_commits(consumer)
        consumer.close()

    def _read_commits(self, consumer: Any) -> None:
        while not self._all_stop.is_set():
            try:
                told = consumer.committed([TopicPartition(TOPIC, partition) for partition in PARTITIONS], 10)
            except KafkaException:
                continue
            if all(each.error is None for each in told):
                return self.history.read_commits({each.partition: each.offset for each in told})


def is_acknowledged(consumer: Any, offsets: list[TopicPartition]) -> bool:
    """Commits the offsets. After an error, they may be stored or not."""
    try:
        return all(each.error is None for each in consumer.commit(offsets=offsets, asynchronous=False))
    except KafkaException:
        return False


def record_of(message: Any) -> Record:
    return Record(message.partition(), message.offset(), message.value().decode().removesuffix(FILLER))


def in_thread(work: Callable[[], None]) -> "Future[None]":
    """Unlike those of an executor, the thread does not keep a failed run from ending."""
    outcome: Future[None] = Future()

    def run() -> None:
        try:
            work()
            outcome.set_result(None)
        except Exception as error:
            outcome.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return outcome
