"""Child processes, none of which outlives this program."""

import os
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

# Longer than the client waits for brokers to start.
TIMEOUT_SECONDS = 360

Command = Sequence[str | Path]


class RunError(Exception):
    """A program has failed, or has measured nothing."""


@contextmanager
def started(command: Command, stdout: IO[str] | int, stderr: IO[str] | int) -> Iterator["subprocess.Popen[str]"]:
    """Kills the process and its children at the end. The kernel kills it if this program is killed first."""
    guarded = ["setpriv", "--pdeathsig", "KILL", *command]
    with subprocess.Popen(
        guarded, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, text=True, start_new_session=True
    ) as process:
        try:
            yield process
        finally:
            if process.returncode is None:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)


def output_of(command: Command) -> str:
    name = Path(command[0]).name
    with started(command, subprocess.PIPE, subprocess.PIPE) as process:
        try:
            out, errors = process.communicate(timeout=TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            raise RunError(f"{name} did not end within {TIMEOUT_SECONDS} s") from None
    if process.returncode != 0:
        raise RunError(f"{name}: {' '.join((errors or out).split())[-400:]}")
    return out
