"""The two clusters of the comparison with many shards, which last for all runs, and their files."""

import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from brokers import running, wait_for
from cluster import Cluster, compiler_threads
from measure import settle
from processes import RunError
from real_kafka import Tools
from wide_plan import REPLICAS

# Only release 0.7.0 and older ones have the second.
LOG_THREADS = ("felix-journal", "felix-segments", "felix-upkeep", "felix-keeper")
# The first is Kafka's default. The others shorten the pauses between runs.
KAFKA_SETTINGS = {"log.retention.bytes": -1, "log.retention.check.interval.ms": 1000, "group.initial.rebalance.delay.ms": 200}


@dataclass(frozen=True)
class Site:
    """A topic, and the brokers that have it. Only JVMs have `compilers`, which are threads."""

    address: str
    topic: str
    shards: int
    folder: Path
    pids: list[int]
    compilers: list[int]

    def cpu_seconds(self) -> tuple[float, float]:
        """Of the brokers, and of their compilers."""

        def seconds(task: str) -> float:
            user, system = Path(f"/proc/{task}/stat").read_text().rpartition(")")[2].split()[11:13]
            return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

        return sum(seconds(str(pid)) for pid in self.pids), sum(seconds(f"{one}/task/{one}") for one in self.compilers)

    def log_seconds(self) -> float:
        """The processor time of the threads of Felix's log, which last as long as their broker."""
        nanoseconds = 0
        for task in (task for pid in self.pids for task in Path(f"/proc/{pid}/task").iterdir()):
            with suppress(FileNotFoundError, ProcessLookupError):
                if (task / "comm").read_text().startswith(LOG_THREADS):
                    nanoseconds += int((task / "schedstat").read_text().split()[0])
        return nanoseconds / 1e9

    def written_bytes(self) -> int:
        """All that the device has written, which includes the file system's own journal. Dirty pages are written first."""
        settle(self.folder)
        device = self.folder.stat().st_dev
        counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
        if not counters.exists():
            raise RunError("no block device counts what is written to --data-dir; choose a folder on ext4 or XFS")
        return 512 * int(counters.read_text().split()[6])

    def read_bytes(self) -> int:
        """What the brokers have read from the device."""
        return sum(int(Path(f"/proc/{pid}/io").read_text().partition("read_bytes:")[2].split()[0]) for pid in self.pids)

    def evict(self) -> None:
        """Drops the brokers' files from the page cache. The kernel drops only pages that are on the disk."""
        settle(self.folder)
        for path in files(self.folder):
            with suppress(FileNotFoundError), path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def files(folder: Path) -> Iterator[Path]:
    """A broker may remove each of them at any time."""
    return (Path(parent, name) for parent, _, names in os.walk(folder) for name in names)


def disk_bytes(folder: Path, pattern: str = "*") -> int:
    total = 0
    for path in files(folder):
        with suppress(FileNotFoundError):
            total += 512 * path.stat().st_blocks if path.match(pattern) else 0
    return total


class Felix:
    """It stays idle during Kafka's turns, because stopped brokers would elect new leaders."""

    def __init__(self, program: Path, folder: Path, cleanup: ExitStack, flags: Sequence[str] = ()) -> None:
        self.brokers = cleanup.enter_context(running(program, folder, REPLICAS, ["--kafka-plaintext", *flags]))

    def create_stream(self, shards: int, retention_bytes: int | None) -> None:
        retention = {"retention": {"bytes": retention_bytes}} if retention_bytes else {}
        self.brokers.create_stream(f"shards-{shards}", {"class": "quorum", "shards": shards, "partitioner": "kafka", **retention})

    @contextmanager
    def turn(self, shards: int) -> Iterator[Site]:
        brokers, stream = self.brokers, f"shards-{shards}"
        brokers.wait_for_preferred_leaders(stream)
        yield Site(brokers.address(1), stream, shards, brokers.folder, [one.pid for one in brokers.processes.values()], [])


class Kafka:
    """Its topic is emptied after each turn. Retention would need a segment of 1 GiB for each replica, or other settings."""

    def __init__(self, tools: Tools, client: Path, folder: Path, cleanup: ExitStack) -> None:
        self._folder = folder
        self._cluster = Cluster(tools, client, folder, 9200, is_synced=False)
        self._cluster.start(cleanup, REPLICAS, KAFKA_SETTINGS)

    @contextmanager
    def turn(self, shards: int) -> Iterator[Site]:
        with self._cluster.turn(REPLICAS) as client, ExitStack() as afterwards:
            admin = replace(client, topic=f"shards-{shards}")

            def empty(interrupt: type[BaseException] | None, *_: object) -> None:
                if interrupt is not KeyboardInterrupt:
                    admin.call("-mode=retain", "-retention=0")
                    wait_for("Kafka to remove its segments", lambda: not disk_bytes(self._folder, f"{admin.topic}-*/*.log*"))
                    admin.call("-mode=retain", "-retention=-1")

            admin.call("-mode=create-wide", f"-shards={shards}")
            afterwards.push(empty)
            compilers = [thread for pid in admin.pids for thread in compiler_threads(pid)]
            yield Site(admin.leader, admin.topic, shards, self._folder, list(admin.pids), compilers)
