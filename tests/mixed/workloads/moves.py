"""A publisher and a subscriber whose connections move to TCP and back about once a second, also during each fault."""

import threading
from dataclasses import dataclass
from functools import partial
from random import Random

from history import Reading
from parts import Workload, draw_class
from promises import Promise
from scene import Scene
from streams import MIB, Retention, Stream
from traffic import Writer, expect_all, note_gap, read_log, with_many_keys
from workloads.wide_stream import follow

# With this variable, clients of a debug build take almost any traffic for bulk, and leave TCP after a second. run.py sets it.
EAGER_MOVES = "FELIX_TEST_EAGER_MOVES"
BURST_PAUSE_SECONDS = 0.05


@dataclass(frozen=True)
class Moves(Workload):
    stream_class: str
    shards: int = 6
    must_move: bool = False
    """Whether each fault lasts until the client has moved both ways. Beside a crowd, the brokers would decline."""

    frequency = 0.4

    @classmethod
    def draw(cls, chance: Random) -> "Moves":
        return cls(draw_class(chance))

    @property
    def name(self) -> str:
        return f"moves-{self.stream_class}"

    def streams(self) -> list[Stream]:
        return [Stream(self.name, self.stream_class, self.shards, Retention(MIB))]

    def run(self, scene: Scene, ready: threading.Event) -> None:
        history = scene.histories[self.name]
        reading = Reading("the moving subscriber")
        burst = with_many_keys(4 * self.shards, 200)
        done = threading.Event()
        with scene.client("auto") as client:
            subscription = client.subscribe(self.name, start="earliest", on_gap=partial(note_gap, reading))
            follower = scene.spawn(f"the subscriber of {self.name}", partial(follow, subscription, reading, done))
            writer = Writer(scene, client, history)
            writer.write_surely(burst)
            if self.must_move:
                scene.checks_during_faults.append(partial(self._expect_moves, scene))
            ready.set()
            while not scene.calm.wait(BURST_PAUSE_SECONDS):
                writer.write(burst)
            writer.write_surely(burst)
            expect_all(scene, Promise.RECORDS, history, reading)
            done.set()
            follower.join()
            history.check_delivery_order(reading)
            for each in (reading, read_log(client, history)):
                history.check_stored_order(each)
                history.check(each)

    def _expect_moves(self, scene: Scene) -> None:
        """Waits until the client's shards have been on new connections over each transport in turn."""
        awaited = ["tcp", "udp", "tcp", "udp"]
        working = min(set(scene.brokers.numbers) - scene.stopped)

        def connections() -> set[tuple[str, str]]:
            of_all_brokers = scene.brokers.call("GET", "clients", number=working)["clients"]
            return {(client["transport"], client["address"]) for client in of_all_brokers if self.name in str(client)}

        known = connections()

        def complaint() -> str | None:
            new = connections() - known
            known.update(new)
            if any(transport == awaited[0] for transport, _ in new):
                del awaited[0]
            return f"the client of {self.name} has not moved to {awaited[0]}" if awaited else None

        scene.expect(Promise.MOVES, complaint)
        scene.say(f"the client of {self.name} has moved to TCP and back")
