"""Two publishers send the same records with ids, again until they are acknowledged, and repeat older ones too."""

import threading
import time
from dataclasses import dataclass, replace
from functools import partial
from random import Random

import felix

from history import History, Place, Sent
from parts import Workload, draw_class
from promises import BrokenPromiseError, Promise
from scene import PASSING_ERRORS, Scene
from streams import MIB, SHORTEST_RETENTION, Retention, Stream
from traffic import read_log

NAME = "ids"
AMPLE_RETENTION = Retention(4 * MIB)
BURST_PAUSE_SECONDS = 0.25
NEW_IDS_PER_BURST = 6
OLD_IDS_PER_BURST = 2
VALUE_BYTES = 100


@dataclass(frozen=True)
class Ids(Workload):
    stream_class: str
    shards: int
    window: int = 100
    retention: Retention = AMPLE_RETENTION

    @classmethod
    def draw(cls, chance: Random) -> "Ids":
        retention = chance.choice([SHORTEST_RETENTION, AMPLE_RETENTION])
        return cls(draw_class(chance), chance.randint(1, 3), chance.choice([100, 5000]), retention)

    def streams(self) -> list[Stream]:
        stream = Stream(NAME, self.stream_class, self.shards, self.retention, has_one_writer=False, may_grow=True)
        return [replace(stream, deduplication_window=self.window)]

    def run(self, scene: Scene, ready: threading.Event) -> None:
        history = scene.histories[NAME]
        chance = Random(f"{scene.seed} {NAME}")
        with scene.client() as first, scene.client() as second:
            publishers = [first.publisher(NAME), second.publisher(NAME)]
            scene.expect(Promise.RECOVERY, partial(send, publishers, self._burst(history, chance)))
            ready.set()
            while not scene.calm.wait(BURST_PAUSE_SECONDS):
                burst = self._burst(history, chance)
                while send(publishers, burst):
                    time.sleep(BURST_PAUSE_SECONDS)
            scene.expect(Promise.RECOVERY, partial(send, publishers, self._burst(history, chance)))
            history.check(read_log(first, history))

    def _burst(self, history: History, chance: Random) -> list[Sent]:
        """The older records are within the window, in whichever order their bursts were stored."""
        recent = history.sent[-(self.window - 2 * NEW_IDS_PER_BURST) :]
        older = chance.sample(recent, min(len(recent), OLD_IDS_PER_BURST))
        return [history.add(b"", VALUE_BYTES, time.time()) for _ in range(NEW_IDS_PER_BURST)] + older


def send(publishers: list[felix.Publisher], burst: list[Sent]) -> str | None:
    """Returns one of the errors, if there are any."""
    acks = [(sent, publisher.send(sent.value(), id=str(sent.number))) for sent in burst for publisher in publishers]
    failure = None
    for sent, ack in acks:
        try:
            receipt = ack.result()
        except PASSING_ERRORS as error:
            failure = f"a record of {NAME} fails with {error!r}"
            continue
        place = Place(receipt.shard, receipt.offset)
        if sent.place not in (None, place):
            raise BrokenPromiseError(Promise.IDS, f"the id {sent.number} has receipts for {sent.place} and for {place}")
        sent.place = place
    return failure
