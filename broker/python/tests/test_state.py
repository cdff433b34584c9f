"""A client tells its state, and its loops go on through an outage."""

from typing import Any

import felix
import pytest

from real_broker import Broker, until


def test_the_state_follows_a_restart(broker: Broker) -> None:
    broker.put_stream("payments", {"class": "durable", "shards": 2})
    # Over TCP, a kill is noticed at once.
    with broker.client(transport="tcp") as client:
        publisher, unread = client.publisher("payments"), client.subscribe("payments", shard=1)
        changes = client.state_changes()
        first = changes.receive()
        assert first.is_healthy
        assert first.round_trip is not None
        broker.kill()
        assert changes.receive() == felix.ClientState(False, {"payments": [0, 1]}, None, 0, 0)
        assert (publisher.unreachable_shards(), unread.unreachable_shards()) == ([0, 1], [1])
        publisher.send(bytes(1000))
        assert client.state().unacknowledged_bytes == publisher.unacknowledged_bytes() >= 1000
        broker.start()
        publisher.flush()
        until(lambda: not unread.unreachable_shards())
        assert next(state for state in changes if state.is_healthy).reconnects == 1
    assert list(changes) == []
    assert not client.state().is_connected


async def test_a_timeout_loses_no_change(broker: Broker) -> None:
    client = broker.aio_client(transport="tcp")
    assert not client.state().is_connected
    async with client:
        changes = client.state_changes()
        assert (await anext(changes)).is_connected
        with pytest.raises(felix.WaitTimeoutError):
            await changes.receive(0)
        broker.kill()
        assert not (await anext(changes)).is_connected
    assert [state async for state in changes] == []


class FailingOnce:
    """Gives a subscription an error that only a cluster has, and then leaves it to its real broker."""

    def __init__(self, subscription: Any, code: str = "NotLeader") -> None:
        self.native = subscription._native
        self.errors = [felix.RetryError("the broker refused", code)]
        subscription._native = self

    def try_receive(self, until_caught_up: bool) -> object:
        if self.errors:
            raise self.errors.pop()
        return self.native.try_receive(until_caught_up)

    def unreachable_shards(self) -> list[int]:
        return [3]

    def __getattr__(self, name: str) -> object:
        return getattr(self.native, name)


def test_only_loops_wait_for_a_leader(client: felix.Client, caplog: pytest.LogCaptureFixture) -> None:
    for value in "ab":
        client.publisher("orders").publish(value)
    orders = client.subscribe("orders", start="earliest")
    for loop, expected in [(orders, b"a"), (orders.until_caught_up(), b"b")]:
        FailingOnce(orders)
        assert next(loop).value == expected
    FailingOnce(orders)
    assert list(orders.available()) == []
    assert caplog.text.count("the shards [3]") == 3
    FailingOnce(orders)
    with pytest.raises(felix.RetryError):
        orders.receive()
    FailingOnce(orders, "TooSlow")
    with pytest.raises(felix.RetryError):
        next(orders)


async def test_loops_wait_for_a_leader_with_asyncio(broker: Broker) -> None:
    async with broker.aio_client() as client, client.publisher("orders") as publisher:
        for value in "ab":
            await publisher.publish(value)
        orders = await client.subscribe("orders", start="earliest")
        for loop, expected in [(orders, b"a"), (orders.until_caught_up(), b"b")]:
            FailingOnce(orders)
            assert (await anext(loop)).value == expected
        FailingOnce(orders)
        with pytest.raises(felix.RetryError):
            await orders.receive()
