"""Backs up a compacted quorum stream under load, while brokers and backups are killed, and restores it into three new brokers.

The restored table has to be that of the full history, up to where each shard ends. FELIX_FAULTS and FELIX_SEEDS are as in
test_backups_under_faults.py.
"""

import itertools
import os
import random
import threading
from collections.abc import Iterable
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, Message, Producer

from brokers import DEADLINE_SECONDS, Brokers, running, wait_for
from clients import felix_program, librdkafka_settings, tail
from fault_load import in_thread
from stores import Store
from test_backups_under_faults import fault_round, restore_with_faults

pytestmark = pytest.mark.long

STREAM, KEYS, VALUE_BYTES = "prices", 2000, 1000
# Shard, offset, key, and the value unless it is a deletion.
Change = tuple[int, int, str, str | None]


def update(brokers: Brokers, history: list[Change], stop: threading.Event, chance: random.Random) -> None:
    """Sets each key, and then changes or deletes the lower ones more often."""
    producer, errors = Producer(librdkafka_settings(brokers) | {"enable.idempotence": True}), []

    def acknowledged(error: KafkaError | None, message: Message) -> None:
        key, value = message.key() or b"", message.value()
        errors.append(error)
        history.append((message.partition() or 0, message.offset() or 0, key.decode(), value.decode() if value else None))

    keys = itertools.chain(range(KEYS), (int(KEYS * chance.random() ** 8) for _ in itertools.count()))
    while not stop.is_set():
        for key in itertools.islice(keys, 200):
            value = chance.randbytes(VALUE_BYTES // 2).hex() if chance.random() < 0.9 else None
            producer.produce(STREAM, value, str(key), on_delivery=acknowledged)
        assert producer.flush(DEADLINE_SECONDS) == 0
    assert not any(errors)


def table_of(changes: Iterable[Change]) -> set[Change]:
    latest = {change[2]: change for change in sorted(changes)}
    return {change for change in latest.values() if change[3] is not None}


def read(brokers: Brokers) -> list[Change]:
    return [(each["shard"], each["offset"], each["key"], each.get("value")) for each in tail(brokers, STREAM) if "offset" in each]


def stored_bytes(brokers: Brokers) -> int:
    """Reading would not tell this, because a reader may never catch up with the writer."""
    return sum(shard["bytes"] for shard in brokers.call("GET", f"streams/{STREAM}/shards")["shards"])


def test_the_restored_table_is_that_of_the_full_history(store: Store, tmp_path: Path) -> None:
    seed, rounds = int(os.environ.get("FELIX_SEEDS", random.randrange(1 << 32))), int(os.environ.get("FELIX_FAULTS", 3))
    print(f"FELIX_SEEDS={seed}; the brokers' logs are in {tmp_path}")
    chance, stop = random.Random(seed), threading.Event()
    history: list[Change] = []
    with running(felix_program("felix-broker"), tmp_path / "old") as old:
        spec = {"class": "quorum", "shards": 2, "partitioner": "kafka", "retention": {"bytes": 1 << 20}}
        old.create_stream(STREAM, spec | {"compaction": {"deletionRetentionSeconds": 5}})
        load = in_thread(lambda: update(old, history, stop, random.Random(seed)))
        try:
            for _ in range(rounds):
                fault_round(old, store, chance)
            wait_for("compaction", lambda: load.done() or len(history) * VALUE_BYTES > 2 * stored_bytes(old))
            acknowledged = list(history)
            store.run(old, "backup", "URL", "--keep=1ms")
        finally:
            stop.set()
        load.result()
        store.run(old, "backup", "verify", "URL")

    with running(felix_program("felix-broker"), tmp_path / "new") as new:
        restore_with_faults(new, store, chance)
        # The two other replicas have to do.
        new.kill(3)
        restored = read(new)
    ends = {shard: offset for shard, offset, _, _ in sorted(restored)}
    assert all(offset <= ends[shard] for shard, offset, _, _ in acknowledged)
    assert table_of(restored) == table_of(change for change in history if change[1] <= ends[change[0]])
    print(f"{len(table_of(restored))} keys of {len(history)} changes are restored after {rounds} rounds of faults")
