"""Starts each broker in a control group with a memory limit, as a pod has, and reads what it uses."""

import os
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from brokers import Brokers, running
from processes import RunError
from stream_codecs import metrics

MIB = 1 << 20
LIMIT_BYTES = 1 << 30
TOP = Path("/sys/fs/cgroup")


@contextmanager
def limited_brokers(program: Path, folder: Path, limit_bytes: int = LIMIT_BYTES) -> Iterator[Brokers]:
    if (TOP / "memory/memory.limit_in_bytes").exists():
        top, limit, swap = TOP / "memory", "memory.limit_in_bytes", "memory.swappiness"
    else:
        top, limit, swap = TOP, "memory.max", "memory.swap.max"
        (TOP / "cgroup.subtree_control").write_text("+memory")
    prefix = f"felix-soak-{os.getpid()}-"
    # A broker takes its budget from the limit, so it has to be in the group before it starts.
    launcher = folder / "in-pod"
    launcher.write_text(f"""#!/bin/sh -e
group={top}/{prefix}$$
mkdir $group
echo {limit_bytes} >$group/{limit}
[ ! -e $group/{swap} ] || echo 0 >$group/{swap}
echo $$ >$group/cgroup.procs
exec {shlex.quote(str(program))} "$@"
""")
    launcher.chmod(0o755)
    try:
        with running(launcher, folder) as brokers:
            for number in brokers.numbers:
                if not 0 < (budget := total(brokers, number, "felix_memory_budget_bytes")) < limit_bytes:
                    raise RunError(f"broker {number} has a budget of {budget:.0f} bytes, so it has not found its limit")
            yield brokers
    finally:
        for group in top.glob(f"{prefix}*"):
            group.rmdir()


def total(brokers: Brokers, number: int, metric: str) -> float:
    """The sum over all labels."""
    return sum(map(float, re.findall(rf"^{metric}(?:{{.*}})? (\S+)$", metrics(brokers, number), re.MULTILINE)))


def usage(brokers: Brokers, number: int) -> dict[str, float]:
    """The memory is the anonymous one, since the page cache always fills the rest of the limit."""
    process = brokers.processes[number]
    try:
        files = len(os.listdir(f"/proc/{process.pid}/fd"))
        status = dict(re.findall(r"(\w+):\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text()))
        io = dict(re.findall(r"(\w+): (\d+)", Path(f"/proc/{process.pid}/io").read_text()))
        user_ticks, system_ticks = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    except (FileNotFoundError, ProcessLookupError):
        status = {}
    if "RssAnon" not in status:
        raise RunError(f"broker {number} has ended with status {process.wait()}; see its log, and dmesg for a lack of memory")
    return {
        "memory_mib": int(status["RssAnon"]) / 1024,
        "files": files,
        "threads": int(status["Threads"]),
        "disk_mib": disk_bytes(brokers.folder / str(number)) / MIB,
        "cpu_seconds": (int(user_ticks) + int(system_ticks)) / os.sysconf("SC_CLK_TCK"),
        "written_bytes": int(io["write_bytes"]),
    }


def disk_bytes(folder: Path) -> int:
    """Includes the space that files have reserved."""
    used = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with suppress(FileNotFoundError):
                used += 512 * os.stat(f"{parent}/{name}").st_blocks
    return used
