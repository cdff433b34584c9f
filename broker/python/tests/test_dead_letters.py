"""Each way to fail makes a complete dead letter, and a redrive hands the chosen ones back."""

import json
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime, timedelta, timezone

import felix
import pytest

from real_broker import Broker


def join(client: felix.Client, ack_timeout: float = 300) -> felix.Member:
    return client.member("orders", "billing", session_timeout=60, ack_timeout=ack_timeout, dead_letters="dead", max_attempts=1)


def letters(client: felix.Client) -> list[felix.Record]:
    return list(client.subscribe("dead", start="earliest", until_end=True))


def nack_and_raise(job: felix.Job) -> None:
    with suppress(KeyError), job:
        job.nack(0)
        raise KeyError("account")


def nack_in_block(job: felix.Job) -> None:
    with job:
        job.nack(0)
        with pytest.raises(felix.FinalError, match="already settled"):
            job.ack()


def catch_and_nack(job: felix.Job) -> None:
    try:
        raise KeyError("account")
    except KeyError:
        job.nack(60)


def test_each_way_to_fail_has_made_its_letter_when_the_member_is_closed(broker: Broker, client: felix.Client) -> None:
    ways: list[tuple[Callable[[felix.Job], object], str]] = [
        (nack_and_raise, "KeyError: 'account'"),
        (catch_and_nack, "KeyError: 'account'"),
        (nack_in_block, "the job was nacked without a reason"),
        (felix.Job.nack, "the job was nacked without a reason"),
        (lambda job: job.nack(60, reason="busy"), "busy"),
        (lambda job: job.reject(KeyError("account")), "KeyError: 'account'"),
        (lambda _: None, "the job was dropped without being settled"),
    ]
    broker.put_stream("dead", {"class": "durable"})
    for number, (fail, reason) in enumerate(ways):
        began = datetime.now(timezone.utc) - timedelta(milliseconds=1)
        with join(client) as member:
            client.publisher("orders").publish("x", timestamp=0)
            fail(member.receive())
        (letter,) = letters(client)[number:]
        origin = json.loads(dict(letter.headers)["felix.dead-letter"])
        assert (origin["reason"], origin["attempts"]) == (reason, 1)
        assert began <= datetime.strptime(origin["failed_at"], "%Y-%m-%dT%H:%M:%S.%f%z") <= datetime.now(timezone.utc)


def test_a_job_that_hangs_becomes_one_letter(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("dead", {"class": "durable"})
    with join(client, ack_timeout=0.1) as member:
        client.publisher("orders").publish("x")
        job = member.receive()
        letter = client.subscribe("dead", start="earliest").receive()
        job.reject("too late")
    assert b"exceeded its ack timeout" in dict(letter.headers)["felix.dead-letter"]
    assert letters(client) == [letter]


def test_a_compacted_stream_is_refused(broker: Broker, client: felix.Client) -> None:
    broker.admin().create_stream("dead", stream_class="durable", compacted=True)
    with pytest.raises(felix.FinalError, match="use a dead-letter stream that is not compacted"):
        join(client)


def test_a_redrive_takes_each_chosen_letter_once(broker: Broker, client: felix.Client) -> None:
    admin = broker.admin()
    admin.create_stream("dead", stream_class="durable")
    with join(client) as member:
        for key in "abcd":
            client.publisher("orders").publish(key, key=key)
            member.receive().reject(f"no account {key}")
    offsets = {letter.value: letter.offset for letter in letters(client)}
    planned = admin.redrive("orders", "billing", dead_letters="dead", client=client, keys="b", dry_run=True)
    assert (planned.redriven, planned.notes) == (1, [f"would hand back: shard 0, offset {offsets[b'b']}, key b (no account b)"])
    results = [
        admin.redrive("orders", "billing", dead_letters="dead", client=client, offsets=offsets[b"c"]),
        admin.redrive("orders", "billing", dead_letters="dead", client=client, keys=["b", "c"], since=3600),
        admin.redrive("orders", "billing", dead_letters="dead", client=client, reason="account a", discard=True),
        admin.redrive("orders", "billing", dead_letters="dead", client=client),
    ]
    assert [(result.redriven, result.not_chosen) for result in results] == [(1, 3), (1, 2), (0, 1), (1, 0)]
    assert admin.groups("orders")[0].unacknowledged == 3
    with pytest.raises(ValueError, match="keys is empty"):
        admin.redrive("orders", "billing", dead_letters="dead", client=client, keys=[])
    with pytest.raises(TypeError, match="no keyword 'key'"):
        admin.redrive("orders", "billing", dead_letters="dead", client=client, key="a")  # type: ignore[call-arg]


async def test_asyncio_publishes_the_whole_job_again(broker: Broker, client: felix.Client) -> None:
    admin = broker.aio_admin()
    await admin.create_stream("dead", stream_class="durable")
    with join(client) as member:
        client.publisher("orders").publish("x", key="k", headers={f"name-{number}": "a\nb" for number in range(64)})
        failed = member.receive()
        failed.reject("no such account")
    await admin.delete_stream("orders")
    await admin.create_stream("orders", stream_class="memory")
    async with broker.aio_client() as other:
        worker = await other.member("orders", "billing", session_timeout=60)
        for republish, expected in [(False, (1, 0)), (False, (1, 0)), (True, (0, 1)), (True, (0, 0))]:
            result = await admin.redrive("orders", "billing", dead_letters="dead", client=other, republish=republish)
            assert (result.left, result.republished) == expected
        with await worker.receive() as job:
            assert job.record == failed.record
