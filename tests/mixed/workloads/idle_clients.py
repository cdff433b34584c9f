"""Clients of both protocols that handle a record, and the next one only after all faults, and after timeouts and retention."""

import asyncio
import ssl
import threading
import time
from dataclasses import dataclass
from functools import partial
from random import Random

import aiokafka  # type: ignore[import-untyped]
import felix

from brokers import DEADLINE_SECONDS
from history import History, Place, Reading
from kafka_traffic import KafkaGroup
from parts import Workload, draw_class
from promises import BrokenPromiseError, Promise
from scene import Scene
from streams import SHORTEST_RETENTION, Stream
from traffic import Draft, Writer, expect_all, next_record, note_gap, note_record

NAME = "idle"
VALUE_BYTES = 100
# In place of aiokafka's nine minutes.
CONNECTION_IDLE_MS = 2000


@dataclass(frozen=True)
class IdleClients(Workload):
    stream_class: str
    idle_seconds: int
    """At least this long. The retention passes after 60 s, and a broker may forget a client that has left after 120 s."""

    frequency = 0.4

    @classmethod
    def draw(cls, chance: Random) -> "IdleClients":
        return cls(draw_class(chance), chance.choice([0, 80, 140]))

    def streams(self) -> list[Stream]:
        return [Stream(NAME, self.stream_class, 1, SHORTEST_RETENTION)]

    def run(self, scene: Scene, ready: threading.Event) -> None:
        with scene.client() as client:
            asyncio.run(self._run(scene, client, ready))

    async def _run(self, scene: Scene, client: felix.Client, ready: threading.Event) -> None:
        """Calls that block get a thread, since aiokafka needs the event loop to notice that it is idle."""
        history = scene.histories[NAME]
        readers = Readers(scene, client, history)
        writer = Writer(scene, client, history)

        async def handle_records() -> None:
            await asyncio.to_thread(writer.write_surely, [Draft(b"key", VALUE_BYTES)])
            await produce(producer, history)
            await asyncio.to_thread(readers.read_all)

        async with aiokafka.AIOKafkaProducer(
            bootstrap_servers=scene.brokers.bootstrap().split(","),
            security_protocol="SSL",
            ssl_context=ssl.create_default_context(cafile=scene.brokers.ca),
            enable_idempotence=True,
            connections_max_idle_ms=CONNECTION_IDLE_MS,
        ) as producer:
            await handle_records()
            ready.set()
            await asyncio.sleep(self.idle_seconds)
            await asyncio.to_thread(scene.calm.wait)
            await handle_records()


async def produce(producer: aiokafka.AIOKafkaProducer, history: History) -> None:
    sent = history.add(b"", VALUE_BYTES, time.time())
    try:
        stored = await asyncio.wait_for(producer.send_and_wait(NAME, sent.value()), DEADLINE_SECONDS)
    except (aiokafka.errors.KafkaError, asyncio.TimeoutError) as error:
        raise BrokenPromiseError(Promise.CLIENTS, f"aiokafka has failed record {sent.number} with {error!r}") from error
    sent.place = Place(stored.partition, stored.offset)


class Readers:
    """A subscription that stays open, and a Kafka group that has a member only while there are records."""

    def __init__(self, scene: Scene, client: felix.Client, history: History) -> None:
        self._scene = scene
        self._history = history
        self._reading = Reading("the subscriber")
        self._subscription = client.subscribe(NAME, start="earliest", on_gap=partial(note_gap, self._reading))
        self._group = KafkaGroup(scene, history)

    def read_all(self) -> None:
        self._group.done.clear()
        threads = [self._scene.spawn("the idle subscriber", self._follow), self._scene.spawn("the idle group", self._consume)]
        for reading in (self._reading, self._group.reading):
            expect_all(self._scene, Promise.RECORDS, self._history, reading)
        self._group.done.set()
        for thread in threads:
            thread.join()
        self._history.check_delivery_order(self._reading)
        for reading in (self._reading, self._group.reading):
            self._history.check(reading)

    def _follow(self) -> None:
        while not self._group.done.is_set():
            if (record := next_record(self._subscription)) is not None:
                note_record(self._reading, record)

    def _consume(self) -> None:
        while not self._group.done.is_set():
            self._group.consume(DEADLINE_SECONDS)
