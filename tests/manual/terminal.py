"""A reader's terminal: one bash in a folder, a network and a process tree of its own."""

import os
import select
import shlex
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[2]
DEADLINE_SECONDS = 120

# In its own network, the default ports are free. When bash ends, all processes that it has started end with it.
ISOLATED = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", *(["--map-root-user"] if os.geteuid() else [])]
LOOPBACK_UP = "PATH=$PATH:/usr/sbin ip link set lo up"


@dataclass(frozen=True)
class Result:
    has_failed: bool
    printed: str


class StuckError(Exception):
    """A command has not ended, or has ended the shell."""


class Terminal:
    def __init__(self, folder: Path, programs: Path) -> None:
        self._folder = folder
        self._commands = 0
        checkout = folder / "felix"
        checkout.mkdir(parents=True)
        for name in ("Makefile", "dev", "examples"):
            (checkout / name).symlink_to(ROOT / name)
        # None of the developer's variables and files may lead an example to another broker or other programs.
        environment = {name: value for name, value in os.environ.items() if name.startswith(("PYTHON", "LD_"))}
        environment["HOME"] = str(folder)
        environment["TMPDIR"] = str(folder)
        environment["LANG"] = "C.UTF-8"
        environment["PATH"] = f"{programs}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        environment["PROGRAMS"] = str(programs)
        # Python then mixes its output with its errors as in a terminal.
        environment["PYTHONUNBUFFERED"] = "1"
        self._bash = subprocess.Popen(
            [*ISOLATED, "bash"],
            cwd=checkout,
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            bufsize=0,
        )
        self.run(LOOPBACK_UP)

    def run(self, commands: str) -> Result:
        """Runs all the commands, also those after one that fails."""
        assert self._bash.stdin is not None
        assert self._bash.stdout is not None
        self._commands += 1
        script = self._folder / f"{self._commands}.sh"
        script.write_text(f"trap 'example_failed=yes' ERR\n{commands}\ntrap - ERR\n")
        # Each run has its own file, to which the processes that it leaves in the background go on writing.
        output = self._folder / f"{self._commands}.out"
        line = f"example_failed=no; . {shlex.quote(str(script))} </dev/null >>{shlex.quote(str(output))} 2>&1"
        self._bash.stdin.write(f"{line}; echo $? $example_failed\n".encode())
        has_ended, _, _ = select.select([self._bash.stdout], [], [], DEADLINE_SECONDS)
        status = self._bash.stdout.readline() if has_ended else b""
        printed = output.read_text(errors="replace")
        if not status:
            raise StuckError(f"it has ended the shell, or runs for more than {DEADLINE_SECONDS} s. It has printed:\n{printed}")
        return Result(has_failed=status != b"0 no\n", printed=printed)

    def close(self) -> None:
        self._bash.kill()
        self._bash.communicate()
