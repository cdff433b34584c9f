"""Manages streams, as users did with the package of version 0.7.0. `mypy --strict` checks it too.

It starts a broker of its own, the program in BROKER_PROGRAM.
"""

import os
import tempfile
from datetime import timedelta
from pathlib import Path

import felix
import felix.testing

PATIENCE = 60.0


def manage(admin: felix.Admin) -> None:
    menu: felix.Stream = admin.create_stream(
        "menu",
        stream_class="durable",
        compacted=True,
        deletion_retention=timedelta(days=7),
        deduplication_window=1000,
        partitioner="kafka",
    )
    assert (menu.compacted, menu.shards, menu.deletion_retention) == (True, 1, timedelta(days=7))
    admin.create_stream("orders", stream_class="durable")
    admin.create_stream("orders-dead", stream_class="durable")
    assert admin.update_stream("orders", retention_bytes=2**30).retention_bytes == 2**30
    admin.create_stream("scratch", stream_class="memory")
    admin.delete_stream("scratch")
    admin.delete_stream("scratch", missing_ok=True)
    assert [stream.name for stream in admin.streams()] == ["menu", "orders", "orders-dead"]
    assert admin.stream("orders").stream_class == "durable"


def build_table(client: felix.Client) -> None:
    with client.publisher("menu") as publisher:
        assert not publisher.publish("4", key="beer", id="1").duplicate
        assert publisher.publish("5", key="beer", id="1").duplicate
        publisher.send("7", key="wine", id="2")
        publisher.send_deletion("wine", id="3")
    with client.subscribe("menu", start="earliest") as menu:
        table = {record.key: None if record.deletes else record.value for record in menu.until_caught_up()}
        assert menu.is_caught_up
    assert table == {b"beer": b"4", b"wine": None}
    with client.subscribe("menu", start="earliest", until_end=True) as menu:
        assert len(list(menu)) == 3


def work(client: felix.Client, admin: felix.Admin) -> None:
    with client.publisher("orders") as publisher:
        publisher.publish("wine", deliver_at=timedelta(days=1))
        publisher.publish("beer")
    with client.member("orders", "billing", start="earliest", dead_letters="orders-dead", max_attempts=5) as member:
        member.receive(PATIENCE).postpone(timedelta(milliseconds=100))
        job = member.receive(PATIENCE)
        assert (job.record.value, job.attempt) == (b"beer", 1)
        job.reject("sold out")
    with client.subscribe("orders-dead", start="earliest") as letters:
        assert letters.receive(PATIENCE).value == b"beer"
    groups: list[felix.Group] = admin.groups("orders")
    assert [group.name for group in groups] == ["billing"]


def compress(client: felix.Client, admin: felix.Admin) -> None:
    assert admin.create_stream("logs", stream_class="durable", compression="zstd").compression == "zstd"
    value = b"beer " * 1000
    with client.publisher("logs", linger=0.005) as publisher:
        publisher.publish(value)
    assert admin.update_stream("logs", compression="lz4").compression == "lz4"
    with client.subscribe("logs", start="earliest") as logs:
        assert logs.receive(PATIENCE).value == value


def tell_state(client: felix.Client, admin: felix.Admin) -> None:
    admin.create_stream("prices", stream_class="memory")
    with client.publisher("prices") as publisher, client.subscribe("prices") as prices:
        publisher.publish("4")
        assert publisher.unreachable_shards() == prices.unreachable_shards() == []
        assert publisher.unacknowledged_bytes() >= 0
    state: felix.ClientState = client.state()
    assert (state.is_connected, state.is_healthy, state.unreachable_shards) == (True, True, {})
    assert state.round_trip is not None
    assert min(state.reconnects, state.unacknowledged_bytes) >= 0
    changes: felix.StateChanges = client.state_changes()
    assert changes.receive(PATIENCE).is_connected


def read_last_records(client: felix.Client, admin: felix.Admin) -> None:
    stream = admin.create_stream("events", stream_class="durable", max_bytes=2**30)
    assert (stream.max_bytes, stream.team) == (2**30, None)
    with client.publisher("events") as publisher:
        for value in ["beer", "wine", "tea"]:
            publisher.publish(value)
    with client.subscribe("events", last=2) as events:
        assert [events.receive(PATIENCE).value for _ in range(2)] == [b"wine", b"tea"]
    assert admin.update_stream("events", max_bytes=None).max_bytes is None


def add_shards(admin: felix.Admin) -> None:
    assert admin.update_stream("events", shards=2).shards == 2
    assert admin.update_stream("prices", shards=3, discard_records=True).shards == 3


def keep_for_ever(admin: felix.Admin) -> None:
    assert admin.create_stream("ledger", stream_class="durable").retention_age == timedelta(days=7)
    forever = admin.update_stream("ledger", retention_age="forever").retention_age
    assert admin.update_stream("ledger", retention_age=None).retention_age == forever != timedelta(days=7)


with (
    tempfile.TemporaryDirectory() as folder,
    felix.testing.Broker(Path(folder), program=os.environ["BROKER_PROGRAM"]) as started,
    started.client() as blocking,
):
    manage(started.admin())
    build_table(blocking)
    work(blocking, started.admin())
    compress(blocking, started.admin())
    tell_state(blocking, started.admin())
    read_last_records(blocking, started.admin())
    add_shards(started.admin())
    keep_for_ever(started.admin())
