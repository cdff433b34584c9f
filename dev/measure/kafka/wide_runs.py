"""The runs of the comparison with many shards: those of Kafka's clients, and those of `felix-bench case`."""

import json
import random
import time
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

from brokers import Brokers, wait_for
from counts import Windows
from group_client import HIGHEST_RATE, GroupClient
from measure import settle
from processes import RunError, output_of
from results import Figure, Load, Sample, Shape
from sides import BATCH_RECORDS
from wide_plan import IN_FLIGHT_BYTES, LOW_RATE, REPLICAS, overload_warnings, retention_bytes, warmup_seconds
from wide_sites import Felix, Site

# Consumers have caught up when they lag by the records of this time, as in `felix-bench case`.
CAUGHT_UP_SECONDS = 0.25
# The publishers get this long to recover from the sync of an eviction.
RECOVERY_SECONDS = 0.5
# Each part of the filling has a deadline of its own, so that a slow machine does not end the comparison.
FILL_PARTS = 8
NOT_CAUGHT_UP = "its consumers had not caught up at the end of the window"


@dataclass(frozen=True)
class KafkaClientRuns:
    """The client must be open at the site."""

    client: GroupClient
    site: Site
    shape: Shape

    def highest_rate(self) -> Sample:
        seen, sample = self._window(HIGHEST_RATE)
        return replace(sample, figures={"records_per_second": seen.delivery_rate()})

    def overload(self) -> Sample:
        """The session must let the publishers get ahead of the consumers without a limit."""
        seen, sample = self._window(HIGHEST_RATE)
        return replace(sample, figures={"delivered_per_second": seen.delivery_rate(), "acked_per_second": seen.ack_rate()})

    def backlog(self, rate: int) -> Sample:
        self.fill(self.shape.backlog_mib << 20)
        self.client.ask("rate", rate)
        return self._backlog(rate)

    def fill(self, total_bytes: float) -> None:
        """Publishes until the session has sent so much, and leaves the brokers at rest."""
        self.client.ask("rate", HIGHEST_RATE)
        for part in range(1, FILL_PARTS + 1):
            self._wait_until_sent(total_bytes * part / FILL_PARTS)
        self.client.ask("rate", 0)
        wait_for("all records to arrive", lambda: self.client.ask("count").lag <= 0)
        settle(self.site.folder)

    def _wait_until_sent(self, total_bytes: float) -> None:
        wait_for("the logs to fill", lambda: self.client.ask("count").sent * self.shape.payload >= total_bytes)

    def half_rate_and_backlog(self, rate: int) -> dict[Load, Sample]:
        shape = self.shape
        self.fill((shape.backlog_mib << 20) - rate * shape.payload * (warmup_seconds(shape) + shape.seconds))
        seen, sample = self._window(rate)
        figures = half_rate_figures(rate, seen.p99_microseconds("delays"), seen.p99_microseconds("acks"))
        before = replace(sample, figures=figures, warnings=overload_warnings(seen.delivery_rate(), rate))
        return {"half rate": before, "backlog": self._backlog(rate)}

    def _window(self, rate: int) -> tuple[Windows, Sample]:
        self.client.ask("rate", rate)
        time.sleep(warmup_seconds(self.shape))
        # A cold JVM may need longer for its first records.
        wait_for("the first record", lambda: self.client.ask("count").delivered)
        cpu, first = self.site.cpu_seconds(), self.client.ask("count")
        time.sleep(self.shape.seconds)
        seen = Windows([(first, self.client.ask("count"))])
        return seen, self._sample(seen, cpu)

    def _backlog(self, rate: int) -> Sample:
        """Reads it as often as it takes to fill a window. Going back spares the time in which a new one would pile up."""
        shape, seen, cpu = self.shape, Windows([]), self.site.cpu_seconds()
        small_lag = rate * CAUGHT_UP_SECONDS
        while seen.seconds() < shape.seconds:
            self.site.evict()
            time.sleep(RECOVERY_SECONDS)
            first = self.client.ask("count")
            missing = (shape.backlog_mib << 20) // shape.payload - first.lag
            last = self.client.ask("rewind", max(1, missing // shape.shards))
            while last.lag > small_lag and last.seconds - first.seconds < shape.seconds:
                time.sleep(0.1)
                last = self.client.ask("count")
            seen.ends.append((first, last))
        figures = backlog_figures(seen.seconds(), seen.delivery_rate(), seen.p99_microseconds("acks"))
        warnings = overload_warnings(seen.ack_rate(), rate) + ([NOT_CAUGHT_UP] if last.lag > small_lag else [])
        return replace(self._sample(seen, cpu), figures=figures, warnings=warnings)

    def _sample(self, seen: Windows, cpu_before: tuple[float, float]) -> Sample:
        if not seen.delivery_rate() or not seen.ack_rate():
            raise RunError("nothing arrived in the window")
        return Sample(jit_share=jit_share(self.site, cpu_before) if self.site.compilers else None)


def fill_logs(felix: Felix, client: GroupClient, shape: Shape, shards: int) -> None:
    """Until retention removes segments."""
    with felix.turn(shards) as site, client.opened(site.address, site.topic, shards):
        KafkaClientRuns(client, site, shape).fill(shards * retention_bytes(shape, shards) * 9 / 8)


def jit_share(site: Site, cpu_before: tuple[float, float]) -> float:
    brokers, compilers = site.cpu_seconds()
    return (compilers - cpu_before[1]) / (brokers - cpu_before[0])


def cold_replay(client: Path, site: Site, shape: Shape) -> Sample:
    """franz-go reads one shard after another for half a window, and then all at once. Each read begins with a cold cache."""
    flags = ["-mode=replay", f"-address={site.address}", f"-topic={site.topic}", f"-shards={site.shards}"]
    warnings = []

    def rate(of_all: bool) -> float:
        reads: list[dict[str, float]] = []
        from_disk, end = site.read_bytes(), time.monotonic() + shape.seconds / 2
        while not reads or time.monotonic() < end:
            site.evict()
            reads.append(json.loads(output_of([client, *flags, f"-only={-1 if of_all else random.randrange(site.shards)}"])))
        records = sum(read["records"] for read in reads)
        if site.read_bytes() - from_disk < 0.9 * records * shape.payload:
            warnings.append(f"a part of {'all shards' if of_all else 'one shard'} came from memory")
        return records / sum(read["seconds"] for read in reads)

    return Sample({"replay_one_per_second": rate(of_all=False), "replay_all_per_second": rate(of_all=True)}, warnings=warnings)


@dataclass(frozen=True)
class OwnClientRuns:
    bench: Path
    brokers: Brokers
    site: Site
    shape: Shape

    def highest_rate(self) -> Sample:
        seen = self._case(f"--in-flight={IN_FLIGHT_BYTES}")
        return Sample({"records_per_second": seen["deliveriesPerSecond"]}, warnings=seen["warnings"])

    def highest_rate_with_costs(self) -> Sample:
        """The costs are those of the whole run, with its warm-up."""

        def counters() -> list[float]:
            return [self._published("records"), self._published("bytes"), self.site.log_seconds(), self.site.written_bytes()]

        first, sample, last = counters(), self.highest_rate(), counters()
        records, stored, seconds, written = (after - before for before, after in zip(first, last, strict=True))
        sample.figures["log_microseconds_per_record"] = 1e6 * seconds / records
        sample.figures["written_per_byte"] = written / (REPLICAS * stored)
        return sample

    def batches(self) -> Sample:
        seen = self._bench(f"--batch={BATCH_RECORDS}")
        return Sample({"megabytes_per_second": seen["deliveriesPerSecond"] * self.shape.payload / 1e6}, warnings=seen["warnings"])

    def single_acks(self) -> Sample:
        seen = self._bench("--outstanding=1")
        return Sample({"ack_p50_microseconds": seen["ackP50Nanoseconds"] / 1e3}, warnings=seen["warnings"])

    def low_rate(self) -> Sample:
        seen = self._case(f"--rate={LOW_RATE}")
        return Sample({"low_rate_p50_microseconds": seen["p50Nanoseconds"] / 1e3}, warnings=warnings_of(seen, LOW_RATE))

    def half_rate_and_backlog(self, rate: int) -> dict[Load, Sample]:
        seen = self._case(f"--rate={rate}", f"--backlog-mib={self.shape.backlog_mib}", f"--evict={self.site.folder}")
        read = seen["catchUp"]
        if not read["coldCache"]:
            raise RunError("felix-bench could not drop the brokers' files from the page cache")
        before = half_rate_figures(rate, seen["p99Nanoseconds"] / 1e3, seen["ackP99Nanoseconds"] / 1e3)
        during = backlog_figures(read["seconds"], read["recordsPerSecond"], read["ackP99Nanoseconds"] / 1e3)
        warnings = overload_warnings(read["publishedPerSecond"], rate) + ([] if read["caughtUp"] else [NOT_CAUGHT_UP])
        return {"half rate": Sample(before, warnings=warnings_of(seen, rate)), "backlog": Sample(during, warnings=warnings)}

    def _published(self, unit: str) -> float:
        """Only the leader of a shard counts them."""
        direct = build_opener(ProxyHandler({}))
        pages = (direct.open(f"http://{self.brokers.address(number, 'metrics')}/metrics") for number in self.brokers.numbers)
        lines = (line.split() for page in pages for line in page.read().decode().splitlines())
        return sum(float(words[1]) for words in lines if words[:1] == [f"felix_publish_{unit}_total"])

    def _case(self, *more: str) -> dict[str, Any]:
        shape = self.shape
        flags = ["--pattern=keyed", f"--keys={shape.keys}", f"--publishers={shape.publishers}", "--own-connections"]
        return self._bench(*flags, f"--fanout={min(shape.consumers, self.site.shards)}", *more)

    def _bench(self, *more: str) -> dict[str, Any]:
        shape = self.shape
        flags = ["--target=felix", "--transport=auto", f"--payload={shape.payload}"]
        flags += [f"--address={self.brokers.address(1, 'quic')}", f"--ca={self.brokers.ca}", f"--stream={self.site.topic}"]
        flags += [f"--warmup={warmup_seconds(shape)}", f"--seconds={shape.seconds}"]
        return case(self.bench, *flags, *more)


def case(bench: Path, *flags: str) -> dict[str, Any]:
    seen: dict[str, Any] = json.loads(output_of([bench, "case", *flags]).splitlines()[-1])
    if not seen["deliveriesPerSecond"]:
        raise RunError("nothing arrived in the window")
    return seen


def warnings_of(seen: dict[str, Any], rate: int) -> list[str]:
    """A run that sent late counts, as it does with Kafka's clients. Its delays include the lateness."""
    late = ["the benchmark itself sent late, which its delays include"] if seen["invalid"] else []
    return [*seen["warnings"], *late, *overload_warnings(seen["deliveriesPerSecond"], rate)]


def half_rate_figures(rate: int, p99: float, ack_p99: float) -> dict[Figure, float]:
    return {"half_rate_per_second": rate, "half_rate_p99_microseconds": p99, "half_rate_ack_p99_microseconds": ack_p99}


def backlog_figures(seconds: float, rate: float, ack_p99: float) -> dict[Figure, float]:
    return {"backlog_seconds": seconds, "backlog_records_per_second": rate, "backlog_ack_p99_microseconds": ack_p99}
