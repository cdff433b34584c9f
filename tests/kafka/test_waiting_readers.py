"""`felix` waits for an open transaction and says so, and its readers keep their start through a failover."""

import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from brokers import running, wait_for
from clients import felix, felix_program, librdkafka_settings

WHOLE = ["debit", "credit"]
READERS = {
    "tail ledger --count 2": WHOLE,
    "tail ledger --count 2 --key debit --key credit --key earlier": WHOLE,
    "tail ledger --count 2 --name audit": WHOLE,
    "tail ledger --count 2 --group workers": WHOLE,
    "tail ledger -n 1 --exit": ["earlier"],
    "table ledger earlier": ["earlier"],
}


@pytest.mark.long
def test_readers_and_resets_within_a_transaction(tmp_path: Path) -> None:
    with running(felix_program("felix-broker"), tmp_path) as brokers, ExitStack() as stack:
        brokers.create_stream("ledger", {"class": "quorum", "compaction": {}})
        settings = librdkafka_settings(brokers)
        plain = Producer(settings)
        teller = Producer(settings | {"transactional.id": "teller", "transaction.timeout.ms": 600_000})

        def send(producer: Producer, value: str) -> None:
            producer.produce("ledger", value, key=value)
            assert producer.flush(60) == 0

        send(plain, "oldest")
        felix(brokers, "tail", "ledger", "--group", "workers", "--from", "earliest", "--count", "1")
        teller.init_transactions(60)
        consumer = Consumer(settings | {"group.id": "billing"})
        stack.callback(consumer.close)
        consumer.commit(offsets=[TopicPartition("ledger", 0, 0)], asynchronous=False)
        teller.begin_transaction()
        send(teller, "debit")
        send(plain, "earlier")
        felix(brokers, "subscriptions", "reset", "ledger", "audit", "--to", "latest", "--create", "--yes")
        for group in ("workers", "kafka:billing"):
            felix(brokers, "groups", "reset", "ledger", group, "--to", "latest", "--yes")

        readers = {}
        for words in READERS:
            notes = stack.enter_context((tmp_path / words).open("w"))
            command = [str(felix_program("felix")), *words.split()]
            reader = subprocess.Popen(
                command, env=os.environ | brokers.cli_variables(), stdout=subprocess.PIPE, stderr=notes, text=True
            )
            readers[words] = stack.enter_context(reader)
            stack.callback(reader.kill)
        wait_for("the reason", lambda: all("wait for a transaction" in (tmp_path / words).read_text() for words in READERS))

        brokers.start(brokers.leader("ledger"))
        send(teller, "credit")
        teller.commit_transaction(60)
        assert {words: reader.communicate(timeout=60)[0].split() for words, reader in readers.items()} == READERS
        consumer.assign([TopicPartition("ledger", 0)])
        assert [message.value() for message in consumer.consume(3, 60)] == [b"debit", b"earlier", b"credit"]
