"""The systems that take turns. A further one needs a `Side` here, and a place in the list of measure.py."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Protocol

from brokers import running
from cluster import Cluster
from go_client import Client, Window
from plan import LOADS, PAYLOAD_BYTES, Times, Way
from processes import RunError, output_of
from results import Figure, Load, Sample

CLASSES = {1: "durable", 3: "quorum"}
# About 1 MiB, which Kafka's client may choose too. Plain streams get the same, so that a ratio shows only the codec.
BATCH_RECORDS = 960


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
    codec: str = "none"

    def measure(self, brokers: int, load: Load, times: Times) -> Sample:
        flags = ["--target=felix", f"--transport={self.transport}", f"--class={CLASSES[brokers]}"]
        flags += [f"--payload={PAYLOAD_BYTES}", f"--batch={BATCH_RECORDS}" if load == "throughput" else "--outstanding=1"]
        flags += [f"--warmup={times.warmup}", f"--seconds={times.window}"]
        flags += [f"--broker={self.programs}/felix-broker", f"--data-dir={self.data}"]
        if self.codec != "none":
            flags.append(f"--compression={self.codec}")
        seen = json.loads(output_of([self.programs / "felix-bench", "case", *flags]))
        if load == "throughput":
            figures = figures_of_case(seen)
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
    events: Path

    @contextmanager
    def started(self, brokers: int, codec: str) -> Iterator[Client]:
        with TemporaryDirectory(dir=self.data) as folder, running(self.programs / "felix-broker", Path(folder), brokers) as felix:
            felix.create_stream("measured", {"class": CLASSES[brokers]} | ({} if codec == "none" else {"compression": codec}))
            leader = felix.address(felix.leader("measured"))
            pids = [process.pid for process in felix.processes.values()]
            yield Client(self.client, leader, "measured", felix.ca, pids, self.events)


@dataclass(frozen=True)
class ListenerSide:
    """New brokers for each run, with the best way for each number of them."""

    name: str
    listener: Listener
    ways: dict[int, Way]
    loads: tuple[Load, ...] = ("throughput",)

    def measure(self, brokers: int, load: Load, times: Times) -> Sample:
        with self.listener.started(brokers, self.ways[brokers].codec) as client:
            return Sample(figures_of(client.run(load, times, self.ways[brokers]), load))


def figures_of_case(seen: dict[str, Any]) -> dict[Figure, float]:
    brokers = seen["brokerCpuSecondsPerGigabyte"]
    figures = throughput_figures(seen["deliveredBytesPerSecond"], brokers, seen["cpuSecondsPerGigabyte"] - brokers)
    # A baseline may not print these.
    if "publisherCpuSecondsPerGigabyte" in seen:
        figures["publisher_cpu_seconds_per_gigabyte"] = seen["publisherCpuSecondsPerGigabyte"]
        figures["subscriber_cpu_seconds_per_gigabyte"] = seen["subscriberCpuSecondsPerGigabyte"]
    if "compressionRatio" in seen:
        figures["stored_percent"] = 100 / seen["compressionRatio"]
    return figures


def figures_of(seen: Window, load: Load) -> dict[Figure, float]:
    if not seen.delivered_bytes or not seen.cpu_seconds or (load == "latency" and not seen.ack_p50_nanoseconds):
        raise RunError("nothing arrived in the window")
    if load == "latency":
        return latency_figures(seen.ack_p50_nanoseconds, seen.ack_p99_nanoseconds)
    gigabytes = seen.delivered_bytes / 1e9
    figures = throughput_figures(
        seen.delivered_bytes / seen.seconds, seen.cpu_seconds / gigabytes, seen.client_cpu_seconds / gigabytes
    )
    if seen.sent_bytes:
        figures["fetched_percent"] = 100 * seen.fetched_bytes / seen.sent_bytes
    # Kafka's log shrinks in a run in which it deletes a segment, because a segment is larger than a run.
    if seen.log_growth_bytes > 0:
        figures["stored_percent"] = 100 * seen.log_growth_bytes / seen.sent_bytes
    return figures


def throughput_figures(bytes_per_second: float, brokers_cpu: float, clients_cpu: float) -> dict[Figure, float]:
    """The processor times are seconds for a GB."""
    return {
        "megabytes_per_second": bytes_per_second / 1e6,
        "cpu_seconds_per_gigabyte": brokers_cpu,
        "clients_cpu_seconds_per_gigabyte": clients_cpu,
        "all_cpu_seconds_per_gigabyte": brokers_cpu + clients_cpu,
    }


def latency_figures(p50_nanoseconds: int, p99_nanoseconds: int) -> dict[Figure, float]:
    return {"ack_p50_microseconds": p50_nanoseconds / 1e3, "ack_p99_microseconds": p99_nanoseconds / 1e3}
