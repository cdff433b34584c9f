"""Jobs for later, and jobs that are rejected."""

import asyncio
import builtins
import json
import subprocess
import sys
import time
from datetime import datetime, timedelta, timezone

import felix
import pytest

from real_broker import Broker

SOON = timedelta(milliseconds=500)
DAY = timedelta(days=1)


def test_a_postponed_job_is_passed_and_comes_again_without_a_failure(client: felix.Client) -> None:
    with client.member("orders", "billing", session_timeout=60) as member, client.publisher("orders") as publisher:
        publisher.publish("tomorrow", deliver_at=datetime.now(timezone.utc) + DAY, headers={"trace": "7"})
        publisher.send("tomorrow", deliver_at=86_400)
        publisher.publish("now")
        with member.receive() as job:
            assert job.record.value == b"now"
            postponed_at = time.monotonic()
            job.postpone(0.5)
        with member.receive() as job:
            assert (job.record.value, job.attempt) == (b"now", 1)
            assert time.monotonic() - postponed_at > 0.4


async def test_asyncio_publishes_for_later_and_rejects(broker: Broker) -> None:
    broker.put_stream("dead", {})
    async with broker.aio_client() as client:
        dead, publisher = await client.subscribe("dead"), await client.publisher("orders")
        member = await client.member("orders", "billing", session_timeout=60, dead_letters="dead", max_attempts=5)
        await publisher.send("tomorrow", deliver_at=DAY)
        due = datetime.now() + SOON
        await publisher.publish("soon", deliver_at=due)
        async with await member.receive() as job:
            assert job.record.value == b"soon"
            assert datetime.now() >= due
            job.reject("no such account \udc80")
        origin = json.loads(dict((await dead.receive()).headers)["felix.dead-letter"])
        assert (origin["reason"], origin["attempts"]) == ("no such account \\udc80", 1)


def test_a_refusal_leaves_the_job_unsettled(client: felix.Client) -> None:
    with client.member("orders", "ledger", ordered=True, session_timeout=60) as member:
        publisher = client.publisher("orders")
        publisher.publish("x")
        job = member.receive()
        with pytest.raises(felix.FinalError, match="use a shared group"):
            job.postpone(DAY)
        with pytest.raises(felix.FinalError, match="open the member with dead_letters"):
            job.reject("hopeless")
        with pytest.raises(TypeError, match="until must be a datetime, a timedelta or a number"):
            job.postpone("60")  # type: ignore[arg-type]
        with pytest.raises(ValueError, match="deliver_at counts seconds from now"):
            publisher.publish("x", deliver_at=time.time() + 60)
        job.ack()


def test_a_new_time_replaces_the_old_one_and_is_shown(client: felix.Client) -> None:
    subscription, publisher = client.subscribe("orders"), client.publisher("orders")
    past = datetime(2001, 1, 1, tzinfo=timezone.utc)
    with client.member("orders", "billing", session_timeout=60) as member:
        publisher.publish("remind", headers={"trace": "7"}, deliver_at=past)
        with member.receive() as job:
            assert job.deliver_at == past
            publisher.publish("again", headers=job.record.headers, deliver_at=DAY)
        publisher.publish("marker")
        with member.receive() as job:
            assert (job.record.value, job.deliver_at) == (b"marker", None)
    subscription.receive()
    assert [name for name, _ in subscription.receive().headers] == ["trace", "felix.deliver-at"]


