"""A quorum stream with many shards, whose subscribers have a client each. All get a burst of records during each fault."""

import threading
import time
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Literal

import felix

from history import Reading
from parts import Workload
from promises import BrokenPromiseError, Promise
from scene import Scene
from streams import MIB, Retention, Stream
from traffic import Writer, expect_all, next_record, note_gap, note_record, patiently, with_many_keys

# With this many, nearly every shard gets a record.
KEYS_PER_SHARD = 4


@dataclass(frozen=True)
class WideStream(Workload):
    shards: int
    subscribers: int
    transport: Literal["udp", "tcp"] = "udp"
    value_bytes: int = 100
    may_fail: bool = True
    """Whether a record may fail during a fault. The burst is then sent again."""

    frequency = 0.3

    @classmethod
    def draw(cls, chance: Random) -> "WideStream":
        return cls(chance.choice([16, 32]), chance.choice([1, 4]), chance.choice(["udp", "tcp"]), chance.choice([100, 2000]))

    @property
    def name(self) -> str:
        return f"wide-{self.transport}"

    def streams(self) -> list[Stream]:
        return [Stream(self.name, "quorum", self.shards, Retention(MIB))]

    def run(self, scene: Scene, ready: threading.Event) -> None:
        history = scene.histories[self.name]
        readings = [Reading(f"subscriber {number}") for number in range(self.subscribers)]
        done = threading.Event()
        with ExitStack() as staying:
            clients = [staying.enter_context(scene.client(self.transport)) for _ in readings]
            followers = []
            for client, reading in zip(clients, readings, strict=True):
                subscribe = partial(client.subscribe, self.name, start="earliest", on_gap=partial(note_gap, reading))
                following = partial(follow, patiently(subscribe), reading, done)
                followers.append(scene.spawn(f"{reading.reader} of {self.name}", following))
            # The publisher's acks share a connection with the records of a subscriber.
            deliver_burst = partial(self._deliver_burst, scene, clients[0], readings)
            deliver_burst()
            scene.checks_during_faults.append(deliver_burst)
            ready.set()
            scene.calm.wait()
            deliver_burst()
            done.set()
            for follower in followers:
                follower.join()
        for reading in readings:
            history.check_delivery_order(reading)
            history.check(reading)

    def _deliver_burst(self, scene: Scene, client: felix.Client, readings: list[Reading]) -> None:
        if len(scene.stopped | scene.full) > 1:
            return
        history = scene.histories[self.name]
        # A former publisher would go by the rate that the link had before the fault.
        writer = patiently(partial(Writer, scene, client, history))
        began = time.monotonic()
        burst = with_many_keys(KEYS_PER_SHARD * self.shards, self.value_bytes)
        if self.may_fail:
            writer.write_surely(burst)
        elif failure := writer.write(burst):
            raise BrokenPromiseError(Promise.LINKS, failure)
        for reading in readings:
            expect_all(scene, Promise.WIDE_STREAMS, history, reading)
        scene.say(f"all subscribers of {self.name} have a burst after {time.monotonic() - began:.1f} s")


def follow(subscription: felix.Subscription, reading: Reading, done: threading.Event) -> None:
    while not done.is_set():
        if (record := next_record(subscription)) is not None:
            note_record(reading, record)
