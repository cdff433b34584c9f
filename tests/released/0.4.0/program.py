"""Uses what is new in the Python package of version 0.4.0. `mypy --strict` checks it too.

    python program.py ADDRESS CA_FILE

It starts a broker of its own, the program in BROKER_PROGRAM, because it needs the admin API.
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
    admin.create_stream("scratch")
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


with (
    tempfile.TemporaryDirectory() as folder,
    felix.testing.Broker(Path(folder), program=os.environ["BROKER_PROGRAM"]) as broker,
    broker.client() as blocking,
):
    manage(broker.admin())
    build_table(blocking)
    work(blocking, broker.admin())
