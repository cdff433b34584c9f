"""An exactly-once source of Kafka Connect copies a growing file, while brokers restart and the worker is killed."""

import itertools
from contextlib import ExitStack
from pathlib import Path

import guide
from bank import repeating
from broker_faults import GROUPS_STREAM, inject
from closed import closed_cluster
from connect_worker import put_connector, worker_command
from programs import Program, prefixed, program
from topics import Topics

TOPIC = "shop.lines"
LINES_PER_WRITE = 5
MAX_KILLS = 5
# Each hits the leader of that stream.
FAULTS = list(itertools.product(["stop", "kill"], [TOPIC, GROUPS_STREAM]))
WORKER = {
    "exactly.once.source.support": "enabled",
    # This only saves time. A new worker would wait five minutes for the killed one to return.
    "scheduled.rebalance.max.delay.ms": "0",
}
CONNECTOR = {
    "connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector",
    "topic": TOPIC,
    "value.converter": "org.apache.kafka.connect.storage.StringConverter",
    "exactly.once.support": "required",
    # So a transaction is open at nearly every fault.
    "transaction.boundary": "interval",
    "transaction.boundary.interval.ms": "3000",
    # After a full batch, this connector leaves the other lines in its buffer until the file grows. So no batch may fill.
    "batch.size": "1000000",
}


class Lines:
    """A file whose lines count from 0, and its copy in the topic."""

    def __init__(self, file: Path, topics: Topics) -> None:
        self.file = file
        self.written = 0
        self._committed = topics
        self._uncommitted = Topics(topics.settings | {"isolation.level": "read_uncommitted"})
        file.touch()

    def append(self) -> None:
        with self.file.open("a") as file:
            file.writelines(f"{self.written + index}\n" for index in range(LINES_PER_WRITE))
        self.written += LINES_PER_WRITE

    def copied(self) -> int:
        """Fails unless the topic has a beginning of the file."""
        values = [int(record.value or b"") for record in self._committed.read(TOPIC)]
        assert values == list(range(len(values)))
        return len(values)

    def repeated(self) -> int:
        """How many lines were aborted and sent again."""
        values = [record.value for record in self._uncommitted.read(TOPIC)]
        return len(values) - len(set(values))

    def wait_for_new_lines(self, worker: Program) -> None:
        count = self.written
        worker.wait_for(f"more than {count} lines", lambda: self.copied() > count)

    def wait_for_open_transaction(self, worker: Program) -> None:
        worker.wait_for("an open transaction", lambda: int(self._uncommitted.read(TOPIC)[-1].value or b"") >= self.copied())


def test_each_line_is_stored_once(tmp_path: Path) -> None:
    with closed_cluster(tmp_path, guide.rules("rights of Debezium")) as felix, ExitStack() as cleanup:
        felix.topics.create(TOPIC, 1)
        lines = Lines(tmp_path / "lines", felix.topics)
        settings = WORKER.copy()
        for prefix in ("", "producer.", "consumer.", "admin."):
            settings |= prefixed(prefix, felix.java_settings("connect"))
        command = worker_command("connect", tmp_path, settings)
        worker = cleanup.enter_context(program(command, tmp_path / "worker-0.log"))
        put_connector(worker, "lines", CONNECTOR | {"file": str(lines.file)})

        with repeating(lines.append):
            lines.wait_for_new_lines(worker)
            # Without an aborted line, the test would prove little.
            kills = 0
            while kills == 0 or not lines.repeated():
                assert kills < MAX_KILLS, "no kill has aborted a transaction"
                kills += 1
                lines.wait_for_open_transaction(worker)
                worker.process.kill()
                worker.process.wait()
                worker = cleanup.enter_context(program(command, tmp_path / f"worker-{kills}.log"))
                lines.wait_for_new_lines(worker)
            for fault, stream in FAULTS:
                lines.wait_for_open_transaction(worker)
                inject(felix.brokers, fault, felix.brokers.leader(stream), seconds=0)
                lines.wait_for_new_lines(worker)

        worker.wait_for("the last line", lambda: lines.copied() == lines.written)
        print(
            f"\nConnect: {lines.written} lines once and in order, with {lines.repeated()} aborted ones, "
            f"{kills} kill(s) of the worker and {len(FAULTS)} restarts of brokers"
        )
