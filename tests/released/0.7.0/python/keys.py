"""Reads tables and writes with conditions, as users did with the package of version 0.7.0. `mypy --strict` checks it too.

It starts a broker of its own, the program in BROKER_PROGRAM.
"""

import asyncio
import os
import tempfile
from pathlib import Path

import felix
import felix.testing

PATIENCE = 60.0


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


def wait_for_table(client: felix.Client, admin: felix.Admin) -> None:
    admin.create_stream("drinks", stream_class="durable", compacted=True)
    with client.publisher("drinks") as publisher, client.table("drinks") as drinks:
        drinks.wait_for(publisher.publish("4", key="beer"), PATIENCE)
        assert "beer" in drinks
        assert drinks.partitioner_warning is None


def claim(client: felix.Client, admin: felix.Admin) -> None:
    admin.create_stream("seats", stream_class="durable", compacted=True)
    with client.publisher("seats") as publisher, client.table("seats") as seats:
        seat = client.get("seats", "12A")
        assert seat.value is None
        receipt = publisher.publish("ann", key="12A", if_unchanged=seat.version)
        try:
            publisher.publish("bob", key="12A", if_unchanged=seat.version)
        except felix.ConflictError:
            pass
        else:
            raise AssertionError("no ConflictError")
        assert receipt.version is not None
        publisher.publish_batch(["bob", "cy"], key="12A", if_unchanged=receipt.version)
        seats.wait_until_current(PATIENCE)
        entry = seats.entry("12A")
        assert entry.value == b"cy"
        publisher.send_deletion("12A", if_unchanged=entry.version).result(PATIENCE)
        with client.subscribe("seats", start="earliest", until_end=True) as history:
            assert [record.value for record in history] == [b"ann", b"bob", b"cy", b""]
            version = history.version("12A")
        assert version is not None
        publisher.publish("dan", key="12A", if_unchanged=version)
    assert issubclass(felix.ConflictError, felix.ConditionError)
    assert issubclass(felix.VersionExpiredError, felix.ConditionError)


async def claim_with_asyncio(broker: felix.testing.Broker) -> None:
    async with broker.aio_client() as client, client.publisher("seats") as publisher, client.table("seats") as seats:
        seat = await client.get("seats", "12A")
        assert seat.value == b"dan"
        await seats.wait_for(await publisher.publish("eve", key="12A", if_unchanged=seat.version), PATIENCE)
        assert seats["12A"] == b"eve"


with (
    tempfile.TemporaryDirectory() as folder,
    felix.testing.Broker(Path(folder), program=os.environ["BROKER_PROGRAM"]) as started,
    started.client() as blocking,
):
    watch_table(blocking, started.admin())
    asyncio.run(follow_table(started))
    wait_for_table(blocking, started.admin())
    claim(blocking, started.admin())
    asyncio.run(claim_with_asyncio(started))
