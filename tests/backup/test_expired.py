"""A recovery after an outage that has outlasted the retention of a stream."""

import time
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition

from brokers import running
from clients import felix, felix_program, tail
from processes import output_of
from stores import Store
from test_growth import NAME, ORDERED, SHARED, expect_rounds, grow, publish_round
from test_kafka_groups import committed, consumer

pytestmark = pytest.mark.long

RETENTION_SECONDS = 60


@pytest.mark.parametrize("stream_class", ["durable", "quorum"])
def test_an_expired_stream_comes_back_empty_with_its_consumers(stream_class: str, tmp_path: Path) -> None:
    (tmp_path / "store").mkdir()
    store = Store(f"file://{tmp_path}/store")
    program = felix_program("felix-broker")
    with running(program, tmp_path / "old") as old:
        old.create_stream("orders", {"class": stream_class, "shards": 2, "compression": "zstd"})
        publish_round(old, 1)
        for reader in (NAME, ORDERED, SHARED):
            expect_rounds(old, [1], reader)
        with consumer(old, "billing") as billing:
            billing.commit(offsets=[TopicPartition("orders", 0, 1), TopicPartition("orders", 1, 2)], asynchronous=False)
        publish_round(old, 2)
        grow(old, 4)
        publish_round(old, 3)
        felix(old, "streams", "update", "orders", f"--retention-age={RETENTION_SECONDS}s", "--yes")
        store.run(old, "backup", "URL")
    time.sleep(RETENTION_SECONDS + 2)

    with running(program, tmp_path / "new") as new:
        assert "older than the stream's retention" in store.run(new, "restore", "URL", code=1)
        for _ in range(2):
            assert "stream orders: it is empty" in store.run(new, "restore", "URL", "--exclusive")
        felix(new, "streams", "update", "orders", "--retention-age=1h", "--yes")
        publish_round(new, 4)
        expect_rounds(new, [4])
        for reader in (NAME, ORDERED, SHARED):
            expect_rounds(new, [4], reader)
        with consumer(new, "billing") as billing:
            assert committed(billing, "orders") == [1, 2]
        assert "warning" not in store.run(new, "backup", "URL")

    with running(program, tmp_path / "next") as recovered:
        store.run(recovered, "restore", "URL", "--exclusive")
        expect_rounds(recovered, [4])


def test_a_backup_with_a_waiting_dead_letter_does_not_expire(tmp_path: Path) -> None:
    clock = tmp_path / "clock.so"
    output_of(["cc", "-shared", "-fPIC", "-o", clock, Path(__file__).parents[2] / "broker/server/tests/support/clock.c"])
    (tmp_path / "store").mkdir()
    store = Store(f"file://{tmp_path}/store")
    program = felix_program("felix-broker")
    with running(program, tmp_path / "old", count=1) as old:
        old.start(1, [f"LD_PRELOAD={clock}", "DAYS_AHEAD=-8"])
        old.create_stream("letters", {"class": "durable"})
        old.create_stream("plain", {"class": "durable"})
        origin = '{"stream":"jobs","group":"g","shard":0,"offset":0}'
        felix(old, "publish", "letters", "20 EUR", f"--header=felix.dead-letter={origin}")
        felix(old, "publish", "plain", "20 EUR")
        store.run(old, "backup", "URL")

    with running(program, tmp_path / "new", count=1) as new:
        store.run(new, "restore", "URL", "--exclusive")
        counts = [sum("offset" in line for line in tail(new, stream)) for stream in ("letters", "plain")]
        assert counts == [1, 0]
