"""Kills, stops and pauses of one broker."""

import random
import signal
import subprocess
import time
from collections.abc import Iterator
from typing import Protocol

from brokers import wait_for

GROUPS_STREAM = "__kafka_groups"
# Some faults end before the others have elected a leader, and some after.
MAX_FAULT_SECONDS = 4


class Cluster(Protocol):
    """The brokers of Felix, or those of Kafka."""

    numbers: range
    processes: dict[int, subprocess.Popen[str]]

    def bootstrap(self) -> str: ...
    def start(self, number: int) -> None: ...
    def wait_until_serving(self) -> None: ...


def inject(brokers: Cluster, fault: str, number: int, seconds: float) -> None:
    process = brokers.processes[number]
    if fault == "pause":
        process.send_signal(signal.SIGSTOP)
        time.sleep(seconds)
        process.send_signal(signal.SIGCONT)
    else:
        process.send_signal(signal.SIGKILL if fault == "kill" else signal.SIGTERM)
        wait_for(f"the end of broker {number}", lambda: process.poll() is not None)
        time.sleep(seconds)
        brokers.start(number)
    brokers.wait_until_serving()


def shuffled_rounds(faults: list[tuple[str, str]], chance: random.Random) -> Iterator[tuple[str, str]]:
    while True:
        yield from chance.sample(faults, len(faults))
