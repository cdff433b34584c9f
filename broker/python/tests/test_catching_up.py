"""A subscription tells when it has yielded all that was stored at its opening, and can end there."""

from concurrent.futures import ThreadPoolExecutor

import felix
import pytest

from real_broker import Broker, when_waiting


def publish(client: felix.Client, stream: str, numbers: range) -> None:
    with client.publisher(stream) as publisher:
        for number in numbers:
            publisher.send(str(number), key=str(number % 10))


def test_a_group_a_name_and_an_end_begin_with_the_oldest_record(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("payments", {"class": "durable"})
    publish(client, "payments", range(2))
    assert [record.value for record in client.subscribe("payments", until_end=True)] == [b"0", b"1"]
    assert list(client.subscribe("payments", start="latest", until_end=True)) == []
    assert client.subscribe("payments", name="audit").receive().value == b"0"
    with client.member("payments", "billing") as member, member.receive() as job:
        assert job.record.value == b"0"


async def test_asyncio_begins_there_too(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("payments", {"class": "durable"})
    publish(client, "payments", range(1))
    async with broker.aio_client() as other:
        assert [record.value async for record in await other.subscribe("payments", until_end=True)] == [b"0"]
        assert (await (await other.subscribe("payments", name="audit")).receive()).value == b"0"
        async with other.member("payments", "billing") as member, await member.receive() as job:
            assert job.record.value == b"0"


def test_a_loop_ends_after_what_was_stored(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("payments", {"class": "durable", "shards": 3})
    assert list(client.subscribe("payments", start="earliest", until_end=True)) == []
    publish(client, "payments", range(100))
    for first in (0, 100):
        with client.subscribe("payments", name="audit", start="earliest", until_end=True) as payments:
            publish(client, "payments", range(first + 100, first + 200))
            states = [payments.is_caught_up]
            assert sorted(int(record.value) for record in payments) == list(range(first, first + 100))
            with pytest.raises(felix.ClosedError, match="has ended"):
                payments.receive()
            payments.commit()
        assert [*states, payments.is_caught_up] == [False, True]


def test_the_end_ends_the_loops_of_all_threads(client: felix.Client) -> None:
    publish(client, "orders", range(5000))
    with client.subscribe("orders", start="earliest", until_end=True) as orders, ThreadPoolExecutor(4) as pool:
        parts = pool.map(lambda _: [int(record.value) for record in orders], range(4))
        assert sorted(number for part in parts for number in part) == list(range(5000))


def test_a_filter_catches_up_and_goes_on_live(client: felix.Client) -> None:
    publish(client, "orders", range(20))
    with client.subscribe("orders", start="earliest", keys="0") as orders:
        assert [record.value for record in orders.until_caught_up()] == [b"0", b"10"]
        publish(client, "orders", range(20, 21))
        assert (orders.is_caught_up, list(orders.until_caught_up())) == (True, [])
        assert orders.receive().value == b"20"


def test_closing_is_not_taken_for_catching_up(broker: Broker) -> None:
    with broker.client() as client:
        # More than the subscription's credit, so that not all can have arrived.
        with client.publisher("orders") as publisher:
            for _ in range(20):
                publisher.send(bytes(1_000_000))
        orders = client.subscribe("orders", start="earliest")
        broker.kill()
        when_waiting(orders.close)
        with pytest.raises(felix.ClosedError):
            list(orders.until_caught_up())
        assert not orders.is_caught_up


async def test_asyncio_has_the_same(broker: Broker, client: felix.Client) -> None:
    publish(client, "orders", range(20))
    async with broker.aio_client() as aio:
        ending = await aio.subscribe("orders", start="earliest", until_end=True)
        live = await aio.subscribe("orders", start="earliest", keys="0")
        assert [record.value async for record in live.until_caught_up()] == [b"0", b"10"]
        publish(client, "orders", range(20, 21))
        assert [int(record.value) async for record in ending] == list(range(20))
        assert (ending.is_caught_up, live.is_caught_up, (await live.receive()).value) == (True, True, b"20")


def test_a_subscription_begins_with_the_last_records_of_each_shard(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("payments", {"class": "durable", "shards": 2})
    publish(client, "payments", range(100))
    assert sorted(record.shard for record in client.subscribe("payments", last=2, until_end=True)) == [0, 0, 1, 1]
    assert [record.value for record in client.subscribe("payments", last=2, keys=["3"], until_end=True)] == [b"83", b"93"]
    with pytest.raises(ValueError, match="last cannot be combined with start"):
        client.subscribe("payments", last=2, start="earliest")
