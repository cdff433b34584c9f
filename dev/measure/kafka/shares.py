"""Measures the workers of a share group with Felix and with Kafka. `compare --shares` starts it."""

import argparse
import json
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from brokers import running
from cluster import Cluster, compiler_threads
from go_client import Client
from measure import elapsed, main, say, setup_of, take_round
from plan import BROKERS, Times, is_warm
from real_kafka import Tools
from results import FELIX_LISTENER, KAFKA_DEFAULT, KAFKA_SYNCED, Figure, Results, Run, Sample
from share_plan import JOB_BYTES, SHARE_FORMS, WARM_UP_CYCLE, WORKLOADS, Workload, kafka_settings
from sides import CLASSES


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--brokers", type=int, choices=BROKERS, default=1)
    parser.add_argument("--shards", type=int, choices=(1, 2, 4, 8), default=1)


def run_client(client: Client, shards: int, workload: Workload, times: Times, compilers: Sequence[int] = ()) -> Sample:
    flags = ["-mode=shares", f"-warmup={times.warmup}s", f"-window={times.window}s", f"-payload={JOB_BYTES}", f"-shards={shards}"]
    flags += [f"-poll={workload.poll}", f"-batch-records={workload.batch_records}", f"-backlog={workload.backlog}"]
    seen = json.loads(client.call(*flags, *(f"-jit={thread}" for thread in compilers)))
    measured = [seen["perSecond"], seen["logBytesPerJob"]]
    if not workload.backlog:
        measured = [seen["idleP50Nanoseconds"] / 1e3, seen["idleP99Nanoseconds"] / 1e3]
    figures: dict[Figure, float] = dict(zip(workload.figures, measured, strict=True))
    return Sample(figures, jit_share=seen["jitSeconds"] / seen["brokerCpuSeconds"] if compilers else None)


def run_kafka(cluster: Cluster, options: argparse.Namespace, workload: Workload, times: Times) -> Sample:
    with cluster.turn(options.brokers) as client:
        compilers = [thread for pid in client.pids for thread in compiler_threads(pid)]
        return run_client(client, options.shards, workload, times, compilers)


def start_felix(options: argparse.Namespace, data: Path, cleanup: ExitStack) -> Client:
    felix = cleanup.enter_context(running(options.programs / "felix-broker", data, options.brokers, ["--kafka-manage-topics"]))
    felix.create_stream("measured", {"class": CLASSES[options.brokers], "shards": options.shards, "partitioner": "kafka"})
    return Client(options.client, felix.address(1), "measured", felix.ca, [process.pid for process in felix.processes.values()])


def warm_up(name: str, cluster: Cluster, options: argparse.Namespace, limit: float) -> str:
    """Returns a note."""
    # This waits for the brokers, whose compiler threads may not exist yet.
    with cluster.turn(options.brokers) as client:
        run_client(client, options.shards, WORKLOADS["idle workers"], Times(0, 0.01))
    shares: list[float] = []
    while not shares or (not is_warm(shares) and elapsed() < limit):
        samples = [run_kafka(cluster, options, WORKLOADS[load], Times(0, seconds)) for load, seconds in WARM_UP_CYCLE]
        shares.append(max(sample.jit_share or 0 for sample in samples))
        say(f"{name}: the JIT has up to {shares[-1]:.0%} of the processor time")
    return f"{name}: after {elapsed():.0f} s of warming up, the JIT had up to {shares[-1]:.1%} of the processor time."


def measure(options: argparse.Namespace) -> Results:
    tools, form = Tools(options.java, options.jars), SHARE_FORMS[options.form]
    limit = form.warm_up_limit if options.warm_up is None else options.warm_up
    results = Results(setup_of(options, tools), [f"Partitions: {options.shards}."], [])
    with TemporaryDirectory(prefix="felix-kafka-", dir=options.data_dir) as folder, ExitStack() as cleanup:
        data = Path(folder).resolve()
        # After an error the threads are awaited last, because they end only when their brokers have.
        threads = cleanup.enter_context(ThreadPoolExecutor())
        clusters = {
            KAFKA_SYNCED: Cluster(tools, options.client, data / "synced", 9100, is_synced=True),
            KAFKA_DEFAULT: Cluster(tools, options.client, data / "default", 9200, is_synced=False),
        }
        for name, cluster in clusters.items():
            cluster.start(cleanup, options.brokers, kafka_settings(options.brokers, is_synced=name == KAFKA_SYNCED))
        results.notes.extend(threads.map(lambda name: warm_up(name, clusters[name], options, limit), clusters))
        sides = {name: partial(run_kafka, cluster, options) for name, cluster in clusters.items()}
        sides[FELIX_LISTENER] = partial(run_client, start_felix(options, data / "felix", cleanup), options.shards)
        for number in range(results.setup.rounds):
            say(f"round {number + 1} of {results.setup.rounds}")
            for load, workload in WORKLOADS.items():
                runs = {side: partial(run, workload, form.times) for side, run in sides.items()}
                for side, sample in take_round(runs, form.cold_runs_max, data):
                    results.runs.append(Run(side, options.brokers, load, number, sample))
    return results


if __name__ == "__main__":
    sys.exit(main(measure, add_options))
