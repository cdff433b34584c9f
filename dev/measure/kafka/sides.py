"""The systems that take turns. A further one needs a `Side` here, and a place in the list of measure.py."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Protocol

from brokers import running
from cluster import Cluster
from go_client import Client, Window
from plan import LOADS, PAYLOAD_BYTES, Times, Way
from processes import RunError, output_of
from results import Figure, Load, Sample

CLASSES = {1: "durable", 3: "quorum"}


class Side(Protocol):
    @property
    def name(self) -> str: ...

    @property
    def loads(self) -> tuple[Load, ...]: ...

    def measure(self, brokers: int, load: Load, times: Times) -> Sample:
        """Raises `RunError` unless every record has arrived once, in order and unchanged."""


@dataclass(frozen=True)
class FelixSide:
    """`felix-bench case`, which starts new brokers for each run."""

    name: str
    programs: Path
    transport: str
    data: Path
    loads: tuple[Load, ...] = LOADS

    def measure(self, brokers: int, load: Load, times: Times) -> Sample:
        flags = ["--target=felix", f"--transport={self.transport}", f"--class={CLASSES[brokers]}"]
        flags += [f"--payload={PAYLOAD_BYTES}", "--batch=64" if load == "throughput" else "--outstanding=1"]
        flags += [f"--warmup={times.warmup}", f"--seconds={times.window}"]
        flags += [f"--broker={self.programs}/felix-broker", f"--data-dir={self.data}"]
        seen = json.loads(output_of([self.programs / "felix-bench", "case", *flags]))
        if load == "throughput":
            figures = throughput_figures(seen["deliveredBytesPerSecond"], seen["brokerCpuSecondsPerGigabyte"])
        else:
            figures = latency_figures(seen["ackP50Nanoseconds"], seen["ackP99Nanoseconds"])
        return Sample(figures, warnings=seen["warnings"])


@dataclass(frozen=True)
class KafkaSide:
    """A warm cluster, with the best way for each number of brokers."""

    name: str
    cluster: Cluster
    ways: dict[int, Way]
    loads: tuple[Load, ...] = LOADS

    def measure(self, brokers: int, load: Load, times: Times) -> Sample:
        seen = self.cluster.run(brokers, load, times, self.ways[brokers])
        return Sample(figures_of(seen, load), jit_share=seen.jit_seconds / seen.cpu_seconds)


@dataclass(frozen=True)
class Listener:
    """Starts Felix's brokers for Kafka's client, with TLS and default settings."""

    programs: Path
    client: Path
    data: Path

    @contextmanager
    def started(self, brokers: int) -> Iterator[Client]:
        with TemporaryDirectory(dir=self.data) as folder, running(self.programs / "felix-broker", Path(folder), brokers) as felix:
            felix.create_stream("measured", {"class": CLASSES[brokers]})
            leader = felix.address(felix.leader("measured"))
            yield Client(self.client, leader, "measured", felix.ca, [process.pid for process in felix.processes.values()])


@dataclass(frozen=True)
class ListenerSide:
    """New brokers for each run, with the best way for each number of them."""

    name: str
    listener: Listener
    ways: dict[int, Way]
    loads: tuple[Load, ...] = ("throughput",)

    def measure(self, brokers: int, load: Load, times: Times) -> Sample:
        with self.listener.started(brokers) as client:
            return Sample(figures_of(client.run(load, times, self.ways[brokers]), load))


def figures_of(seen: Window, load: Load) -> dict[Figure, float]:
    if not seen.delivered_bytes or not seen.cpu_seconds or (load == "latency" and not seen.ack_p50_nanoseconds):
        raise RunError("nothing arrived in the window")
    if load == "throughput":
        return throughput_figures(seen.delivered_bytes / seen.seconds, seen.cpu_seconds * 1e9 / seen.delivered_bytes)
    return latency_figures(seen.ack_p50_nanoseconds, seen.ack_p99_nanoseconds)


def throughput_figures(bytes_per_second: float, cpu_seconds_per_gigabyte: float) -> dict[Figure, float]:
    return {"megabytes_per_second": bytes_per_second / 1e6, "cpu_seconds_per_gigabyte": cpu_seconds_per_gigabyte}


def latency_figures(p50_nanoseconds: int, p99_nanoseconds: int) -> dict[Figure, float]:
    return {"ack_p50_microseconds": p50_nanoseconds / 1e3, "ack_p99_microseconds": p99_nanoseconds / 1e3}
