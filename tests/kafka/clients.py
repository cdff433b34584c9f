"""Runs the programs under test. dev/check/kafka-clients names their folders in variables.

All drivers have one command line: CLIENT produce|idempotent|keyed|consume BOOTSTRAP CA TOPIC TOKEN, where TOKEN may be empty.

- `produce` sends each line of its input as key and value of a record.
- `idempotent` turns idempotence on. It sends each line "TOPIC VALUE" at once, and prints an empty line after the ack.
- `keyed` is like `idempotent`, and makes each value the key too.
- `consume` joins the group that is named like the topic, and prints "PARTITION VALUE" for each record until SIGTERM.

Only Java, librdkafka and franz-go know `keyed`, and connect without TLS if CA is empty.

With the variable KAFKA_COMPRESSION, `produce` uses that codec: gzip, snappy, lz4 or zstd. kafkajs has only gzip.
With KAFKA_READ_COMMITTED, `consume` gets only committed records. That is the default of librdkafka and kafkajs.

Otherwise they leave their client's defaults alone, except that a new group starts at the earliest offset.
"""

import json
import os
import select
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from brokers import DEADLINE_SECONDS, Brokers
from processes import Command, started

DRIVERS = Path(__file__).with_name("drivers")
# Each of the three brokers leads some.
SHARDS = 4
# The releases of @platformatic/kafka that npm installs on Node.js 20 and 22.
PLATFORMATIC = ("platformatic-1", "platformatic-2")
PADDED_BYTES = 500


def felix_program(name: str) -> Path:
    return Path(os.environ["PROGRAMS"], name)


def run(command: Command, given: str = "", variables: Mapping[str, str] | None = None) -> str:
    """Returns the output of a program that must succeed. pytest captures its errors."""
    env = {name: value for name, value in os.environ.items() if not name.startswith("FELIX_")} | dict(variables or {})
    done = subprocess.run(command, input=given, env=env, stdout=subprocess.PIPE, text=True, timeout=DEADLINE_SECONDS)
    assert done.returncode == 0, done.stdout
    return done.stdout


def felix(brokers: Brokers, *arguments: str, given: str = "") -> str:
    return run([felix_program("felix"), *arguments], given, brokers.cli_variables())


def tail(brokers: Brokers, topic: str, token: str = "") -> list[dict[str, Any]]:
    """All records of the stream, as Felix's own protocol reads them."""
    command: Command = [felix_program("felix"), "tail", topic, "--from", "earliest", "--exit", "--json"]
    variables = brokers.cli_variables() | ({"FELIX_TOKEN": token} if token else {})
    return [json.loads(line) for line in run(command, variables=variables).splitlines()]


def java(profile: str = "java-4") -> Command:
    # These programs end before an optimising compiler would pay.
    flags = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
    return ["java", *flags, "-cp", f"{os.environ['KAFKA_JARS']}/{profile}/*"]


def platformatic(client: str) -> Command:
    return [os.environ["KAFKA_NODE"] if client == PLATFORMATIC[1] else "node", DRIVERS / "platformatic.js"]


def librdkafka_settings(brokers: Brokers) -> dict[str, Any]:
    return {"bootstrap.servers": brokers.bootstrap(), "security.protocol": "SSL", "ssl.ca.location": str(brokers.ca)}


@dataclass(frozen=True)
class Member:
    process: "subprocess.Popen[str]"
    output: Path

    def records(self) -> list[tuple[int, int]]:
        """Partition and value of all that it has printed."""
        assert self.process.poll() in (None, 0), "the consumer has failed"
        whole_lines = self.output.read_text().split("\n")[:-1]
        return [(int(partition), int(value)) for partition, value in map(str.split, whole_lines)]


@dataclass(frozen=True)
class Driver:
    client: str
    brokers: Brokers
    topic: str
    token: str = ""

    def produce(self, values: range) -> None:
        run(self._command("produce"), "".join(f"{value}\n" for value in values))

    def produce_compressed(self, values: range, codec: str) -> None:
        """Leading zeros give the codec something to remove."""
        run(self._command("produce"), "".join(f"{value:0{PADDED_BYTES}}\n" for value in values), {"KAFKA_COMPRESSION": codec})

    @contextmanager
    def idempotent_producer(self) -> Iterator[Callable[[str, str], None]]:
        """Yields a function that sends a value to a topic, and waits for its ack."""
        with subprocess.Popen(self._command("idempotent"), stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:

            def send(topic: str, value: str) -> None:
                assert process.stdin
                assert process.stdout
                process.stdin.write(f"{topic} {value}\n".encode())
                assert select.select([process.stdout], [], [], DEADLINE_SECONDS)[0], f"{self.client} gets no ack from {topic}"
                assert process.stdout.read(1) == b"\n", f"{self.client} has failed to send {value} to {topic}"

            try:
                yield send
            finally:
                process.kill()

    @contextmanager
    def member(self, output: Path) -> Iterator[Member]:
        """At the end it must leave its group and exit cleanly."""
        with output.open("w") as file, started(self._command("consume"), file, sys.stderr) as process:
            yield Member(process, output)
            process.terminate()
            assert process.wait(DEADLINE_SECONDS) == 0

    def _command(self, mode: str) -> Command:
        program: Command
        if self.client in ("java-3", "java-4"):
            program = [*java(self.client), DRIVERS / "Driver.java"]
        elif self.client in ("franz-go", "sarama", "kafka-go"):
            program = [Path(os.environ["KAFKA_GO"], "driver")]
        elif self.client in PLATFORMATIC:
            program = platformatic(self.client)
        elif self.client == "kafkajs":
            program = ["node", DRIVERS / "driver.js"]
        else:
            program = [sys.executable, DRIVERS / "driver.py"]
        return [*program, self.client, mode, self.brokers.bootstrap(), self.brokers.ca, self.topic, self.token]
