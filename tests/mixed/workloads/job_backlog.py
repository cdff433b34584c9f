"""Jobs behind more scheduled or postponed ones than the brokers' memory can hold."""

import time
from dataclasses import dataclass
from random import Random

from history import History
from kafka_traffic import KafkaWriter
from parts import draw_class
from scene import Scene
from streams import MIB, Retention, Stream
from workloads.jobs import VALUE_BYTES, Backlog, Jobs

TOMORROW_SECONDS = 86_400
JOBS_PER_BURST = 5000


@dataclass(frozen=True)
class JobBacklog(Jobs):
    backlog: int = 0
    backlog_delay_seconds: int = TOMORROW_SECONDS
    is_postponed: bool = False
    """Whether members postpone the backlog, as far as they may. Otherwise it has a `deliver_at`."""

    name = "job-backlog"
    frequency = 0.25

    @classmethod
    def draw(cls, chance: Random) -> "JobBacklog":
        return cls(
            draw_class(chance),
            shards=chance.choice([1, 3]),
            # Enough for the limit of postponed jobs. More would take a slow machine too long to handle.
            backlog=30_000,
            backlog_delay_seconds=chance.choice([60, TOMORROW_SECONDS]),
            is_postponed=chance.choice([False, True]),
        )

    def streams(self) -> list[Stream]:
        """A short retention would refuse jobs for tomorrow."""
        retention = Retention(30 * MIB // self.shards)
        return [Stream(self.name, self.stream_class, self.shards, retention, has_groups=True, keeps_retention=True)]

    def publish_backlog(self, scene: Scene, history: History) -> Backlog:
        """Kafka's producer can be told to make large batches, which take the brokers far less time."""
        due = time.time() + self.backlog_delay_seconds
        writer = KafkaWriter(scene, history, linger_ms=1000)
        for _ in range(self.backlog // JOBS_PER_BURST):
            writer.send(JOBS_PER_BURST, VALUE_BYTES, deliver_at=None if self.is_postponed else due)
            writer.flush()
        return Backlog(len(history.sent), self.backlog_delay_seconds < TOMORROW_SECONDS, due if self.is_postponed else None)
