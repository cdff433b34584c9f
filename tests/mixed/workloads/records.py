"""A publisher of a plain stream, a subscriber that follows it, and one that reads it all at the end."""

import threading
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import ClassVar, Literal

import felix

from history import Reading
from parts import Workload, draw_class
from promises import Promise
from scene import Scene
from streams import KIB, MIB, SHORTEST_RETENTION, Retention, Stream
from traffic import Writer, expect_all, next_record, note_gap, note_record, read_log, with_many_keys


@dataclass(frozen=True)
class Records(Workload):
    stream_class: str
    shards: int
    retention: Retention
    value_bytes: int = 200
    records_per_burst: int = 12
    burst_pause_seconds: float = 0.25
    reader_pause_seconds: float = 0
    """After each record, while there are faults."""
    transport: Literal["udp", "tcp"] = "udp"

    name: ClassVar[str] = "records"

    @classmethod
    def draw(cls, chance: Random) -> "Records":
        return cls(
            draw_class(chance),
            shards=chance.randint(1, 3),
            retention=chance.choice([SHORTEST_RETENTION, Retention(4 * MIB)]),
            value_bytes=chance.choice([20, 200, 4 * KIB]),
            reader_pause_seconds=chance.choice([0, 0, 0.2]),
            transport=chance.choice(["udp", "tcp"]),
        )

    def streams(self) -> list[Stream]:
        return [Stream(self.name, self.stream_class, self.shards, self.retention, may_grow=True)]

    def run(self, scene: Scene, ready: threading.Event) -> None:
        history = scene.histories[self.name]
        reading = Reading("the subscriber")
        burst = with_many_keys(self.records_per_burst, self.value_bytes)
        done = threading.Event()
        with scene.client(self.transport) as client:
            subscription = client.subscribe(self.name, start="earliest", on_gap=partial(note_gap, reading))
            follower = scene.spawn(f"the subscriber of {self.name}", partial(self._follow, scene, subscription, reading, done))
            writer = Writer(scene, client, history)
            writer.write_surely(burst)
            ready.set()
            while not scene.calm.wait(self.burst_pause_seconds):
                writer.write(burst)
            writer.write_surely(burst)
            expect_all(scene, Promise.RECORDS, history, reading)
            done.set()
            follower.join()
            history.check_delivery_order(reading)
            for each in (reading, read_log(client, history)):
                history.check_stored_order(each)
                history.check_key_order(each)
                history.check(each)

    def _follow(self, scene: Scene, subscription: felix.Subscription, reading: Reading, done: threading.Event) -> None:
        while not done.is_set():
            if (record := next_record(subscription)) is not None:
                note_record(reading, record)
                scene.calm.wait(self.reader_pause_seconds)
