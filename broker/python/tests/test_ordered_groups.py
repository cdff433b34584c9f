"""Members of ordered groups: stuck keys, scheduled records, and the shards that they gain and lose."""

import asyncio
from contextlib import suppress
from datetime import datetime, timedelta, timezone
from typing import Any

import felix
import pytest

from real_broker import Broker, until

ORDERED: dict[str, Any] = {"ordered": True, "session_timeout": 60, "start": "earliest"}


def test_failing_and_scheduled_records_hold_up_only_their_keys(broker: Broker, client: felix.Client) -> None:
    with client.publisher("orders") as publisher:
        publisher.send("tomorrow", key="later", deliver_at=datetime.now(timezone.utc) + timedelta(days=1))
        for key in (b"\xffdown", b"\xffdown", b"up"):
            publisher.send("now", key=key)
    with client.member("orders", "senders", keys_at_once=2, **ORDERED) as member:
        member.receive().nack(delay=3600)
        with member.receive() as job:
            assert job.record.key == b"up"
        admin = broker.admin()
        until(lambda: admin.groups("orders")[0].stuck_keys == (felix.StuckKey(0, b"\xffdown", 1, 2, False),))


@pytest.mark.parametrize("keys_at_once", [1, 4])
def test_a_scheduled_record_comes_early_only_on_request(client: felix.Client, keys_at_once: int) -> None:
    publisher = client.publisher("orders")
    publisher.publish("soon", key="order-7", deliver_at=0.3)
    publisher.publish("in an hour", key="order-7", deliver_at=3600)
    with client.member("orders", "senders", keys_at_once=keys_at_once, **ORDERED) as member, member.receive() as job:
        assert job.deliver_at is not None
        assert datetime.now(timezone.utc) >= job.deliver_at
    impatient = client.member("orders", "senders", keys_at_once=keys_at_once, wait_for_deliver_at=False, **ORDERED)
    with impatient, impatient.receive() as job:
        assert job.record.value == b"in an hour"


@pytest.mark.parametrize("keys_at_once", [1, 4])
def test_a_shard_that_one_member_loses_is_gained_by_the_other(broker: Broker, client: felix.Client, keys_at_once: int) -> None:
    broker.put_stream("payments", {"shards": 2})

    def join(shards: list[int]) -> felix.Member:
        options: dict[str, Any] = ORDERED | {"keys_at_once": keys_at_once}
        return client.member("payments", "ledger", on_gain=shards.append, on_loss=shards.remove, **options)

    def receive_until(member: felix.Member, shards: list[int], count: int) -> None:
        while len(shards) != count:
            with suppress(felix.WaitTimeoutError):
                member.receive(0.01)

    of_first, of_second = list[int](), list[int]()
    with join(of_first) as first:
        receive_until(first, of_first, 2)
        with join(of_second) as second:
            receive_until(first, of_first, 1)
            receive_until(second, of_second, 1)
            assert sorted(of_first + of_second) == [0, 1]
        receive_until(first, of_first, 2)


def test_a_gain_that_fails_is_repeated_before_the_first_job(client: felix.Client) -> None:
    calls = []

    def load(shard: int) -> None:
        calls.append(shard)
        if len(calls) == 1:
            raise OSError("the database is away")

    client.publisher("orders").publish("x")
    with client.member("orders", "ledger", on_gain=load, **ORDERED) as member:
        with pytest.raises(OSError, match="database"):
            member.receive()
        with next(member):
            assert calls == [0, 0]


async def test_another_task_repeats_a_gain_that_was_cancelled(broker: Broker, client: felix.Client) -> None:
    calls: asyncio.Queue[int] = asyncio.Queue()
    loaded = asyncio.Event()

    async def load(shard: int) -> None:
        calls.put_nowait(shard)
        await loaded.wait()

    client.publisher("orders").publish("x")
    async with broker.aio_client() as aio_client, aio_client.member("orders", "ledger", on_gain=load, **ORDERED) as member:
        cancelled = asyncio.create_task(member.receive())
        assert await calls.get() == 0
        other = asyncio.create_task(anext(member))
        with pytest.raises(felix.WaitTimeoutError):
            await member.receive(0.01)
        cancelled.cancel()
        assert await calls.get() == 0
        assert not other.done()
        loaded.set()
        (await other).ack()
