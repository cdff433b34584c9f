"""Uses what is new in the Python package of version 0.5.0. `mypy --strict` checks it too.

    python program.py ADDRESS CA_FILE

It starts a broker of its own, the program in BROKER_PROGRAM, because it needs the admin API.
"""

import asyncio
import contextlib
import json
import os
import tempfile
from datetime import datetime, timezone
from pathlib import Path

import felix
import felix.testing

PATIENCE = 60.0


def compress(client: felix.Client, admin: felix.Admin) -> None:
    assert admin.create_stream("events", stream_class="durable", compression="zstd").compression == "zstd"
    value = b"beer " * 1000
    with client.publisher("events", linger=0.005) as publisher:
        publisher.publish(value)
    assert admin.update_stream("events", compression="lz4").compression == "lz4"
    with client.subscribe("events", start="earliest") as events:
        assert events.receive(PATIENCE).value == value


def watch_table(client: felix.Client, admin: felix.Admin) -> None:
    admin.create_stream("menu", stream_class="durable", compacted=True)
    with client.publisher("menu") as publisher:
        for key, value in [("beer", "4"), ("wine", "7"), ("tea", "2"), ("beer", "5")]:
            publisher.publish(value, key=key)
        with client.table("menu", keys=["beer"], prefixes=["w"], max_bytes=2**20, max_queued_bytes=2**20) as menu:
            assert (menu["beer"], menu.get("tea"), len(menu)) == (b"5", None, 2)
            assert (menu.is_following, menu.is_rebuilding, menu.gaps) == (True, False, [])
            snapshot, changes = menu.watch()
            assert snapshot == {b"beer": b"5", b"wine": b"7"}
            publisher.send_deletion("wine")
            with changes:
                change: felix.Change = changes.receive(PATIENCE)
            assert (change.key, change.value, change.previous, change.after_gap) == (b"wine", None, b"7", False)


async def follow_table(broker: felix.testing.Broker) -> None:
    async with (
        broker.aio_client() as client,
        client.publisher("menu", linger=0.005) as publisher,
        client.table("menu", timeout=PATIENCE) as menu,
        menu.changes() as changes,
    ):
        await publisher.publish("3", key="tea")
        assert (await changes.receive(PATIENCE)).value == b"3"
        assert menu.snapshot() == {b"beer": b"5", b"tea": b"3"}


def work(client: felix.Client, admin: felix.Admin) -> None:
    admin.create_stream("orders", stream_class="durable")
    admin.create_stream("orders-dead", stream_class="durable")
    due = datetime.now(timezone.utc).replace(microsecond=0)
    with client.publisher("orders") as publisher:
        publisher.publish("beer", deliver_at=due)
    with client.member("orders", "billing", start="earliest", dead_letters="orders-dead", max_attempts=1) as member:
        job = member.receive(PATIENCE)
        assert job.deliver_at == job.record.deliver_at == due
        with contextlib.suppress(LookupError), job:
            raise LookupError("sold out")
    with client.subscribe("orders-dead", start="earliest") as letters:
        header = dict(letters.receive(PATIENCE).headers)["felix.dead-letter"]
    assert json.loads(header)["reason"] == "LookupError: sold out"


with (
    tempfile.TemporaryDirectory() as folder,
    felix.testing.Broker(Path(folder), program=os.environ["BROKER_PROGRAM"]) as started,
    started.client() as blocking,
):
    compress(blocking, started.admin())
    watch_table(blocking, started.admin())
    asyncio.run(follow_table(started))
    work(blocking, started.admin())
