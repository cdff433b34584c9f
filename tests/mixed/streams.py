"""The settings of a stream, and the disk space that the manual plans for it."""

from dataclasses import dataclass

from stream_codecs import with_codec

KIB = 1 << 10
MIB = 1 << 20
# The smallest segment, or the largest batch that the brokers' budget allows.
SEGMENT_BYTES = 2 * MIB
GROUPS_ALLOWANCE_BYTES = 16 * MIB
LIVE_DATA_FACTOR = 4


@dataclass(frozen=True)
class Retention:
    bytes: int
    age_seconds: int = 7 * 86_400


SHORTEST_RETENTION = Retention(MIB, 60)


@dataclass(frozen=True)
class Stream:
    name: str
    stream_class: str
    shards: int = 1
    retention: Retention = SHORTEST_RETENTION
    ring_bytes: int | None = None
    """A memory stream ignores this and the retention."""
    deduplication_window: int | None = None
    live_bytes: int = 0
    """The most live data of all shards together. A stream that has any is compacted."""
    deletion_seconds: int | None = None
    has_groups: bool = False
    """Whether groups or named subscriptions store their state in it."""
    keeps_retention: bool = False
    """Whether faults have to leave its retention alone."""
    has_one_writer: bool = True
    """The records of several writers are stored in any order."""
    may_grow: bool = False
    """Whether faults may give it more shards."""

    def has_logs(self) -> bool:
        return self.stream_class != "memory"

    def replicas(self) -> int:
        return {"memory": 0, "durable": 1, "quorum": 3}[self.stream_class]

    def spec(self, codec: str) -> dict[str, object]:
        """What the admin API takes. A compacted stream cannot have a codec."""
        spec: dict[str, object] = {"class": self.stream_class, "shards": self.shards}
        if self.has_logs():
            spec["retention"] = {"bytes": self.retention.bytes, "ageSeconds": self.retention.age_seconds}
        if self.has_logs() and self.ring_bytes is not None:
            spec["ringBytes"] = self.ring_bytes
        if self.deduplication_window is not None:
            spec["deduplicationWindow"] = self.deduplication_window
        if self.live_bytes:
            spec["compaction"] = {} if self.deletion_seconds is None else {"deletionRetentionSeconds": self.deletion_seconds}
        return spec if self.live_bytes else with_codec(spec, codec)

    def record_bytes(self, written_bytes: int | None = None) -> int:
        """The space for the records in one replica of each shard, after this much was written, or at most."""
        if not self.has_logs():
            return 0
        history = self.shards * self.retention.bytes
        if written_bytes is not None:
            history = min(history, written_bytes)
        snapshots = history // 10 + LIVE_DATA_FACTOR * self.live_bytes if self.live_bytes else 0
        return history + max(history // 8, self.shards * SEGMENT_BYTES) + snapshots

    def allowance_bytes(self) -> int:
        """The space for the state of groups in one replica of each shard."""
        return self.shards * GROUPS_ALLOWANCE_BYTES if self.has_groups else 0
