"""Prints what backups cost, with a folder as the store. Only the figures of release programs mean anything:

PROGRAMS=FOLDER dev/check/backup --all -k costs -s
"""

import os
import shutil
import statistics
import subprocess
import time
from pathlib import Path
from typing import NamedTuple

import pytest

from brokers import Brokers, running
from clients import felix, felix_program
from stores import Store

pytestmark = pytest.mark.long

MEGABYTES = int(os.environ.get("FELIX_MEGABYTES", 100))
ROUNDS = 3
# What the Job of spec.backup requests. Within that, the allocator keeps more as a run goes on.
JOB_MEBIBYTES = 128


class Cost(NamedTuple):
    seconds: float
    peak_mebibytes: float


def start(brokers: Brokers, *arguments: str, given: Path = Path(os.devnull)) -> "subprocess.Popen[bytes]":
    with given.open() as lines:
        command = [str(felix_program("felix")), *arguments]
        return subprocess.Popen(command, env=brokers.cli_variables(), stdin=lines, stdout=subprocess.DEVNULL)


def cost(brokers: Brokers, *arguments: str, given: Path = Path(os.devnull)) -> Cost:
    began, process, peak = time.monotonic(), start(brokers, *arguments, given=given), 0
    while process.poll() is None:
        # The figure of wait4 would include this process, from before the exec.
        status = Path(f"/proc/{process.pid}/status").read_text().split("VmHWM:")
        peak = int(status[1].split()[0]) if len(status) > 1 else peak
        time.sleep(0.01)
    assert process.returncode == 0
    return Cost(time.monotonic() - began, peak / 1024)


def spread(values: list[float]) -> str:
    return f"{statistics.median(values):.2f} ({min(values):.2f} to {max(values):.2f})"


@pytest.fixture
def lines(tmp_path: Path) -> Path:
    with (tmp_path / "lines").open("w") as file:
        file.writelines(os.urandom(500).hex()[1:] + "\n" for _ in range(MEGABYTES * 1000))
    return tmp_path / "lines"


def empty_store(folder: Path) -> Store:
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    return Store(f"file://{folder}")


def test_memory_stays_bounded_with_ten_times_the_data(lines: Path, tmp_path: Path) -> None:
    peaks: dict[str, list[float]] = {"backup": [], "restore": []}
    with running(felix_program("felix-broker"), tmp_path / "brokers", 1) as brokers:
        brokers.create_stream("orders", {"class": "durable", "ringBytes": 8 << 20})
        for times, more in ((1, 1), (10, 9)):
            for _ in range(more):
                cost(brokers, "publish", "orders", given=lines)
            rounds = []
            for _ in range(ROUNDS):
                url = empty_store(tmp_path / "store").url
                read = cost(brokers, "tail", "orders", "--exit", "--raw")
                rounds.append((read, cost(brokers, "backup", url), cost(brokers, "restore", url, "orders", "--as", "copy")))
                felix(brokers, "streams", "delete", "copy", "--yes")
            for index, (name, peak) in enumerate(peaks.items(), 1):
                peak.append(max(each[index].peak_mebibytes for each in rounds))
                seconds = spread([each[index].seconds for each in rounds])
                ratio = spread([each[0].seconds / each[index].seconds for each in rounds])
                print(f"{name} of {times * MEGABYTES} MB: {seconds} s, {peak[-1]:.0f} MiB, {ratio} of a subscriber's rate")
    assert all(max(peak) < JOB_MEBIBYTES for peak in peaks.values()), peaks


def test_publishers_beside_a_backup(lines: Path, tmp_path: Path) -> None:
    """A first backup runs for all the time of the publisher, and at full speed."""
    with running(felix_program("felix-broker"), tmp_path / "brokers", 1) as brokers:
        brokers.create_stream("orders", {"class": "durable"})
        for _ in range(10):
            cost(brokers, "publish", "orders", given=lines)
        ratios = []
        for _ in range(ROUNDS):
            alone = cost(brokers, "publish", "orders", given=lines)
            with start(brokers, "backup", empty_store(tmp_path / "store").url) as backup:
                beside = cost(brokers, "publish", "orders", given=lines)
            assert backup.returncode == 0
            ratios.append(alone.seconds / beside.seconds)
        print(f"a publisher keeps {spread(ratios)} of its rate")
