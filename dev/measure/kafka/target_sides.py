"""Sets up the servers of each row of the table of targets, and gives a function for each side that makes one run."""

import argparse
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from group_client import GroupClient
from plan import is_warm
from processes import RunError
from real_kafka import Tools
from results import Figure, Sample, Shape
from target_rows import BASELINE, BATCH_WAYS, FELIX, KAFKA, MANY_PUBLISHERS, NATS, ONE_SHARD, SINGLE_WAYS, Row, TargetForm
from wide import warm_kafka
from wide_plan import retention_bytes
from wide_runs import KafkaClientRuns, OwnClientRuns, case, fill_logs
from wide_sites import Felix, Kafka

Sides = dict[str, Callable[[], Sample]]

# Long enough for Felix's client to choose its transport.
CASE_WARMUP_SECONDS = 0.8
# No producer gets so far ahead of the consumer, so only its acks hold it back.
UNLIMITED_BYTES = 1 << 40


class Stage:
    """The rows with Kafka share it, and a cluster of Felix whose logs are full. Other servers last for one row or one run."""

    def __init__(self, options: argparse.Namespace, form: TargetForm, data: Path, cleanup: ExitStack) -> None:
        self._options, self._form, self._data, self._cleanup = options, form, data, cleanup
        self._programs: Path = options.programs
        self._shape = form.shape
        self._many = replace(form.shape, publishers=MANY_PUBLISHERS)
        self._kafka: Kafka | None = None
        self._full_felix: Felix | None = None
        self.notes: list[str] = []

    def start_kafka(self, tools: Tools) -> None:
        kafka = Kafka(tools, self._options.client, self._data / "kafka", self._cleanup)

        def goes_on(shares: list[float], seconds: float) -> bool:
            return not shares or (not is_warm(shares) and seconds < self._form.warm_up_limit)

        with ExitStack() as cleanup:
            self.notes.append(warm_kafka(kafka, [self._client(self._shape, cleanup)], self._shape, goes_on))
        self._kafka = kafka

    def sides(self, row: Row, cleanup: ExitStack) -> Sides:
        """`cleanup` ends what only this row needs."""
        set_ups: dict[str, Callable[[], Sides]] = {
            "requests-1": lambda: self._requests(1),
            "requests-400": lambda: self._requests(400),
            "sync-single": lambda: self._periodic_sync(["--payload=256", "--acked", "--near-shard"], SINGLE_WAYS),
            "sync-batches": lambda: self._periodic_sync(["--payload=4096", "--batch=64"], BATCH_WAYS),
            "delay": lambda: self._delay(cleanup),
            "fifty-baseline": lambda: self._beside_baseline(cleanup),
            "four": lambda: self._highest_rate(self._shape, cleanup),
            "backlog": lambda: self._backlog(cleanup),
            "fifty-kafka": lambda: self._highest_rate(self._many, cleanup),
            "overload": lambda: self._overload(cleanup),
        }
        return set_ups[row.name]()

    def _requests(self, clients: int) -> Sides:
        load = ["--pattern=requests", "--payload=64", f"--publishers={clients}", "--own-connections"]
        run = partial(self._case, "replies_per_second", "repliesPerSecond", *load)
        return {FELIX: partial(run, "--target=felix"), NATS: partial(run, "--target=nats")}

    def _periodic_sync(self, load: list[str], ways: dict[str, str]) -> Sides:
        run = partial(self._case, "acks_per_second", "acksPerSecond", "--class=durable", *load)
        jetstreams = {side: partial(run, "--target=jetstream", *flags.split()) for side, flags in ways.items()}
        return {FELIX: partial(run, "--target=felix", "--sync-interval=1s"), **jetstreams}

    def _delay(self, cleanup: ExitStack) -> Sides:
        shards = {FELIX: self._shape.shards, ONE_SHARD: 1}
        felix = self._new_felix(self._programs, list(shards.values()), cleanup)
        run = partial(own_client, OwnClientRuns.low_rate, self._programs, felix, self._shape)
        return {side: partial(run, count) for side, count in shards.items()}

    def _beside_baseline(self, cleanup: ExitStack) -> Sides:
        """Each build has its own client, which is part of what is compared."""
        shards, sides = self._shape.shards, Sides()
        for side, programs in ((FELIX, self._programs), (BASELINE, self._options.baseline)):
            felix = self._new_felix(programs, [shards], cleanup)
            sides[side] = partial(own_client, OwnClientRuns.highest_rate, programs, felix, self._many, shards)
        return sides

    def _highest_rate(self, shape: Shape, cleanup: ExitStack) -> Sides:
        kafka, client = self._warm_kafka(), self._client(shape, cleanup)
        return {
            FELIX: partial(own_client, OwnClientRuns.highest_rate, self._programs, self._filled_felix(), shape, shape.shards),
            KAFKA: partial(kafka_client, KafkaClientRuns.highest_rate, client, kafka, shape),
        }

    def _backlog(self, cleanup: ExitStack) -> Sides:
        """Kafka has the first run, which fixes the publishers' rate for all runs."""
        kafka, client, rate = self._warm_kafka(), self._client(self._shape, cleanup), 0

        def read(runs: KafkaClientRuns) -> Sample:
            nonlocal rate
            if not rate:
                rate = round(runs.highest_rate().figures["records_per_second"] / 2)
                self.notes.append(f"Beside the backlog, the publishers sent {rate:,} records a second.")
            return runs.backlog(rate)

        run = partial(kafka_client, read, client)
        return {FELIX: partial(run, self._filled_felix(), self._shape), KAFKA: partial(run, kafka, self._shape)}

    def _overload(self, cleanup: ExitStack) -> Sides:
        kafka, client = self._warm_kafka(), self._client(self._shape, cleanup)

        def run(cluster: Felix | Kafka) -> Sample:
            with cluster.turn(1) as site, client.opened(site.address, site.topic, 1, UNLIMITED_BYTES):
                return KafkaClientRuns(client, site, self._shape).overload()

        def felix() -> Sample:
            """Retention would take records from a starved consumer, so each run gets new brokers without it."""
            with ExitStack() as afterwards:
                cluster = Felix(self._programs / "felix-broker", self._folder(afterwards), afterwards)
                cluster.create_stream(1, None)
                return run(cluster)

        return {FELIX: felix, KAFKA: partial(run, kafka)}

    def _case(self, figure: Figure, field: str, *flags: str) -> Sample:
        """`felix-bench case` starts a new server."""
        servers = [f"--broker={self._programs / 'felix-broker'}", f"--nats-server={self._options.nats_server}"]
        times = [f"--warmup={CASE_WARMUP_SECONDS}", f"--seconds={self._form.case_seconds}"]
        seen = case(self._programs / "felix-bench", "--transport=auto", f"--data-dir={self._data}", *servers, *times, *flags)
        return Sample({figure: seen[field]}, warnings=seen["warnings"])

    def _warm_kafka(self) -> Kafka:
        if not self._kafka:
            raise RunError("Kafka could not be started and warmed")
        return self._kafka

    def _filled_felix(self) -> Felix:
        if not self._full_felix:
            with ExitStack() as cleanup, ExitStack() as filling:
                felix = self._new_felix(self._programs, [self._shape.shards], cleanup)
                fill_logs(felix, self._client(self._shape, filling), self._shape, self._shape.shards)
                self._cleanup.push(cleanup.pop_all())
            self._full_felix = felix
        return self._full_felix

    def _new_felix(self, programs: Path, streams: list[int], cleanup: ExitStack) -> Felix:
        """`streams` has the shards of each."""
        felix = Felix(programs / "felix-broker", self._folder(cleanup), cleanup)
        for shards in streams:
            felix.create_stream(shards, retention_bytes(self._shape, shards))
        return felix

    def _client(self, shape: Shape, cleanup: ExitStack) -> GroupClient:
        return GroupClient([self._options.client, "-mode=group"], self._folder(cleanup) / "client.log", shape, cleanup)

    def _folder(self, cleanup: ExitStack) -> Path:
        return Path(cleanup.enter_context(TemporaryDirectory(dir=self._data)))


def own_client(run: Callable[[OwnClientRuns], Sample], programs: Path, felix: Felix, shape: Shape, shards: int) -> Sample:
    with felix.turn(shards) as site:
        return run(OwnClientRuns(programs / "felix-bench", felix.brokers, site, shape))


def kafka_client(run: Callable[[KafkaClientRuns], Sample], client: GroupClient, cluster: Felix | Kafka, shape: Shape) -> Sample:
    with cluster.turn(shape.shards) as site, client.opened(site.address, site.topic, site.shards):
        return run(KafkaClientRuns(client, site, shape))
