"""A small load that does not involve Felix, and the steal time. They show how fast the host is at the moment."""

import os
import time
import zlib
from pathlib import Path
from statistics import median

# Larger than a core's own caches, so a neighbour that takes the shared cache or the memory's bandwidth shows too.
DATA = os.urandom(8 << 20)
BLOCK = DATA[:4096]
TRIES = 5


def measure(file: Path) -> dict[str, float]:
    """Takes about 1 % of a core if it is called every 5 s. The file must be on the brokers' disk."""
    return {
        "processor_us": 1e6 * median(processor_seconds() for _ in range(TRIES)),
        "sync_us": 1e6 * median(sync_seconds(file) for _ in range(TRIES)),
        "stolen_seconds": stolen_seconds(),
    }


def processor_seconds() -> float:
    """The thread's own time leaves out its waits for a core, which busy brokers would prolong."""
    began = time.thread_time()
    zlib.crc32(DATA)
    return time.thread_time() - began


def sync_seconds(file: Path) -> float:
    """Overwrites one block, so the file system has nothing to allocate."""
    descriptor = os.open(file, os.O_WRONLY | os.O_CREAT)
    try:
        began = time.monotonic()
        os.write(descriptor, BLOCK)
        os.fdatasync(descriptor)
        return time.monotonic() - began
    finally:
        os.close(descriptor)


def stolen_seconds() -> float:
    """The steal time of an average core so far."""
    ticks = int(Path("/proc/stat").read_text().split()[8])
    return ticks / os.sysconf("SC_CLK_TCK") / (os.cpu_count() or 1)
