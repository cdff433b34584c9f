"""The members of a group share a stream's records, and settle each as a job."""

import asyncio
import json
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import timedelta
from threading import Thread
from typing import Any

import felix
import felix.aio
import pytest

from real_broker import Broker, until, when_waiting


def join(client: felix.Client, stream: str = "orders", **options: Any) -> felix.Member:
    """The session timeout is so long that a busy machine causes no redelivery."""
    return client.member(stream, "billing", session_timeout=60, **options)


def next_value(member: felix.Member) -> bytes:
    with member.receive() as job:
        return job.record.value


def test_threads_and_members_get_each_record_once(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("payments", {"class": "durable", "shards": 2})
    with join(client, "payments") as one, join(client, "payments") as other, client.publisher("payments") as publisher:
        for number in range(300):
            publisher.send(str(number))
        with ThreadPoolExecutor(4) as pool:
            assert sorted(map(int, pool.map(next_value, [one, other] * 150))) == list(range(300))
    client.publisher("payments").publish("later")
    assert next_value(join(client, "payments")) == b"later"


async def test_polling_gets_a_record_however_seldom_it_is_done(broker: Broker, client: felix.Client) -> None:
    async with broker.aio_client() as aio_client, aio_client.member("orders", "audit", session_timeout=60) as aio_member:
        member, jobs = join(client), list[felix.Job]()
        with pytest.raises(felix.WaitTimeoutError):
            member.receive(timeout=0)
        client.publisher("orders").publish("x")
        ends_at = time.monotonic() + 60
        while len(jobs) < 2:
            assert time.monotonic() < ends_at
            # This is longer than a member keeps a prefetched record.
            await asyncio.sleep(0.3)
            with suppress(felix.WaitTimeoutError):
                jobs.append(await aio_member.receive(timeout=0) if jobs else member.receive(timeout=0))
        for job in jobs:
            with job:
                assert (job.record.value, job.deadline) == (b"x", None)


def test_each_way_to_settle_a_job(client: felix.Client, caplog: pytest.LogCaptureFixture) -> None:
    member, publisher = join(client), client.publisher("orders")
    publisher.publish("x", key="k", headers={"h": "1"}, timestamp=10**18)
    with member.receive() as job:
        assert (job.record, job.attempt) == (felix.Record(b"x", b"k", (("h", b"1"),), 0, 0, 10**18, False), 1)
        job.release()
    with member.receive() as job:
        assert job.attempt == 1
        job.nack(timedelta(0))
    with pytest.raises(KeyError), member.receive() as job:
        raise KeyError
    assert job.attempt == 2
    job = member.receive()
    assert job.attempt == 3
    with pytest.raises(felix.FinalError, match="not a request") as refused:
        job.reply("nobody has asked")
    assert refused.value.code == "NotARequest"
    job.ack()
    with pytest.raises(felix.FinalError, match="already settled"):
        job.nack()

    publisher.publish("dropped")
    assert "dropped" not in caplog.text
    member.receive()
    assert "use `with job:`" in caplog.text
    with member.receive() as job:
        assert (job.record.value, job.attempt) == (b"dropped", 2)


def test_a_job_times_out_unless_it_is_extended(client: felix.Client) -> None:
    member, publisher = join(client, ack_timeout=timedelta(seconds=1)), client.publisher("orders")
    publisher.publish("extended")
    with member.receive() as extended:
        extended.extend(float("inf"))
        publisher.publish("hanging")
        with member.receive(), member.receive() as again:
            assert (again.record.value, again.attempt) == (b"hanging", 2)


def test_a_failing_record_of_an_ordered_group_holds_up_its_shard_until_it_is_a_dead_letter(
    broker: Broker, client: felix.Client
) -> None:
    broker.put_stream("dead", {})
    dead, publisher = client.subscribe("dead"), client.publisher("orders")
    for value in ("bad", "good"):
        publisher.publish(value)
    seen = []
    with join(client, start="earliest", ordered=True, dead_letters="dead", max_attempts=2, ack_timeout=float("inf")) as member:
        for job in member:
            with job:
                seen.append(job.record.value)
                if job.record.value == b"bad":
                    job.nack(0.05)
                else:
                    member.stop()
    assert seen == [b"bad", b"bad", b"good"]
    letter = dead.receive()
    assert (letter.value, json.loads(dict(letter.headers)["felix.dead-letter"])["attempts"]) == (b"bad", 2)


def test_dead_letters_in_a_weaker_class_are_refused(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("payments", {"class": "durable"})
    broker.put_stream("dead", {"class": "memory"})
    with pytest.raises(felix.FinalError, match="use a dead-letter stream of the class durable"):
        join(client, "payments", dead_letters="dead", max_attempts=1)


def test_a_member_is_told_of_a_gap(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("small", {"ringBytes": 65536, "slowSubscriber": {"windowBytes": 65536}})
    with client.publisher("small") as publisher:
        for _ in range(20):
            publisher.publish(bytes(10_000))
    gaps: list[felix.Gap] = []
    with client.member("small", "one", start=0) as member, pytest.raises(felix.GapError, match="small") as raised:
        member.receive()
    with client.member("small", "other", start=0, on_gap=gaps.append) as member, member.receive() as job:
        assert gaps == [raised.value.gap]
        assert gaps[0].end == job.record.offset


def test_closing_waits_for_the_job_in_progress_which_may_still_publish(
    client: felix.Client, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("felix._connection.FINAL_FLUSH_TIMEOUT", 0.01)
    member, publisher = join(client), client.publisher("orders")
    publisher.publish("x")
    job, receipts = member.receive(), []

    def finish() -> None:
        until(lambda: "still closing" in caplog.text)
        with job:
            receipts.append(publisher.publish("from the job"))

    Thread(target=finish, daemon=True).start()
    client.close()
    assert receipts == [felix.Receipt(0, 1)]
    assert list(member) == []


def test_a_signal_handler_may_stop_a_member(client: felix.Client) -> None:
    member = join(client)
    signal.signal(signal.SIGUSR1, lambda *_: member.stop())
    when_waiting(lambda: os.kill(os.getpid(), signal.SIGUSR1))
    assert list(member) == []


def test_a_job_outlives_its_member_and_its_client(broker: Broker, client: felix.Client, caplog: pytest.LogCaptureFixture) -> None:
    publisher = client.publisher("orders")
    publisher.publish("first")
    job = join(broker.client(), start="earliest").receive()
    job.ack()
    del job
    publisher.publish("second")
    assert next_value(join(client)) == b"second"
    assert not caplog.records


def test_heartbeats_go_on_while_python_is_busy_and_the_exit_stores_the_ack(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("signals", {})
    signals, publisher = client.subscribe("signals"), client.publisher("orders")
    publisher.publish("slow")
    program = """
        import ctypes
        client = connect()
        member = client.member("orders", "billing", start="earliest", session_timeout=2)
        with member.receive():
            client.publisher("signals").publish("taken")
            ctypes.PyDLL(None).sleep(4)  # It holds the GIL.
    """
    with ThreadPoolExecutor() as pool:
        busy = pool.submit(broker.run, program)
        signals.receive()
        idle = pool.submit(next_value, join(client))
        busy.result()
        publisher.publish("next")
        assert idle.result() == b"next"


def test_the_child_of_a_fork_leaves_a_job_to_its_parent(broker: Broker) -> None:
    printed = broker.run("""
        import os, sys
        with connect() as client, client.member("orders", "billing", session_timeout=60) as member:
            client.publisher("orders").publish("x")
            with member.receive() as job:
                if os.fork() == 0:
                    for call in (job.ack, member.receive):
                        try:
                            call()
                        except felix.ForkError:
                            print("refused")
                    sys.exit()
                assert os.wait()[1] == 0
                job.release()
            with member.receive() as job:
                print(job.attempt)
    """)
    assert printed.split() == ["refused", "refused", "1"]


async def test_tasks_share_a_member_and_a_cancelled_handler_nacks(broker: Broker) -> None:
    handling: asyncio.Queue[tuple[int, int]] = asyncio.Queue()

    async def work(member: felix.aio.Member) -> None:
        async for job in member:
            async with job:
                handling.put_nowait((job.record.offset, job.attempt))
                if (job.record.offset, job.attempt) == (0, 1):
                    await asyncio.Event().wait()

    async with broker.aio_client() as client, client.member("orders", "billing", session_timeout=60) as member:
        publisher, hanging = await client.publisher("orders"), asyncio.create_task(work(member))
        await publisher.send("hangs")
        assert await handling.get() == (0, 1)
        workers = [asyncio.create_task(work(member)) for _ in range(5)]
        for _ in range(100):
            await publisher.send("x")
        hanging.cancel()
        assert sorted([await handling.get() for _ in range(101)]) == [(0, 2), *((offset, 1) for offset in range(1, 101))]
    await asyncio.gather(*workers)


def test_wrong_options_are_explained(client: felix.Client) -> None:
    wrong: list[tuple[dict[str, Any], type[Exception], str]] = [
        ({"group": None}, TypeError, "group must be str"),
        ({"group": "two words"}, felix.FinalError, "ASCII letters"),
        ({"ack_timeout": 0}, ValueError, "ack_timeout"),
        ({"session_timeout": "3s"}, TypeError, "session_timeout"),
        ({"keys_at_once": 0, "ordered": True}, ValueError, "keys_at_once"),
        ({"keys_at_once": 2}, ValueError, "set ordered too"),
        ({"on_gain": print}, ValueError, "need ordered=True"),
        ({"on_loss": 1, "ordered": True}, TypeError, "on_loss must be a function"),
        ({"on_gain": asyncio.sleep, "ordered": True}, TypeError, "felix.aio.Client"),
        ({"max_in_flight": 0}, ValueError, "max_in_flight"),
        ({"max_attempts": 3}, ValueError, "dead_letters and max_attempts"),
        ({"dead_letters": "orders", "max_attempts": 3}, ValueError, "another dead-letter stream"),
        ({"dead_letters": "nothing", "max_attempts": 3}, felix.FinalError, "dead-letter stream"),
        ({"ordered": True}, felix.FinalError, "GroupKindMismatch"),
    ]
    with join(client):
        for options, kind, message in wrong:
            with pytest.raises(kind, match=message):
                client.member("orders", **{"group": "billing", **options})
