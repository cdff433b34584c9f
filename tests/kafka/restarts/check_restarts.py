"""Runs each client's transactions with its default settings through rolling restarts and kills, and prints a table.

With --kafka, the brokers are those of a real Kafka.
"""

import argparse
import sys
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from broker_faults import Cluster, inject
from brokers import running, wait_for
from clients import felix_program
from committed_reader import PARTITIONS, CommittedReader
from kafka_cluster import KafkaCluster
from processes import RunError, output_of
from real_kafka import Tools
from transaction_load import TransactionLoad, values_of
from transactors import PRODUCERS

GET_KAFKA = Path(__file__).parents[2] / "support" / "get-kafka"
DOWN_SECONDS = 4
UP_SECONDS = 8
# Half of a transaction's default timeout. A reader that waits longer has waited for that timeout.
MAX_WAIT_SECONDS = 30

# These clients do the same with Kafka, and docs/src/transactions.md warns of them.
MAY_HANG = ("kafka-python",)
MAY_LOSE_OR_REPEAT = ("kafkajs",)


@dataclass
class Row:
    client: str
    commits: int = 0
    lost: int = 0
    # Records that were read twice, or although their transaction was aborted.
    surplus: int = 0
    failed: int = 0
    hangs: int = 0
    longest_wait: float = 0

    def add(self, load: TransactionLoad, reader: CommittedReader) -> None:
        read = reader.values[load.topic]
        allowed = {value for number in load.commit_called for value in values_of(number)}
        self.commits += len(load.committed)
        self.lost += sum(any(value not in read for value in values_of(number)) for number in load.committed)
        self.surplus += read.total() - len(allowed & read.keys())
        self.failed += load.errors.total()
        self.hangs += load.hangs
        self.longest_wait = max(self.longest_wait, reader.longest_wait[load.topic])

    def passes(self) -> bool:
        goes_on = self.hangs == 0 and self.longest_wait < MAX_WAIT_SECONDS
        is_exact = self.lost == 0 and self.surplus == 0
        return (goes_on or self.client in MAY_HANG) and (is_exact or self.client in MAY_LOSE_OR_REPEAT)


def await_first_commit(load: TransactionLoad, work: Future[None]) -> None:
    try:
        wait_for(f"a commit of {load.topic}", lambda: load.committed or work.done())
    except RunError as error:
        raise RunError(f"{error}. Its errors: {dict(load.errors)}") from error
    if work.done():
        work.result()


def run_through_faults(cluster: Cluster, loads: list[TransactionLoad], faults: list[str]) -> CommittedReader:
    topics = [load.topic for load in loads]
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap(), "log_level": 0})
    for created in admin.create_topics([NewTopic(topic, PARTITIONS, 3) for topic in topics]).values():
        created.result()
    cluster.wait_until_serving()
    reader = CommittedReader(cluster.bootstrap(), topics)
    stop_loads = threading.Event()
    stop_reader = threading.Event()
    with ThreadPoolExecutor(len(loads) + 2) as threads, ExitStack() as cleanup:
        cleanup.callback(stop_loads.set)
        cleanup.callback(stop_reader.set)
        producing = [threads.submit(load.run, stop_loads) for load in loads]
        for load, work in zip(loads, producing, strict=True):
            await_first_commit(load, work)
        reading = [threads.submit(work, stop_reader) for work in (reader.probe, reader.read)]
        for fault in faults:
            for number in cluster.numbers:
                inject(cluster, fault, number, DOWN_SECONDS)
                time.sleep(UP_SECONDS)
        stop_loads.set()
        for work in producing:
            work.result()
        ended = time.monotonic()
        wait_for("the end of all transactions", lambda: reader.has_read_until(ended) or any(work.done() for work in reading))
    for work in reading:
        work.result()
    return reader


def start_cluster(is_kafka: bool, cleanup: ExitStack) -> Cluster:
    folder = Path(cleanup.enter_context(TemporaryDirectory(prefix="felix-restarts-")))
    if is_kafka:
        return KafkaCluster(Tools(*map(Path, output_of([GET_KAFKA]).splitlines())), folder, cleanup)
    return cleanup.enter_context(
        running(felix_program("felix-broker"), folder, flags=["--kafka-plaintext", "--kafka-manage-topics"])
    )


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kafka", action="store_true")
    parser.add_argument("--clients", nargs="+", choices=PRODUCERS, default=PRODUCERS)
    parser.add_argument("--producers", type=int, default=3, help="for each client")
    parser.add_argument(
        "--faults", nargs="+", choices=("stop", "kill", "pause"), default=["stop", "stop", "kill"], help="of each broker"
    )
    options = parser.parse_args()
    with ExitStack() as cleanup:
        cluster = start_cluster(options.kafka, cleanup)
        numbers = range(options.producers)
        loads = [
            TransactionLoad(client, cluster.bootstrap(), f"{client}-{number}") for client in options.clients for number in numbers
        ]
        reader = run_through_faults(cluster, loads, options.faults)
    rows = {client: Row(client) for client in options.clients}
    for load in loads:
        rows[load.client].add(load, reader)
        for error, count in load.errors.items():
            print(f"{load.topic}, {count} times: {error}")
    print("| client | acknowledged commits | lost | surplus records | failed transactions | hangs | readers' longest wait |")
    print("|---|--:|--:|--:|--:|--:|--:|")
    for row in rows.values():
        cells = [row.client, row.commits, row.lost, row.surplus, row.failed, row.hangs, f"{row.longest_wait:.0f} s"]
        print(f"| {' | '.join(map(str, cells))} |")
    verdicts = [row.passes() for row in rows.values()]
    print(f"{verdicts.count(True)} passed, {verdicts.count(False)} failed")
    return 0 if all(verdicts) else 1


if __name__ == "__main__":
    sys.exit(main())
