"""Checks of the brokers' processes, memory and disk against the sizing in docs/src/sizing.md and storage.md."""

import re
import time
from contextlib import suppress
from pathlib import Path

import volumes
from brokers import Brokers
from promises import BrokenPromiseError, Promise
from scene import POLL_SECONDS, Scene
from stream_codecs import metrics
from streams import MIB

# The smallest that several brokers may have.
BUDGET_BYTES = 64 * MIB
BROKER_FLAGS = [f"--memory-budget={BUDGET_BYTES}", "--lanes=2"]
# The budget is half of the limit at which the kernel would kill a broker.
MEMORY_LIMIT_BYTES = 2 * BUDGET_BYTES
# What may stay in the rings' memory when only the stream of Kafka's groups is left.
IDLE_RINGS_BYTES = MIB
# The journal keeps its write buffer, which counts towards the rings' share and may grow to this part of it.
WRITE_BUFFER_PART = 1 / 16
# The budget keeps shared files at about this size on large volumes too.
LARGEST_SHARED_FILE_BYTES = 32 * MIB
# The files of a volume may take this multiple of the live bytes, and a few shared files.
LIVE_BYTES_FACTOR = 1.3
FEW_FILES = 3


def watch_processes(scene: Scene) -> None:
    """Runs until the end of the run."""
    while True:
        for number, process in list(scene.brokers.processes.items()):
            # In this order, since a fault notes a broker as stopped before it ends it, and until another process has its place.
            if process.poll() is not None and number not in scene.stopped and scene.brokers.processes[number] is process:
                raise BrokenPromiseError(Promise.BROKERS, f"b{number} has ended with status {process.returncode}")
            if (used := anonymous_memory(process.pid)) > MEMORY_LIMIT_BYTES:
                raise BrokenPromiseError(Promise.MEMORY, f"b{number} has {mib(used)}, with a budget of {mib(BUDGET_BYTES)}")
        time.sleep(POLL_SECONDS)


def check_logs(brokers: Brokers) -> None:
    """A task that panics may leave its broker running."""
    for number in brokers.numbers:
        if panic := re.search(r".*panicked.*", (brokers.folder / f"{number}.log").read_text()):
            raise BrokenPromiseError(Promise.BROKERS, f"b{number} has logged: {panic[0]}")


def memory_complaint(scene: Scene) -> str | None:
    for number in scene.brokers.numbers:
        text = metrics(scene.brokers, number)
        used = series(text, "felix_memory_used_bytes")
        for share, budget in series(text, "felix_memory_budget_bytes").items():
            if used.get(share, 0) > budget:
                return f"b{number} uses {mib(used[share])} for {share}, whose share is {mib(budget)}"
    return None


def disk_complaint(scene: Scene) -> str | None:
    logs = [series(metrics(scene.brokers, number), "felix_log_bytes") for number in scene.brokers.numbers]
    for name, history in scene.histories.items():
        stream = history.stream
        planned = stream.replicas() * (stream.record_bytes(history.written_bytes()) + stream.allowance_bytes())
        used = sum(of_broker.get(name, 0) for of_broker in logs)
        if used > planned:
            return f"the logs of {name} have {mib(used)} on all brokers together, and the manual plans {mib(planned)}"
    for number, of_broker in zip(scene.brokers.numbers, logs, strict=True):
        live = sum(of_broker.values())
        used = file_bytes(scene, number)
        if used > LIVE_BYTES_FACTOR * live + FEW_FILES * shared_file_bytes(scene, number) + volumes.OTHER_FILES_BYTES:
            return f"the files of b{number} take {mib(used)} for logs of {mib(live)}"
    return None


def leftover_memory_complaint(scene: Scene) -> str | None:
    """For brokers whose streams are deleted."""
    for number in scene.brokers.numbers:
        text = metrics(scene.brokers, number)
        if (in_rings := series(text, "felix_ring_bytes")[""]) > IDLE_RINGS_BYTES:
            return f"b{number} has {mib(in_rings)} in rings although its streams are deleted"
        used = series(text, "felix_memory_used_bytes")["rings"]
        if used > IDLE_RINGS_BYTES + WRITE_BUFFER_PART * series(text, "felix_memory_budget_bytes")["rings"]:
            return f"b{number} uses {mib(used)} of the rings' share although its streams are deleted"
    return None


def leftover_disk_complaint(scene: Scene) -> str | None:
    """For brokers whose streams are deleted."""
    for number in scene.brokers.numbers:
        used = file_bytes(scene, number)
        if used > shared_file_bytes(scene, number) + volumes.OTHER_FILES_BYTES:
            return f"the files of b{number} take {mib(used)} although its streams are deleted"
    return None


def file_bytes(scene: Scene, number: int) -> int:
    return sum(volumes.files(scene.brokers.folder / str(number)).values())


def shared_file_bytes(scene: Scene, number: int) -> int:
    volume = series(metrics(scene.brokers, number), "felix_volume_size_bytes")[""]
    return min(LARGEST_SHARED_FILE_BYTES, volume // 32)


def series(text: str, metric: str) -> dict[str, int]:
    """The values of a metric by its only label, or by "" if it has none."""
    lines = re.findall(rf'^{metric}(?:{{\w+="([^"]*)"}})? (\S+)$', text, re.MULTILINE)
    return {label: int(float(value)) for label, value in lines}


def anonymous_memory(pid: int) -> int:
    """The bytes that the kernel cannot take back from a process, or 0 if it has ended."""
    with suppress(FileNotFoundError, ProcessLookupError):
        if found := re.search(r"RssAnon:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text()):
            return int(found[1]) << 10
    return 0


def mib(size: int) -> str:
    return f"{size / MIB:.1f} MiB"
