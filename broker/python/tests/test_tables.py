"""Tables follow a compacted stream, through restarts and gaps, within their limits."""

import asyncio
import shutil
from itertools import islice

import felix
import pytest
from felix import Change

from real_broker import Broker, until, when_waiting


def create_menu(broker: Broker, shards: int = 3, **prices: str) -> None:
    broker.admin().create_stream("menu", stream_class="durable", shards=shards, compacted=True)
    with broker.client() as client, client.publisher("menu") as publisher:
        for item, price in prices.items():
            publisher.send(price, key=item)


def test_it_opens_complete_and_follows_through_a_restart(broker: Broker, client: felix.Client) -> None:
    create_menu(broker, wine="7", beer="4", tea="", cake="3")
    publisher = client.publisher("menu")
    publisher.send_deletion("cake").result()
    with client.table("menu") as menu:
        assert list(menu.items()) == [(b"beer", b"4"), (b"tea", b""), (b"wine", b"7")]
        assert (menu["beer"], menu.get("cake"), menu.get("cake", 0), b"tea" in menu, len(menu)) == (b"4", None, 0, True, 3)
        assert client.table("menu", keys="tea", prefixes="w") == {b"tea": b"", b"wine": b"7"}
        changes = menu.changes()
        publisher.publish("4", key="beer")
        publisher.publish("5", key="beer")
        assert changes.receive() == Change(b"beer", b"5", b"4", after_gap=False)
        broker.kill()
        assert menu["beer"] == b"5"
        broker.start()
        publisher.send_deletion("wine").result()
        assert changes.receive() == Change(b"wine", None, b"7", after_gap=False)
        when_waiting(menu.close)
        assert list(changes) == []
        with pytest.raises(felix.ClosedError, match="menu"):
            menu.get("beer")


@pytest.mark.parametrize("shards", [3, 2])
def test_keys_that_are_gone_after_a_gap_are_reported_as_deleted(broker: Broker, client: felix.Client, shards: int) -> None:
    create_menu(broker, beer="4", wine="7")
    menu = client.table("menu")
    prices, changes = menu.watch()
    assert prices == {b"beer": b"4", b"wine": b"7"}
    assert menu.is_following
    broker.admin().delete_stream("menu")
    until(lambda: not menu.is_following)
    create_menu(broker, shards, tea="2")
    assert list(islice(changes, 2)) == [Change(b"beer", None, b"4", after_gap=True), Change(b"wine", None, b"7", after_gap=True)]
    assert changes.receive().key == b"tea"


def test_it_is_rebuilt_if_the_broker_returns_with_older_data(broker: Broker, client: felix.Client) -> None:
    create_menu(broker, shards=1, beer="4")
    data = broker.folder / "felix-data"
    broker.kill()
    older = shutil.copytree(data, broker.folder / "older")
    broker.start()
    client.publisher("menu").publish("7", key="wine")
    changes = client.table("menu").changes()
    broker.kill()
    shutil.rmtree(data)
    older.rename(data)
    broker.start()
    assert changes.receive() == Change(b"wine", None, b"7", after_gap=True)


def test_its_limits_end_the_changes_or_the_table(broker: Broker, client: felix.Client) -> None:
    create_menu(broker)
    menu = client.table("menu", max_bytes=10_000, max_queued_bytes=1000)
    unread = menu.changes()
    publisher = client.publisher("menu")
    for number in range(10):
        publisher.send("1", key=f"item-{number}")
    until(lambda: len(menu) == 10)
    with pytest.raises(felix.FinalError, match="max_queued_bytes"):
        unread.receive()
    changes = menu.changes()
    publisher.publish(bytes(10_000), key="banquet")
    for read in (changes.receive, menu.snapshot, lambda: client.table("menu", max_bytes=10_000)):
        with pytest.raises(felix.FinalError, match="raise max_bytes"):
            read()


def test_a_stream_that_cannot_give_a_table_is_refused(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("payments", {"class": "durable"})
    client.publisher("payments").publish("no key")
    for stream, reason in [("orders", "memory stream"), ("payments", "without a key"), ("nowhere", "UnknownStream")]:
        with pytest.raises(felix.FinalError, match=reason):
            client.table(stream)


@pytest.mark.parametrize("asks", [True, False], ids=["wait_until_current", "by itself"])
def test_it_ends_when_records_of_a_stream_without_compaction_are_removed(
    broker: Broker, client: felix.Client, asks: bool
) -> None:
    broker.put_stream("sessions", {"class": "durable"})
    publisher = client.publisher("sessions")
    publisher.publish_batch(["logged in", "active"], key="ann")
    sessions = client.table("sessions")
    changes = sessions.changes()
    assert sessions["ann"] == b"active"
    broker.request("POST", "streams/sessions/delete-records", {"all": True})
    assert client.get("sessions", "ann").value is None
    for read in (sessions.wait_until_current if asks else changes.receive, sessions.snapshot):
        with pytest.raises(felix.FinalError, match="needs a compacted stream"):
            read()


async def test_asyncio_has_the_same_table(broker: Broker) -> None:
    create_menu(broker, beer="4")
    async with broker.aio_client() as client, client.table("menu") as menu:
        prices, changes = menu.watch()
        assert prices == menu == {b"beer": b"4"}
        with pytest.raises(felix.WaitTimeoutError):
            await changes.receive(timeout=0)
        waiting = asyncio.create_task(changes.receive())
        await (await client.publisher("menu")).publish("7", key="wine")
        assert await waiting == Change(b"wine", b"7", None, after_gap=False)
        await client.close()
        assert [change async for change in changes] == []


def test_a_program_reads_its_own_writes(broker: Broker, client: felix.Client) -> None:
    create_menu(broker)
    publisher, menu = client.publisher("menu"), client.table("menu")
    for price in range(50):
        menu.wait_for(publisher.publish(str(price), key="tea"))
        assert int(menu["tea"]) == price
    menu.wait_for(publisher.send_deletion("tea").result())
    assert "tea" not in menu
    with pytest.raises(felix.WaitTimeoutError):
        menu.wait_for(felix.Receipt(0, 10_000), timeout=0)
    with pytest.raises(felix.FinalError, match="receipt is of shard 3"):
        menu.wait_for(felix.Receipt(3, 0))
    with pytest.raises(felix.FinalError, match='receipt is of the stream "orders"'):
        menu.wait_for(client.publisher("orders").publish("one tea"))
    when_waiting(menu.close)
    with pytest.raises(felix.ClosedError):
        menu.wait_for(felix.Receipt(0, 10_000))


async def test_a_wait_ends_also_for_a_key_that_the_table_leaves_out(broker: Broker) -> None:
    create_menu(broker)
    async with broker.aio_client() as client:
        publisher, menu = await client.publisher("menu"), await client.table("menu", keys="tea")
        for receipt in [await publisher.publish("3", key=key) for key in ["tea", *"abcdefgh"]]:
            await menu.wait_for(receipt)
        assert menu.snapshot() == {b"tea": b"3"}
