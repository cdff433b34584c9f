"""Measures the transactions of one client with Felix and with Kafka. `compare --transactions` starts it."""

import argparse
import json
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from brokers import running
from cluster import Cluster, compiler_threads
from go_client import Client
from measure import main, say, setup_of, take_round
from plan import BROKERS, FORMS, PAYLOAD_BYTES, Times, is_warm
from real_kafka import Tools
from results import FELIX_LISTENER, KAFKA_SYNCED, Figure, Results, Run, Sample, brokers_text
from sides import CLASSES

PARTITIONS = 3
WARM_UP_CYCLE = Times(0, 3)


def kafka_settings(brokers: int) -> dict[str, int]:
    majority = brokers // 2 + 1
    return {
        # The coordinator's log is synced too, as in Felix.
        "log.flush.interval.messages": 1,
        "min.insync.replicas": majority,
        "transaction.state.log.min.isr": majority,
        "transaction.state.log.replication.factor": brokers,
        "transaction.state.log.num.partitions": 1,
        # By default, a transaction that closely follows another one waits 20 ms.
        "add.partitions.to.txn.retry.backoff.ms": 1,
    }


def run_client(client: Client, times: Times, compilers: Sequence[int] = ()) -> Sample:
    flags = ["-mode=transactions", f"-warmup={times.warmup}s", f"-window={times.window}s", f"-payload={PAYLOAD_BYTES}"]
    seen = json.loads(client.call(*flags, *(f"-jit={thread}" for thread in compilers)))
    figures: dict[Figure, float] = {
        "transactions_per_second": seen["perSecond"],
        "commit_to_consumer_p50_microseconds": seen["deliveryP50Nanoseconds"] / 1e3,
        "commit_to_consumer_p99_microseconds": seen["deliveryP99Nanoseconds"] / 1e3,
    }
    return Sample(figures, jit_share=seen["jitSeconds"] / seen["brokerCpuSeconds"] if compilers else None)


def run_kafka(cluster: Cluster, brokers: int, times: Times) -> Sample:
    with cluster.turn(brokers) as client:
        return run_client(client, times, [thread for pid in client.pids for thread in compiler_threads(pid)])


def run_felix(options: argparse.Namespace, data: Path, brokers: int, times: Times) -> Sample:
    program = options.programs / "felix-broker"
    with TemporaryDirectory(dir=data) as folder, running(program, Path(folder), brokers, ["--kafka-manage-topics"]) as felix:
        felix.create_stream("measured", {"class": CLASSES[brokers], "shards": PARTITIONS, "partitioner": "kafka"})
        pids = [process.pid for process in felix.processes.values()]
        client = Client(options.client, felix.address(1), "measured", felix.ca, pids)
        # The first transaction creates the coordinator's stream, whose leader may still move.
        run_client(client, Times(0, 0.01))
        if brokers > 1:
            felix.wait_for_preferred_leaders("__kafka_groups")
        return run_client(client, times)


def warm_up(cluster: Cluster, brokers: int, seconds: float) -> str:
    """Returns a note."""
    name, began = f"{KAFKA_SYNCED}, {brokers_text(brokers)}", time.monotonic()
    with cluster.turn(brokers) as client:
        run_client(client, Times(0, 0.01))
    shares: list[float] = []
    while not shares or (not is_warm(shares) and time.monotonic() < began + seconds):
        shares.append(run_kafka(cluster, brokers, WARM_UP_CYCLE).jit_share or 0)
        say(f"{name}: the JIT has {shares[-1]:.0%} of the processor time")
    return f"{name}: after {time.monotonic() - began:.0f} s of warming up, the JIT had {shares[-1]:.1%} of the processor time."


def measure(options: argparse.Namespace) -> Results:
    """Each number of brokers has its own Kafka, because a cluster has only one replication factor for its coordinators."""
    tools, form = Tools(options.java, options.jars), FORMS[options.form]
    results = Results(setup_of(options, tools), [], [])
    for brokers in BROKERS:
        with TemporaryDirectory(prefix="felix-kafka-", dir=options.data_dir) as folder, ExitStack() as cleanup:
            data = Path(folder).resolve()
            cluster = Cluster(tools, options.client, data / "kafka", 9100, is_synced=True)
            cluster.start(cleanup, brokers, kafka_settings(brokers))
            results.notes.append(warm_up(cluster, brokers, form.warm_up_limit if options.warm_up is None else options.warm_up))
            sides = {
                KAFKA_SYNCED: partial(run_kafka, cluster, brokers, form.times["throughput"]),
                FELIX_LISTENER: partial(run_felix, options, data, brokers, form.times["throughput"]),
            }
            for number in range(form.rounds):
                say(f"{brokers_text(brokers)}: round {number + 1} of {form.rounds}")
                for side, sample in take_round(sides, form.cold_runs_max, data):
                    results.runs.append(Run(side, brokers, "transactions", number, sample))
    return results


if __name__ == "__main__":
    sys.exit(main(measure))
