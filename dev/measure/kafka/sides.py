"""The systems that take turns. A further one needs a `Side` here, and a place in the list of measure.py."""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from cluster import Cluster
from plan import LOADS, PAYLOAD_BYTES, Times, Way
from processes import RunError, output_of
from results import Figure, Load, Sample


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
        flags = ["--target=felix", f"--transport={self.transport}", f"--class={'durable' if brokers == 1 else 'quorum'}"]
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
        if not seen.delivered_bytes or not seen.cpu_seconds or (load == "latency" and not seen.ack_p50_nanoseconds):
            raise RunError("nothing arrived in the window")
        if load == "throughput":
            figures = throughput_figures(seen.delivered_bytes / seen.seconds, seen.cpu_seconds * 1e9 / seen.delivered_bytes)
        else:
            figures = latency_figures(seen.ack_p50_nanoseconds, seen.ack_p99_nanoseconds)
        return Sample(figures, jit_share=seen.jit_seconds / seen.cpu_seconds)


def throughput_figures(bytes_per_second: float, cpu_seconds_per_gigabyte: float) -> dict[Figure, float]:
    return {"megabytes_per_second": bytes_per_second / 1e6, "cpu_seconds_per_gigabyte": cpu_seconds_per_gigabyte}


def latency_figures(p50_nanoseconds: int, p99_nanoseconds: int) -> dict[Figure, float]:
    return {"ack_p50_microseconds": p50_nanoseconds / 1e3, "ack_p99_microseconds": p99_nanoseconds / 1e3}
