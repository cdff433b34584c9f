"""Bank transfers, and the readers that audit them.

A transfer has the value "ID PAYER PAYEE AMOUNT". A teller turns it into two entries, which have an account as their key and the
value "ID ACCOUNT CHANGE". A teller with state also writes each account's balance to a compacted topic.
"""

import json
import random
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from typing import NamedTuple

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from brokers import wait_for
from clients import felix_program, run
from closed import Closed
from processes import Command, started
from topics import Record, Topics

TRANSFERS, ENTRIES, BALANCES = "bank.transfers", "bank.entries", "bank.balances"
PARTITIONS = 3
ACCOUNTS = [f"account-{number}" for number in range(20)]
PAUSE_SECONDS = 0.05


class Entry(NamedTuple):
    partition: int
    offset: int
    value: str


# Returns what a reader has got so far.
Reader = Callable[[], list[Entry]]


class Bank:
    def __init__(self, felix: Closed, stream_class: str, cleanup: ExitStack) -> None:
        self._felix = felix
        self._cleanup = cleanup
        # The values of the entries that the acknowledged transfers must cause.
        self.expected: list[str] = []
        spec: dict[str, object] = {"class": stream_class, "shards": PARTITIONS, "partitioner": "kafka"}
        felix.brokers.create_stream(TRANSFERS, spec)
        felix.brokers.create_stream(ENTRIES, spec | {"compression": "zstd"})
        felix.brokers.create_stream(BALANCES, spec | {"compaction": {}})
        self.readers = self._start_readers("live")

    @contextmanager
    def transferring(self) -> Iterator[None]:
        producer = self._felix.topics.producer()

        def transfer() -> None:
            number, amount = len(self.expected) // 2, random.randint(1, 100)
            payer, payee = random.sample(ACCOUNTS, 2)
            record = Record(str(number).encode(), f"{number} {payer} {payee} {amount}".encode())
            self._felix.topics.write(TRANSFERS, [record], producer)
            self.expected += [f"{number} {payer} {-amount}", f"{number} {payee} {amount}"]

        with repeating(transfer):
            yield

    def has_booked(self, count: int) -> bool:
        """Whether Kafka's consumer has the first `count` entries."""
        booked = {entry.value for entry in self.readers["Kafka's consumer"]()}
        return len(self.expected) >= count and booked.issuperset(self.expected[:count])

    def repeated_entries(self) -> int:
        """How often a consumer with read_uncommitted gets an entry again, because a teller has aborted it."""
        uncommitted = Topics(self._felix.topics.settings | {"isolation.level": "read_uncommitted"})
        values = [record.value for record in uncommitted.read(ENTRIES)]
        return len(values) - len(set(values))

    def audit_entries(self) -> None:
        """The readers that have lived through the faults, and new ones, have each entry once and at the same offset."""
        late = {f"{name}, started late": reader for name, reader in self._start_readers("late").items()}
        readings = {name: self._audit(name, reader) for name, reader in (self.readers | late).items()}
        assert [name for name, entries in readings.items() if entries != readings["Kafka's consumer"]] == []

    def audit_balances(self) -> None:
        balances: Counter[str] = Counter()
        for _, account, change in map(str.split, self.expected):
            balances[account] += int(change)
        expected = {account: str(balance) for account, balance in balances.items()}
        wait_for(f"the balances {expected}", lambda: self._felix.topics.table(BALANCES) == expected)
        rows = map(json.loads, run(self._command("table", BALANCES)).splitlines())
        assert {row["key"]: row["value"] for row in rows} == expected

    def _audit(self, name: str, reader: Reader) -> set[Entry]:
        wait_for(f"all entries at {name}", lambda: {entry.value for entry in reader()}.issuperset(self.expected))
        excess = Counter(entry.value for entry in reader()) - Counter(self.expected)
        assert not excess, f"{name} has too many: {[entry for entry in reader() if entry.value in excess]}"
        return set(reader())

    def _start_readers(self, group: str) -> dict[str, Reader]:
        readers = {"Kafka's consumer": self._consume()}
        readers["a subscription"] = self._tail(group)
        readers["a filter"] = self._tail(f"{group} filter", "--prefix=account-")
        member = self._tail(f"{group} group", f"--group={group}")
        # A group delivers an offset again if its ack was lost.
        readers["a group"] = lambda: list(set(member()))
        return readers

    def _consume(self) -> Reader:
        entries: list[Entry] = []
        own = {"group.id": "auditor", "enable.auto.commit": False, "auto.offset.reset": "error", "reconnect.backoff.max.ms": 1000}
        consumer = self._cleanup.enter_context(closing(Consumer(self._felix.topics.settings | own)))
        consumer.assign([TopicPartition(ENTRIES, partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])

        def poll() -> None:
            for record in consumer.consume(1000, PAUSE_SECONDS):
                assert record.error() is None, record.error()
                entries.append(Entry(record.partition() or 0, record.offset() or 0, (record.value() or b"").decode()))

        self._cleanup.enter_context(repeating(poll))
        return entries.copy

    def _tail(self, name: str, *flags: str) -> Reader:
        output, log = (self._felix.brokers.folder.with_name(f"{name}.{kind}") for kind in ("json", "log"))
        with output.open("w") as out, log.open("w") as errors:
            command = self._command("tail", ENTRIES, "--from=earliest", *flags)
            process = self._cleanup.enter_context(started(command, out, errors))

        def read() -> list[Entry]:
            assert process.poll() is None, log.read_text()
            records = map(json.loads, output.read_text().split("\n")[:-1])
            return [Entry(record["shard"], record["offset"], record["value"]) for record in records]

        return read

    def _command(self, *arguments: str) -> Command:
        brokers = self._felix.brokers
        addresses = ",".join(brokers.address(number, "quic") for number in brokers.numbers)
        connection = [f"--address={addresses}", f"--ca={brokers.ca}", f"--token={self._felix.token}", "--timeout=3m"]
        return [felix_program("felix"), *arguments, *connection, "--json"]


@contextmanager
def repeating(step: Callable[[], None]) -> Iterator[None]:
    """Repeats `step` in a thread. Its error is raised at the end of the block."""
    done = threading.Event()

    def repeat() -> None:
        while not done.wait(PAUSE_SECONDS):
            step()

    with ThreadPoolExecutor() as threads:
        outcome = threads.submit(repeat)
        try:
            yield
        finally:
            done.set()
            outcome.result()
