"""Tasks are cancelled at random moments, and nothing is lost."""

import asyncio
import random
from collections.abc import Coroutine
from typing import Any, TypeVar

import felix
import felix.aio
import pytest

from real_broker import Broker

T = TypeVar("T")


class Canceller:
    """Runs calls as tasks, and cancels each after a random number of loop iterations, or a short random time."""

    def __init__(self) -> None:
        self.cancelled = 0

    async def attempt(self, call: Coroutine[Any, Any, T]) -> T | None:
        task = asyncio.create_task(call)
        for _ in range(random.randint(1, 4)):
            await asyncio.sleep(random.choice((0, 0, 0, 0.001)))
        task.cancel()
        await asyncio.wait([task])
        self.cancelled += task.cancelled()
        return None if task.cancelled() else task.result()


async def cancel_when_waiting(call: Coroutine[Any, Any, object]) -> None:
    task = asyncio.create_task(call)
    # The first iteration may end at a checkpoint.
    for _ in range(3):
        await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


async def test_cancelled_receives_and_commits_skip_no_record(broker: Broker) -> None:
    broker.put_stream("payments", {"class": "durable"})
    canceller = Canceller()
    async with broker.aio_client() as client, client.publisher("payments") as publisher:
        payments = await client.subscribe("payments", name="billing")
        for number in range(100):
            await publisher.send(str(number))
            while (record := await canceller.attempt(payments.receive())) is None:
                pass
            assert int(record.value) == number
            await canceller.attempt(payments.commit())
        await payments.commit()
        await publisher.publish("last")
        assert (await (await client.subscribe("payments", name="billing")).receive()).value == b"last"
    assert canceller.cancelled


async def test_a_receive_that_is_cancelled_after_its_wake_up_leaves_the_record(broker: Broker, client: felix.Client) -> None:
    publisher, witness = client.publisher("orders"), client.subscribe("orders")
    async with broker.aio_client() as reader, reader.subscribe("orders") as orders:
        for offset in range(60):
            task = asyncio.create_task(orders.receive())
            for _ in range(3):
                await asyncio.sleep(0)
            # The record arrives while the loop is blocked. The task is then cancelled at each step of its way back.
            publisher.publish("x")
            witness.receive()
            for _ in range(offset % 4):
                await asyncio.sleep(0)
            record = await orders.receive() if task.cancel() else task.result()
            assert record.offset == offset


async def test_cancelled_receives_of_a_member_take_no_job(broker: Broker) -> None:
    canceller = Canceller()
    async with broker.aio_client() as client, client.publisher("orders") as publisher:
        member = await client.member("orders", "billing", session_timeout=60)
        for offset in range(100):
            await publisher.send("x")
            while (job := await canceller.attempt(member.receive())) is None:
                pass
            with job:
                assert (job.record.offset, job.attempt) == (offset, 1)
    assert canceller.cancelled


async def test_a_cancelled_publish_is_stored_at_most_once(broker: Broker) -> None:
    canceller = Canceller()
    async with broker.aio_client() as client, client.subscribe("orders") as orders, client.publisher("orders") as publisher:
        receipts = [await canceller.attempt(publisher.publish(str(number))) for number in range(300)]
        end = await publisher.publish("end")
        stored = [int((await orders.receive()).value) for _ in range(end.offset)]
    assert stored == sorted(set(stored))
    assert all(stored[receipt.offset] == number for number, receipt in enumerate(receipts) if receipt)
    assert canceller.cancelled


async def test_a_cancelled_send_is_not_sent_and_other_cancelled_waits_drop_no_record(broker: Broker) -> None:
    broker.put_stream("payments", {"class": "durable"})
    async with broker.aio_client() as client:
        publisher = await client.publisher("payments")
        await publisher.publish("first")
        broker.kill()
        acks = []
        try:
            while True:
                acks.append(await publisher.send(bytes(500_000), timeout=0))
        except felix.WaitTimeoutError:
            await cancel_when_waiting(publisher.send(bytes(500_000)))
        assert len(acks) >= 16, "a send with a timeout may use the whole buffer"
        for call in (acks[0].result(), publisher.flush(), publisher.close(), client.close()):
            await cancel_when_waiting(call)
        broker.start()
        assert [(await ack).offset for ack in acks] == list(range(1, len(acks) + 1))
        assert (await (await client.publisher("payments")).publish("last")).offset == len(acks) + 1


async def test_cancelled_openings_leave_the_client_usable(broker: Broker) -> None:
    canceller = Canceller()
    for _ in range(5):
        abandoned = broker.aio_client()
        await canceller.attempt(abandoned.connect())
        await abandoned.close()
    async with broker.aio_client() as client, client.subscribe("orders") as orders:
        for _ in range(50):
            await canceller.attempt(client.subscribe("orders"))
            await canceller.attempt(client.publisher("orders"))
        await (await client.publisher("orders")).publish("x")
        assert (await orders.receive()).offset == 0
    assert canceller.cancelled
