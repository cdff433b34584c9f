"""A record with an id is stored once, whoever sends it."""

from concurrent.futures import ThreadPoolExecutor

import felix
import pytest

from real_broker import Broker

SPEC = {"class": "durable", "deduplicationWindow": 1000}


def test_a_stream_without_a_window_names_the_field(broker: Broker, client: felix.Client) -> None:
    publisher = client.publisher("orders")
    with pytest.raises(felix.FinalError, match="deduplicationWindow"):
        publisher.publish("x", id="order-17")
    with pytest.raises(felix.FinalError, match="give 1 to 255"):
        publisher.publish("x", id="")
    with pytest.raises(TypeError, match="id must be bytes or str"):
        publisher.publish("x", id=17)  # type: ignore[arg-type]
    assert broker.admin().update_stream("orders", deduplication_window=10).deduplication_window == 10
    assert [publisher.publish("x", id="order-17").duplicate for _ in range(2)] == [False, True]


def test_threads_race_and_a_restart_forgets_nothing(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("payments", SPEC)

    def relay(_: int) -> list[felix.Receipt]:
        with client.publisher("payments") as publisher:
            acks = [publisher.send("paid", id=f"order-{number}") for number in range(200)]
            return [ack.result() for ack in acks]

    with ThreadPoolExecutor() as pool:
        runs = list(pool.map(relay, range(4)))
    for number, receipts in enumerate(zip(*runs, strict=True)):
        assert sorted((each.offset, each.duplicate) for each in receipts) == [(number, False)] + 3 * [(number, True)]
    broker.kill()
    broker.start()
    assert relay(0) == [felix.Receipt(0, number, duplicate=True) for number in range(200)]
    assert client.subscribe("payments", start="earliest").receive().headers == (("felix.id", b"order-0"),)


async def test_asyncio_publishes_and_deletes_once(broker: Broker) -> None:
    broker.put_stream("payments", SPEC)
    async with broker.aio_client() as client, client.publisher("payments") as publisher:
        for duplicate in (False, True):
            assert await publisher.publish("paid", key="k", id="a") == felix.Receipt(0, 0, duplicate)
            assert await (await publisher.send("paid", id=b"b")) == felix.Receipt(0, 1, duplicate)
            assert await (await publisher.send_deletion("k", id="c")) == felix.Receipt(0, 2, duplicate)
