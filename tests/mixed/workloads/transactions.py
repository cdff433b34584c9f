"""Transactions of librdkafka over a stream, a compacted stream and a group's offset. Some are aborted, and some abandoned.

After an error, only the group's offset says whether a transaction was committed. Its records must agree with that.
"""

import threading
import time
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Any

import confluent_kafka
import felix
from confluent_kafka import KafkaError, KafkaException, TopicPartition

from history import OVERHEAD_BYTES, Place, Reading, Sent
from kafka_traffic import settings
from parts import Workload, draw_class
from promises import BrokenPromiseError, Promise
from scene import DELIVERY_TIMEOUT_SECONDS, Scene
from streams import KIB, Stream
from traffic import expect_all, next_record, note_gap, note_record, patiently, read_log
from workloads.table import Mirror

NAME = "transactions"
TABLE = "transactions-table"
KEYS = 20
RECORDS_PER_SHARD = 3
PAUSE_SECONDS = 0.2
ENDINGS = 6 * ["commit"] + 3 * ["abort"] + ["abandon"]


@dataclass(frozen=True)
class Transactions(Workload):
    stream_class: str
    table_class: str
    shards: int
    value_bytes: int

    @classmethod
    def draw(cls, chance: Random) -> "Transactions":
        return cls(draw_class(chance), draw_class(chance), chance.randint(1, 3), chance.choice([100, 20 * KIB]))

    def streams(self) -> list[Stream]:
        return [
            Stream(NAME, self.stream_class, self.shards, may_grow=True),
            Stream(TABLE, self.table_class, live_bytes=KEYS * (self.value_bytes + OVERHEAD_BYTES), has_groups=True),
        ]

    def run(self, scene: Scene, ready: threading.Event) -> None:
        history = scene.histories[NAME]
        chance = Random(f"{scene.seed} {NAME}")
        writer = TransactionalWriter(scene, self, chance)
        live = Reading("a subscriber")
        with scene.client() as client:
            mirror = Mirror(scene.histories[TABLE], client, "mirror")
            readers = [
                scene.spawn(f"the subscriber of {NAME}", partial(follow, client, live, mirror.done)),
                scene.spawn(f"the mirror of {TABLE}", partial(mirror.follow, scene, away_seconds=5)),
            ]
            scene.expect(Promise.RECOVERY, partial(writer.transact, "commit"))
            ready.set()
            while not scene.calm.wait(PAUSE_SECONDS):
                writer.transact(chance.choice(ENDINGS))
            scene.expect(Promise.RECOVERY, partial(writer.transact, "commit"))
            scene.expect(Promise.RECOVERY, partial(writer.transact, "abort"))
            expect_all(scene, Promise.TRANSACTIONS, history, live)
            scene.expect(Promise.TABLES, mirror.complaint)
            mirror.done.set()
            for reader in readers:
                reader.join()
            history.check_delivery_order(live)
            for reading in (live, read_log(client, history)):
                history.check_stored_order(reading)
                history.check(reading)
            late = Mirror(scene.histories[TABLE], client, "late")
            late.catch_up()
            if complaint := late.complaint():
                raise BrokenPromiseError(Promise.TABLES, complaint)
        scene.say(f"{sum(sent.is_aborted for sent in history.sent)} of {len(history.sent)} records of {NAME} were aborted")


def follow(client: felix.Client, reading: Reading, done: threading.Event) -> None:
    with patiently(partial(client.subscribe, NAME, start=0, on_gap=partial(note_gap, reading))) as subscription:
        while not done.is_set():
            if (record := next_record(subscription)) is not None:
                note_record(reading, record)


class TransactionalWriter:
    """A record gets its place in the history only when its transaction is known to be committed."""

    def __init__(self, scene: Scene, workload: Transactions, chance: Random) -> None:
        self._scene = scene
        self._workload = workload
        self._chance = chance
        self._producer: Any = None
        self._last_committed = 0
        # Of the latest transaction. Its number is the offset that it commits.
        self._number = 0
        self._unsettled: list[Sent] = []
        self._acks: list[tuple[Sent, Place]] = []
        with closing(self._consumer()) as consumer:
            self._group = consumer.consumer_group_metadata()

    def transact(self, ending: str) -> str | None:
        """Returns its error, if there is one. The next transaction then has a new producer."""
        try:
            if self._producer is None:
                self._recover()
            self._fill()
            if ending == "commit":
                self._producer.commit_transaction(DELIVERY_TIMEOUT_SECONDS)
                self._settle(is_committed=True)
            elif ending == "abort":
                self._settle(is_committed=False)
                self._producer.abort_transaction(DELIVERY_TIMEOUT_SECONDS)
            else:
                self._settle(is_committed=False)
                self._producer = None
        except KafkaException as error:
            # A transaction that times out fences its producer.
            if error.args[0].fatal() and error.args[0].code() != KafkaError._FENCED:
                raise BrokenPromiseError(Promise.CLIENTS, f"a transaction has failed with {error}") from error
            self._producer = None
            return f"a transaction fails with {error}"
        return None

    def _recover(self) -> None:
        own = {"transactional.id": NAME, "transaction.timeout.ms": 1000 * DELIVERY_TIMEOUT_SECONDS}
        self._producer = confluent_kafka.Producer(settings(self._scene) | own | {"compression.type": self._scene.kafka_codec})
        self._producer.init_transactions(DELIVERY_TIMEOUT_SECONDS)
        with closing(self._consumer()) as consumer:
            [position] = consumer.committed([TopicPartition(NAME, 0)], DELIVERY_TIMEOUT_SECONDS)
        if position.error:
            raise KafkaException(position.error)
        if self._unsettled:
            self._settle(is_committed=position.offset == self._number)
        if max(position.offset, 0) != self._last_committed:
            raise BrokenPromiseError(Promise.TRANSACTIONS, f"the group has offset {position.offset}, not {self._last_committed}")

    def _fill(self) -> None:
        self._number += 1
        self._acks = []
        self._producer.begin_transaction()
        for _ in range(RECORDS_PER_SHARD):
            self._send(TABLE, 0, b"%d" % self._chance.randrange(KEYS))
            for partition in range(self._workload.shards):
                self._send(NAME, partition, None)
        offsets = [TopicPartition(NAME, 0, self._number)]
        self._producer.send_offsets_to_transaction(offsets, self._group, DELIVERY_TIMEOUT_SECONDS)
        # confluent-kafka garbles a fatal error that comes between delivery reports. The next call raises it again.
        with suppress(SystemError):
            self._producer.flush(DELIVERY_TIMEOUT_SECONDS)

    def _send(self, stream: str, partition: int, key: bytes | None) -> None:
        # Records without a key keep their order only within their partition.
        sent = self._scene.histories[stream].add(key or b"%d" % partition, self._workload.value_bytes, time.time())
        self._unsettled.append(sent)
        self._producer.produce(stream, sent.value(), key, partition=partition, on_delivery=partial(self._note_ack, sent))

    def _note_ack(self, sent: Sent, error: KafkaError | None, message: Any) -> None:
        if error is None:
            self._acks.append((sent, Place(message.partition(), message.offset())))

    def _settle(self, is_committed: bool) -> None:
        if is_committed:
            self._last_committed = self._number
            for sent, place in self._acks:
                sent.place = place
        for sent in self._unsettled:
            sent.is_aborted = not is_committed
        self._unsettled = []

    def _consumer(self) -> Any:
        return confluent_kafka.Consumer(settings(self._scene) | {"group.id": NAME})
