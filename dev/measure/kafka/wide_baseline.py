"""The comparison with many shards against another build of Felix. `compare --wide --baseline` runs it, and starts no Kafka."""

import argparse
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from group_client import GroupClient
from measure import say, settle
from processes import RunError
from results import Load, Run, Sample, Shape
from wide_plan import REPLICAS, ROWS, Row, WideSide, retention_bytes
from wide_runs import OwnClientRuns, cold_replay, fill_logs
from wide_sites import Felix


class Pair:
    """A cluster of each build, with the stream of one row. Their logs are full, and both get the same clients."""

    def __init__(self, options: argparse.Namespace, shape: Shape, row: Row, release: str, data: Path, cleanup: ExitStack) -> None:
        self._shape, self._client, self._bench = shape, options.client, options.programs / "felix-bench"
        self._clusters: dict[WideSide, Felix] = {}
        filler = GroupClient([options.client, "-mode=group"], data / "client.log", shape, cleanup)
        hold = [f"--hold-formats-at={release}"] if row.is_held else []
        for side, programs, flags in zip(row.sides(shape.shards), (options.programs, options.baseline), (hold, []), strict=True):
            felix = Felix(programs / "felix-broker", data / str(len(self._clusters)), cleanup, flags)
            felix.create_stream(side.shards, retention_bytes(shape, side.shards) if row.has_retention else None)
            fill_logs(felix, filler, shape, side.shards)
            say(f"{side.name()}: the logs are full")
            self._clusters[side] = felix

    def take(self, load: Load, number: int) -> Iterator[Run]:
        """The builds swap places in each round. A run that fails is kept and not repeated."""
        for side in reversed(self._clusters) if number % 2 else self._clusters:
            try:
                sample = self._measure(side, load)
            except RunError as error:
                sample = Sample(failure=str(error))
            figures = ", ".join(f"{name} {value:,.2f}" for name, value in sample.figures.items())
            say(f"{side.name()}, {load}: {sample.failure or figures}")
            yield Run(side.name(), REPLICAS, load, number, sample)

    def _measure(self, side: WideSide, load: Load) -> Sample:
        felix = self._clusters[side]
        with felix.turn(side.shards) as site:
            settle(site.folder)
            if load == "replay":
                return cold_replay(self._client, site, self._shape)
            runs = OwnClientRuns(self._bench, felix.brokers, site, self._shape)
            return {"highest rate": runs.highest_rate_with_costs, "throughput": runs.batches, "latency": runs.single_acks}[load]()


def runs(options: argparse.Namespace, shape: Shape, rounds: int, release: str) -> Iterator[Run]:
    """`release` is that of the baseline. The rows follow each other, so that the disk holds only one pair."""
    for row in (ROWS[name] for name in options.rows):
        if not (loads := [load for load in row.loads if load in options.loads]):
            continue
        with TemporaryDirectory(prefix="felix-kafka-", dir=options.data_dir) as folder, ExitStack() as cleanup:
            pair = Pair(options, shape, row, release, Path(folder).resolve(), cleanup)
            for number in range(rounds):
                for load in loads:
                    yield from pair.take(load, number)
