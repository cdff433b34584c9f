"""The asyncio interface does what the blocking one does, in one thread."""

import asyncio
import gc
import json
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path

import felix
import felix.aio
import pytest

from real_broker import Broker, until


async def test_a_record_comes_back_as_it_was_published(broker: Broker) -> None:
    async with broker.aio_client() as client, client.subscribe("orders") as orders, client.publisher("orders") as publisher:
        assert await publisher.publish("a", key="k", headers={"h": "1"}, timestamp=10**18) == felix.Receipt(0, 0)
        ack = await publisher.send_deletion("k")
        assert set(await asyncio.gather(ack, ack.result(60))) == {felix.Receipt(0, 1)}
        assert await orders.receive() == felix.Record(b"a", b"k", (("h", b"1"),), 0, 0, 10**18, False)
        resumed = await asyncio.create_task(client.subscribe("orders", resume=orders.position()))
        assert (await anext(resumed)).deletes
    assert [record async for record in orders] == [record async for record in resumed] == []
    with pytest.raises(felix.ClosedError):
        await publisher.send("late")


async def test_a_thousand_subscriptions_wait_in_one_loop_without_threads(broker: Broker) -> None:
    async def read(subscription: felix.aio.Subscription) -> list[bytes]:
        return [(await subscription.receive()).value for _ in range(3)]

    async with broker.aio_client() as client, client.publisher("orders") as publisher:
        threads = set(os.listdir("/proc/self/task"))
        subscriptions = await asyncio.gather(*(client.subscribe("orders") for _ in range(1000)))
        readers = [asyncio.create_task(read(subscription)) for subscription in subscriptions]
        for value in "abc":
            await publisher.publish(value)
            assert set(os.listdir("/proc/self/task")) <= threads
        assert await asyncio.gather(*readers) == [[b"a", b"b", b"c"]] * 1000


async def test_tasks_that_are_started_in_order_publish_in_order(broker: Broker) -> None:
    async with broker.aio_client() as client, client.publisher("orders") as publisher:
        receipts = await asyncio.gather(*(publisher.publish("x") for _ in range(2000)))
    assert [receipt.offset for receipt in receipts] == list(range(2000))


async def test_tasks_share_a_subscription_and_commit_while_others_wait(broker: Broker) -> None:
    broker.put_stream("payments", {"class": "durable"})
    async with broker.aio_client() as client, client.publisher("payments") as publisher:
        payments = await client.subscribe("payments", name="billing")
        waiting = {asyncio.create_task(payments.receive()) for _ in range(5)}
        for _ in range(3):
            receipt = await publisher.publish("x")
            (done,), waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            assert done.result().offset == receipt.offset
            await asyncio.gather(payments.commit(), payments.commit())
        await payments.close()
        assert [type(error) for error in await asyncio.gather(*waiting, return_exceptions=True)] == [felix.ClosedError] * 2
        await publisher.publish("last")
        assert (await (await client.subscribe("payments", name="billing")).receive()).value == b"last"


async def test_a_loop_that_never_has_to_wait_lets_other_tasks_run(broker: Broker) -> None:
    async with broker.aio_client() as client, client.publisher("orders") as publisher:
        other = asyncio.create_task(asyncio.sleep(0))
        # These records fit into the publisher's buffer.
        for _ in range(20_000):
            await publisher.send("")
            if other.done():
                break
        assert other.done()


async def test_timeouts_and_gaps_are_those_of_the_blocking_interface(broker: Broker) -> None:
    gaps: list[felix.Gap] = []
    async with broker.aio_client() as client:
        raising, reporting = await client.subscribe("orders"), await client.subscribe("orders", on_gap=gaps.append)
        for timeout in (0, 0.01, timedelta(milliseconds=10)):
            with pytest.raises(felix.WaitTimeoutError):
                await raising.receive(timeout)
        with pytest.raises(TypeError, match="on_gap is not awaited"):
            await client.subscribe("orders", on_gap=asyncio.sleep)  # type: ignore[arg-type]
        broker.kill()
        broker.start()
        await (await client.publisher("orders")).publish("after")
        with pytest.raises(felix.GapError) as raised:
            await raising.receive()
        assert (await raising.receive()).value == (await reporting.receive(float("inf"))).value == b"after"
        assert gaps == [raised.value.gap]


def test_a_client_may_move_to_another_loop_and_loops_leave_no_descriptor(broker: Broker) -> None:
    def descriptors() -> int:
        gc.collect()
        return len(list(Path("/proc/self/fd").iterdir()))

    client = broker.aio_client()
    with pytest.raises(felix.ClosedError, match="connect"):
        client.publisher("orders").close()
    before, threads = descriptors(), set(threading.enumerate())
    for offset in range(2):
        asyncio.run(client.connect())
        assert asyncio.run(asyncio.run(client.publisher("orders")).publish("x")).offset == offset
        asyncio.run(client.close())
    del client
    until(lambda: descriptors() <= before and set(threading.enumerate()) <= threads)


def test_tasks_of_any_loop_may_connect_together(broker: Broker) -> None:
    client = broker.aio_client()

    async def connect_and_publish() -> None:
        await asyncio.gather(client.connect(), client.connect())
        async with client.publisher("orders") as publisher:
            await publisher.publish("x")

    for _ in range(2):
        asyncio.run(connect_and_publish())
        asyncio.run(client.close())
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda _: asyncio.run(connect_and_publish()), range(4)))
    asyncio.run(client.close())
    until(lambda: json.loads(broker.request("GET", "clients"))["total"] == 0)


def test_a_program_that_closes_nothing_ends_cleanly_and_loses_nothing(broker: Broker, client: felix.Client) -> None:
    orders = client.subscribe("orders")
    broker.run(f"""
        import asyncio, felix.aio
        client = felix.aio.Client({broker.address!r}, ca_file={str(broker.ca_file)!r})
        async def main():
            await client.connect()
            asyncio.create_task((await client.subscribe("orders")).receive())
            publisher = await client.publisher("orders")
            for number in range(1000):
                await publisher.send(str(number))
        asyncio.run(main())
    """)
    assert [int(orders.receive().value) for _ in range(1000)] == list(range(1000))


def test_the_child_of_a_fork_gets_a_clear_error_and_reconnects(broker: Broker) -> None:
    printed = broker.run(f"""
        import asyncio, felix.aio, multiprocessing
        connect = lambda: felix.aio.Client({broker.address!r}, ca_file={str(broker.ca_file)!r})
        async def child(orders):
            try:
                await orders.receive()
            except felix.ForkError:
                async with connect() as client, client.publisher("orders") as publisher:
                    await publisher.publish("child")
        async def main():
            async with connect() as client, client.subscribe("orders") as orders:
                waiting = asyncio.create_task(orders.receive())
                await asyncio.sleep(0)
                multiprocessing.get_context("fork").Process(target=lambda: asyncio.run(child(orders))).start()
                print((await waiting).value)
        asyncio.run(main())
    """)
    assert printed == "b'child'\n"
