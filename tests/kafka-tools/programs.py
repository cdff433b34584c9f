"""Starts the programs under test. dev/check/kafka-tools names their folders in variables."""

import os
import subprocess
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from brokers import DEADLINE_SECONDS, wait_for
from processes import Command, RunError, started

# These programs end before an optimising compiler would pay.
JVM_FLAGS = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xmx512m"]

T = TypeVar("T")


@dataclass(frozen=True)
class Program:
    process: "subprocess.Popen[str]"
    log: Path

    def printed(self) -> str:
        return self.log.read_text(errors="replace")

    def wait_for(self, what: str, probe: Callable[[], T | None]) -> T:
        """Fails at once if the program ends."""

        def while_running() -> T | None:
            if self.process.poll() is not None:
                raise RunError(f"the program has ended before {what}")
            return probe()

        try:
            return wait_for(what, while_running)
        except RunError as error:
            raise RunError(f"{error}. The end of {self.log}:\n{self.printed()[-3000:]}") from None

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(DEADLINE_SECONDS)


@contextmanager
def program(command: Command, log: Path) -> Iterator[Program]:
    with log.open("w") as out, started(command, out, out) as process:
        yield Program(process, log)


def java(profile: str, main: str, *arguments: str | Path) -> Command:
    """`profile` is one of java/pom.xml."""
    logging = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.showDateTime=true"]
    class_path = f"{os.environ['TOOLS_CLASSES']}:{os.environ['TOOLS_JARS']}/{profile}/*"
    return ["java", *JVM_FLAGS, *logging, "-cp", class_path, main, *arguments]


def write_properties(file: Path, settings: Mapping[str, str]) -> Path:
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return file


def prefixed(prefix: str, settings: Mapping[str, str]) -> dict[str, str]:
    return {prefix + key: value for key, value in settings.items()}
