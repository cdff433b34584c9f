"""Small, well-behaved streams of each class, which have to be served unless a fault hits their own brokers.

Each shard has a thread that publishes a record, reads it back, and reads the shard's oldest record, which comes from the log.
"""

import itertools
import threading
import time
from dataclasses import dataclass
from functools import partial

import felix

from brokers import wait_for
from history import Place
from parts import BROKERS
from promises import BrokenPromiseError, Promise
from scene import DELIVERY_TIMEOUT_SECONDS, PASSING_ERRORS, POLL_SECONDS, Scene
from streams import KIB, Retention, Stream

# How long a shard may go unserved. It is far above any failover on a slow machine, and below the deadline of other waits.
PATIENCE_SECONDS = 90
PAUSE_SECONDS = 1
# The ring holds only a few of the records.
RING_BYTES = 64 * KIB
VALUE_BYTES = 4 * KIB

STREAMS = [
    Stream(f"small-{stream_class}", stream_class, len(BROKERS), Retention(1024 * KIB), RING_BYTES, keeps_retention=True)
    for stream_class in ("memory", "durable", "quorum")
]


@dataclass
class Shard:
    stream: Stream
    number: int
    key: bytes
    owed_since: float
    """The last time at which it was served, or a fault excused it."""
    leader: int = 0
    served_at: float = 0
    """When the last successful probe began."""
    last_error: str = "no answer"


class Canary:
    def __init__(self, scene: Scene) -> None:
        self._scene = scene
        self._client = scene.connect()
        self._shards = [shard for stream in STREAMS for shard in self._find_shards(stream)]
        self._ends = threading.Event()
        self.find_leaders()
        self._threads = [scene.spawn(shard.stream.name, partial(self._keep_probing, shard)) for shard in self._shards]
        self._threads.append(scene.spawn("the watch over the small streams", self._watch))

    def find_leaders(self) -> None:
        """Call it before each fault, since a former one may have moved shards."""
        brokers = self._scene.brokers
        wait_for("the end of all moves", lambda: brokers.call("GET", "cluster")["shardsMoving"] == 0)
        for shard in self._shards:
            shard.leader = brokers.leader(shard.stream.name, shard.number)

    def wait_until_served(self) -> None:
        """Until each shard that no fault excuses has passed a new probe."""
        now = time.monotonic()
        while any(shard.served_at < now and not self._is_excused(shard) for shard in self._shards):
            time.sleep(POLL_SECONDS)

    def close(self) -> None:
        self._ends.set()
        for thread in self._threads:
            thread.join()
        self._client.close()

    def _find_shards(self, stream: Stream) -> list[Shard]:
        """Tries keys until it has one of each shard."""
        shards: dict[int, Shard] = {}
        keys = (b"%d" % number for number in itertools.count())
        publisher = self._client.publisher(stream.name)

        def complaint() -> str | None:
            while len(shards) < stream.shards:
                key = next(keys)
                try:
                    number = self._publish(publisher, key).shard
                except PASSING_ERRORS as error:
                    return f"a record of {stream.name} fails with {error!r}"
                shards[number] = Shard(stream, number, key, time.monotonic())
            return None

        self._scene.expect(Promise.SERVICE, complaint)
        publisher.close()
        return list(shards.values())

    def _is_excused(self, shard: Shard) -> bool:
        hit = self._scene.stopped | self._scene.full if shard.stream.has_logs() else self._scene.stopped
        return len(hit) > 1 if shard.stream.stream_class == "quorum" else shard.leader in hit

    def _watch(self) -> None:
        while not self._ends.wait(POLL_SECONDS):
            for shard in self._shards:
                if self._is_excused(shard):
                    shard.owed_since = time.monotonic()
                elif time.monotonic() - shard.owed_since > PATIENCE_SECONDS:
                    what = f"shard {shard.number} of {shard.stream.name} was not served for {PATIENCE_SECONDS} s"
                    raise BrokenPromiseError(Promise.SERVICE, f"{what}: {shard.last_error}")

    def _keep_probing(self, shard: Shard) -> None:
        publisher = self._client.publisher(shard.stream.name)
        while not self._ends.wait(PAUSE_SECONDS):
            began = time.monotonic()
            action = "publishing"
            try:
                place = self._publish(publisher, shard.key)
                action = "reading the new record"
                self._read(shard, place.offset)
                action = "reading the oldest record"
                self._read(shard, None)
            except PASSING_ERRORS as error:
                shard.last_error = f"{action} fails with {error!r}"
                continue
            shard.served_at = began
            shard.owed_since = time.monotonic()

    def _publish(self, publisher: felix.Publisher, key: bytes) -> Place:
        sent = self._scene.histories[publisher.stream].add(key, VALUE_BYTES, time.time())
        receipt = publisher.publish(sent.value(), key=key)
        return Place(receipt.shard, receipt.offset)

    def _read(self, shard: Shard, offset: int | None) -> None:
        with self._client.subscribe(
            shard.stream.name, shard=shard.number, start="earliest" if offset is None else offset, on_gap=lambda _: None
        ) as subscription:
            subscription.receive(DELIVERY_TIMEOUT_SECONDS)