def test_a_time_beyond_the_retention_is_refused(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("jobs", {"class": "durable", "retention": {"ageSeconds": 604_800}})
    with pytest.raises(felix.FinalError, match=r"deliver_at .* retention\.age") as raised:
        client.publisher("jobs").publish("renew", deliver_at=7 * DAY)
    assert raised.value.code == "BeyondRetention"
    with client.member("jobs", "billing", session_timeout=60) as member:
        client.publisher("jobs").publish("renew")
        with member.receive() as job:
            with pytest.raises(felix.FinalError, match=r"until .* retention of 604800 s"):
                job.postpone(7 * DAY)
            job.postpone(6 * DAY)


@pytest.mark.parametrize("ordered", [False, True])
def test_the_exception_of_the_last_attempt_is_the_reason_of_the_dead_letter(
    broker: Broker, client: felix.Client, ordered: bool
) -> None:
    broker.put_stream("dead", {})
    with client.member("orders", "billing", ordered=ordered, session_timeout=60, dead_letters="dead", max_attempts=2) as member:
        client.publisher("orders").publish("x")
        for _ in range(2):
            with pytest.raises(ValueError, match="attempt"), member.receive() as job:
                raise ValueError(f"attempt {job.attempt} \udc80")
    (letter,) = client.subscribe("dead", start="earliest", until_end=True)
    origin = json.loads(dict(letter.headers)["felix.dead-letter"])
    assert (origin["reason"], origin["attempts"]) == ("ValueError: attempt 2 \\udc80", 2)


async def test_asyncio_gives_the_reason_too_but_no_second_letter_after_a_timeout(broker: Broker) -> None:
    broker.put_stream("dead", {})
    async with broker.aio_client() as client:
        dead, publisher = await client.subscribe("dead"), await client.publisher("orders")
        member = await client.member(
            "orders", "billing", session_timeout=60, ack_timeout=0.5, dead_letters="dead", max_attempts=1
        )
        await publisher.publish("slow")
        late = await member.receive()
        receiving = asyncio.create_task(member.receive())
        assert (await dead.receive()).value == b"slow"
        with pytest.raises(KeyError), late:
            raise KeyError("late")
        await publisher.publish("bad")
        with pytest.raises(KeyError):
            async with await receiving:
                raise KeyError("account")
        assert json.loads(dict((await dead.receive()).headers)["felix.dead-letter"])["reason"] == "KeyError: 'account'"


CRASHING_WORKER = """
import asyncio, felix.aio
felix._connection.FINAL_FLUSH_TIMEOUT, felix._connection.LEAVE_TIMEOUT = 0.01, 1000
group = dict(stream="orders", group="billing", start="earliest", dead_letters="dead", max_attempts=1, session_timeout=60)

def in_with():
    with felix.Client(**where) as client, client.member(**group) as member:
        job = member.receive()
        raise KeyError("account")

def never_closed():
    job = felix.Client(**where).member(**group).receive()
    raise KeyError("account")

async def in_finally():
    client = await felix.aio.Client(**where).connect()
    try:
        job = await (await client.member(**group)).receive()
        raise KeyError("account")
    finally:
        await client.close(timeout=0)
"""


@pytest.mark.parametrize("call", ["in_with()", "never_closed()", "asyncio.run(in_finally())"])
def test_an_exception_that_ends_the_worker_fails_its_job(broker: Broker, client: felix.Client, call: str) -> None:
    broker.put_stream("dead", {})
    client.publisher("orders").publish("x")
    where = {"address": broker.address, "ca_file": str(broker.ca_file)}
    ended = subprocess.run([sys.executable, "-c", f"where = {where}{CRASHING_WORKER}{call}"], capture_output=True, text=True)
    assert reasons(client) == ["KeyError: 'account'"], ended.stderr


def test_the_reason_names_the_exceptions_in_a_group(broker: Broker, client: felix.Client) -> None:
    group = getattr(builtins, "ExceptionGroup", None) or pytest.skip("needs Python 3.11")
    broker.put_stream("dead", {})
    with client.member("orders", "billing", session_timeout=60, dead_letters="dead", max_attempts=1) as member:
        client.publisher("orders").publish("x")
        with pytest.raises(group), member.receive():
            raise group("outer", [KeyError("a"), group("inner", [ValueError("b")])])
    assert reasons(client) == ["KeyError: 'a'; ValueError: b"]


def reasons(client: felix.Client) -> list[str]:
    letters = client.subscribe("dead", start="earliest", until_end=True)
    return [json.loads(dict(letter.headers)["felix.dead-letter"])["reason"] for letter in letters]
