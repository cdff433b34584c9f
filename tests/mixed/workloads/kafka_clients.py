"""An idempotent producer and a group of librdkafka. Felix's client reads the stream at the end."""

import threading
from dataclasses import dataclass
from functools import partial
from random import Random

from kafka_traffic import KafkaGroup, KafkaWriter
from parts import Workload, draw_class
from promises import Promise
from scene import Scene
from streams import KIB, MIB, SHORTEST_RETENTION, Retention, Stream
from traffic import expect_all, read_log

NAME = "kafka"
AMPLE_RETENTION = Retention(4 * MIB)
BURST_PAUSE_SECONDS = 0.25
RECORDS_PER_BURST = 6
MEMBER_STAY_SECONDS = 10


@dataclass(frozen=True)
class KafkaClients(Workload):
    stream_class: str
    shards: int
    retention: Retention = AMPLE_RETENTION
    value_bytes: int = 100
    member_away_seconds: float = 0

    @classmethod
    def draw(cls, chance: Random) -> "KafkaClients":
        return cls(
            draw_class(chance),
            shards=chance.randint(1, 3),
            retention=chance.choice([SHORTEST_RETENTION, AMPLE_RETENTION]),
            value_bytes=chance.choice([100, 8 * KIB]),
            member_away_seconds=chance.choice([0, 20]),
        )

    def streams(self) -> list[Stream]:
        return [Stream(NAME, self.stream_class, self.shards, self.retention)]

    def run(self, scene: Scene, ready: threading.Event) -> None:
        history = scene.histories[NAME]
        group = KafkaGroup(scene, history)
        member = scene.spawn("the Kafka group", partial(self._keep_consuming, scene, group))
        writer = KafkaWriter(scene, history)
        writer.send(RECORDS_PER_BURST, self.value_bytes)
        writer.flush()
        ready.set()
        while not scene.calm.wait(BURST_PAUSE_SECONDS):
            writer.send(RECORDS_PER_BURST, self.value_bytes)
        writer.flush()
        expect_all(scene, Promise.RECORDS, history, group.reading)
        group.done.set()
        member.join()
        with scene.client() as client:
            for reading in (group.reading, read_log(client, history)):
                history.check_stored_order(reading)
                history.check(reading)

    def _keep_consuming(self, scene: Scene, group: KafkaGroup) -> None:
        while not group.done.is_set():
            group.consume(MEMBER_STAY_SECONDS)
            scene.calm.wait(self.member_away_seconds)
