"""Works on jobs and requests, as users did with the package of version 0.7.0. `mypy --strict` checks it too.

It starts a broker of its own, the program in BROKER_PROGRAM.
"""

import asyncio
import contextlib
import json
import os
import tempfile
from datetime import datetime, timedelta, timezone
from pathlib import Path

import felix
import felix.testing

PATIENCE = 60.0


def filter_keys(client: felix.Client) -> None:
    with (
        client.subscribe("prices", keys=["b"], prefixes="room.") as subscription,
        client.publisher("prices") as publisher,
    ):
        for key in ["a", "b", "room.7"]:
            publisher.publish("hello", key=key)
        assert publisher.throttled() is None
        assert [subscription.receive(timedelta(seconds=PATIENCE)).key for _ in range(2)] == [b"b", b"room.7"]


def work(client: felix.Client) -> None:
    with client.publisher("payments") as publisher:
        publisher.publish("beer")
    with (
        client.subscribe("payments-dead") as dead_letters,
        client.member(
            "payments",
            "billing",
            start="earliest",
            ordered=False,
            max_in_flight=10,
            ack_timeout=PATIENCE,
            session_timeout=PATIENCE,
            dead_letters="payments-dead",
            max_attempts=2,
        ) as member,
    ):
        member.receive(PATIENCE).release()
        for attempt in [1, 2]:
            job: felix.Job = member.receive(timeout=PATIENCE)
            assert (job.record.value, job.attempt, job.is_request) == (b"beer", attempt, False)
            job.extend(PATIENCE)
            job.nack(delay=0)
        # The call that gets the record a third time publishes the dead letter.
        while not (letters := list(dead_letters.available())):
            with contextlib.suppress(felix.WaitTimeoutError):
                member.receive(timeout=0.5)
        assert [letter.value for letter in letters] == [b"beer"]
    with client.member("payments", "audit", start="earliest", ordered=True) as member:
        for job in member:
            with job:
                assert job.record.value == b"beer"
            member.stop()


async def request(broker: felix.testing.Broker) -> None:
    async with felix.aio.Client(broker.address, ca_file=broker.ca_file, transport="udp") as client:
        async with client.requester("prices", timeout=PATIENCE) as requester:
            try:
                await requester.request("beer")
            except felix.NoRespondersError:
                pass
            else:
                raise AssertionError("no NoRespondersError")
            async with client.responder("prices", session_timeout=PATIENCE) as responder:
                reply = asyncio.ensure_future(requester.request("beer", key="table-4", headers={"waiter": "7"}))
                job = await responder.receive(PATIENCE)
                assert job.is_request
                job.reply("4.20")
                assert await reply == b"4.20"
        async with client.subscribe("payments", start="earliest") as subscription:
            assert (await subscription.receive(PATIENCE)).value == b"beer"
        async with client.publisher("payments") as publisher:
            assert (await publisher.publish("wine")).shard == 0


def give_reasons(client: felix.Client, admin: felix.Admin) -> None:
    admin.create_stream("charges", stream_class="durable")
    admin.create_stream("charges-dead", stream_class="durable")
    due = datetime.now(timezone.utc).replace(microsecond=0)
    with client.publisher("charges") as publisher:
        publisher.publish("beer", deliver_at=due)
    with client.member("charges", "billing", start="earliest", dead_letters="charges-dead", max_attempts=1) as member:
        job = member.receive(PATIENCE)
        assert job.deliver_at == job.record.deliver_at == due
        with contextlib.suppress(LookupError), job:
            raise LookupError("sold out")
    with client.subscribe("charges-dead", start="earliest") as letters:
        header = dict(letters.receive(PATIENCE).headers)["felix.dead-letter"]
    assert json.loads(header)["reason"] == "LookupError: sold out"


def work_on_several_keys(client: felix.Client, admin: felix.Admin) -> None:
    admin.create_stream("tables", stream_class="durable")
    with client.publisher("tables") as publisher:
        for key, value in [("1", "beer"), ("2", "tea"), ("1", "wine")]:
            publisher.publish(value, key=key)
    with client.member("tables", "kitchen", start="earliest", ordered=True, keys_at_once=2) as member:
        with member.receive(PATIENCE) as beer, member.receive(PATIENCE) as tea:
            assert (beer.record.value, tea.record.value) == (b"beer", b"tea")
        with member.receive(PATIENCE) as wine:
            assert wine.record.value == b"wine"


def keep_state(client: felix.Client, admin: felix.Admin) -> None:
    admin.create_stream("accounts", stream_class="durable")
    due = datetime.now(timezone.utc) + timedelta(milliseconds=200)
    with client.publisher("accounts") as publisher:
        publisher.publish("beer", deliver_at=due)
    shards: set[int] = set()
    with client.member(
        "accounts", "bank", start="earliest", ordered=True, wait_for_deliver_at=True, on_gain=shards.add, on_loss=shards.remove
    ) as member:
        member.receive(PATIENCE).ack()
        assert shards == {0}
        assert datetime.now(timezone.utc) >= due


def redrive(client: felix.Client, admin: felix.Admin) -> None:
    admin.create_stream("orders", stream_class="durable")
    admin.create_stream("orders-dead", stream_class="durable")
    with client.publisher("orders") as publisher:
        for key in ["beer", "wine"]:
            publisher.publish(key, key=key, deliver_at=0.01)
    with client.member("orders", "billing", start="earliest", dead_letters="orders-dead", max_attempts=1) as member:
        for _ in range(2):
            member.receive(PATIENCE).nack(reason="sold out")
        with client.subscribe("orders-dead", start="earliest") as letters:
            for _ in range(2):
                header = json.loads(dict(letters.receive(PATIENCE).headers)["felix.dead-letter"])
                assert header["reason"] == "sold out"
                assert header["failed_at"]
    assert admin.redrive("orders", "billing", dead_letters="orders-dead", client=client, dry_run=True).redriven == 2
    done: felix.Redriven = admin.redrive(
        "orders", "billing", dead_letters="orders-dead", client=client, keys=["beer"], reason="sold", since=3600
    )
    assert (done.redriven, done.not_chosen, done.republished, done.discarded, done.left, done.gaps) == (1, 1, 0, 0, 0, 0)
    with client.member("orders", "billing") as member:
        member.receive(PATIENCE).postpone(0.01)
        with member.receive(PATIENCE) as job:
            assert job.record.value == b"beer"


async def discard(broker: felix.testing.Broker) -> None:
    async with broker.aio_client() as client:
        assert (await client.state_changes().receive(PATIENCE)).is_connected
        assert client.state().is_connected
        done = await broker.aio_admin().redrive(
            "orders", "billing", dead_letters="orders-dead", client=client, shard=0, offsets=range(2), discard=True
        )
        assert (done.redriven, done.discarded) == (0, 1)


with (
    tempfile.TemporaryDirectory() as folder,
    felix.testing.Broker(Path(folder), program=os.environ["BROKER_PROGRAM"]) as started,
    started.client() as blocking,
):
    started.admin().create_stream("prices", stream_class="memory")
    started.admin().create_stream("payments", stream_class="durable")
    started.admin().create_stream("payments-dead", stream_class="durable")
    with started.client(transport="tcp") as over_tcp:
        filter_keys(over_tcp)
        work(over_tcp)
    asyncio.run(request(started))
    give_reasons(blocking, started.admin())
    work_on_several_keys(blocking, started.admin())
    keep_state(blocking, started.admin())
    redrive(blocking, started.admin())
    asyncio.run(discard(started))
