"""Many clients of each kind, most of them idle. Together their publishers need more memory than the brokers have for them."""

import itertools
import socket
import threading
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Literal

from kafka_traffic import KafkaGroup, KafkaWriter
from parts import Workload, draw_class
from promises import Promise
from scene import POLL_SECONDS, Scene
from streams import MIB, Retention, Stream
from traffic import Draft, Writer, expect_all, patiently, read_log

NAME = "crowd"
WIDE = "crowd-wide"
WIDE_SHARDS = 192
VALUE_BYTES = 100
VISIT_PAUSE_SECONDS = 0.5
MEMBER_STAY_SECONDS = 1
TRANSPORTS: tuple[Literal["udp", "tcp"], ...] = ("udp", "tcp")


@dataclass(frozen=True)
class Crowd(Workload):
    stream_class: str
    publishers: int
    """Felix's clients that stay, each with a publisher of all shards of a wide stream. Eight use up a broker's permits."""
    producers: int
    """The same for Kafka's."""
    silent_sockets: int
    """To each broker's port for Kafka."""

    frequency = 0.4

    @classmethod
    def draw(cls, chance: Random) -> "Crowd":
        return cls(draw_class(chance), chance.choice([4, 10]), chance.choice([2, 12]), chance.choice([0, 20]))

    def streams(self) -> list[Stream]:
        return [
            Stream(NAME, self.stream_class, 1, Retention(4 * MIB), keeps_retention=True, has_one_writer=False),
            Stream(WIDE, "memory", WIDE_SHARDS, has_one_writer=False),
        ]

    def run(self, scene: Scene, ready: threading.Event) -> None:
        history = scene.histories[NAME]
        group = KafkaGroup(scene, history)
        with ExitStack() as staying:
            residents = Residents(scene, staying, self)
            residents.write()
            visitors = [
                scene.spawn(f"Felix's visitors of {NAME}", partial(keep_visiting, scene)),
                scene.spawn(f"Kafka's visitors of {NAME}", partial(keep_producing, scene)),
            ]
            member = scene.spawn(f"the members of {NAME}", partial(keep_joining, group))
            ready.set()
            for visitor in visitors:
                visitor.join()
            residents.write()
        expect_all(scene, Promise.RECORDS, history, group.reading)
        group.done.set()
        member.join()
        with scene.client() as client:
            for reading in (group.reading, read_log(client, history)):
                history.check(reading)


class Residents:
    """The clients that write before the faults and after them, and are idle in between."""

    def __init__(self, scene: Scene, staying: ExitStack, crowd: Crowd) -> None:
        wide = scene.histories[WIDE]
        self._writers = []
        for transport in itertools.islice(itertools.cycle(TRANSPORTS), crowd.publishers):
            client = staying.enter_context(scene.client(transport))
            self._writers += [Writer(scene, client, wide), Writer(scene, client, scene.histories[NAME])]
        self._producers = [KafkaWriter(scene, wide) for _ in range(crowd.producers)]
        for address in scene.brokers.bootstrap().split(",") * crowd.silent_sockets:
            host, port = address.rsplit(":", 1)
            # A broker may refuse or displace them.
            with suppress(ConnectionError):
                staying.enter_context(socket.create_connection((host, int(port))))

    def write(self) -> None:
        """No fault may be in force."""
        for producer in self._producers:
            producer.send(WIDE_SHARDS, VALUE_BYTES)
        for writer in self._writers:
            writer.write_surely([Draft(b"%d" % key, VALUE_BYTES) for key in range(10)])
        for producer in self._producers:
            producer.flush()


def keep_visiting(scene: Scene) -> None:
    """Each client subscribes, publishes a record, and leaves."""
    history = scene.histories[NAME]
    for transport in itertools.cycle(TRANSPORTS):
        client = patiently(partial(scene.connect, transport))
        with patiently(partial(client.subscribe, NAME)):
            patiently(partial(Writer, scene, client, history)).write([Draft(b"visitor", VALUE_BYTES)])
        client.close()
        if scene.calm.wait(VISIT_PAUSE_SECONDS):
            return


def keep_producing(scene: Scene) -> None:
    """Each idempotent producer sends a record, and leaves when it has the ack."""
    while not scene.calm.wait(VISIT_PAUSE_SECONDS):
        producer = KafkaWriter(scene, scene.histories[NAME])
        producer.send(1, VALUE_BYTES)
        while producer.wait_for_acks(POLL_SECONDS) and not scene.calm.is_set():
            pass
        producer.flush()


def keep_joining(group: KafkaGroup) -> None:
    while not group.done.is_set():
        group.consume(MEMBER_STAY_SECONDS)
