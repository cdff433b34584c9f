"""A fire-and-forget publisher never waits, and no publisher hides the records that it has lost.

With LONG=1, the outage lasts for five minutes.
"""

import logging
import os
import signal
import time
from pathlib import Path

import felix
import felix.testing
import pytest

from real_broker import Broker, until

OUTAGE_SECONDS = 300 if os.environ.get("LONG") else 2


def stored(client: felix.Client, stream: str) -> list[bytes | None]:
    return [record.value for record in client.subscribe(stream, until_end=True)]


def resident_bytes() -> int:
    return int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def test_it_opens_before_the_broker_and_the_stream(broker: Broker, caplog: pytest.LogCaptureFixture) -> None:
    broker.kill()
    with broker.client(connect_in_background=True) as client:
        logs = client.fire_and_forget("logs")
        logs.send("first", key="pod", headers={"level": "info"})
        until(lambda: "waiting for a broker" in caplog.text)
        assert (logs.counts(), client.state().is_connected) == (felix.Counts(0, 0, 0, 1), False)
        broker.start()
        broker.put_stream("logs", {"class": "durable"})
        assert logs.close(60) == felix.Counts(1, 0, 0, 0)
        (record,) = client.subscribe("logs", until_end=True)
        assert (record.value, record.key, record.headers) == (b"first", b"pod", (("level", b"info"),))


def test_it_raises_only_for_a_wrong_argument(client: felix.Client, caplog: pytest.LogCaptureFixture) -> None:
    logs = client.fire_and_forget("orders")
    with pytest.raises(ValueError, match="key"):
        logs.send("x", key=bytes(1 << 17))
    for value in (bytes(2 << 20), bytes(9 << 20), b"fits"):
        logs.send(value)
    assert logs.close(60) == felix.Counts(1, 2, 0, 0)
    logs.send("too late")
    assert (logs.counts().dropped, client.state().dropped_records) == (3, 3)
    until(lambda: "records were not delivered" in caplog.text)


def test_it_follows_a_stream_that_comes_back_with_other_shards(broker: Broker, client: felix.Client) -> None:
    logs = client.fire_and_forget("orders")
    logs.send("before")
    until(lambda: logs.counts().delivered == 1)
    broker.admin().delete_stream("orders")
    broker.put_stream("orders", {"class": "durable", "shards": 3, "partitioner": "kafka"})

    def delivers_again() -> bool:
        logs.send("after")
        return logs.counts().delivered > 1

    until(delivers_again)
    assert logs.close(60).delivered == 1 + len(stored(client, "orders"))


def test_the_counts_add_up_through_kills_and_an_outage(broker: Broker, caplog: pytest.LogCaptureFixture) -> None:
    signal.alarm(OUTAGE_SECONDS + 180)
    broker.put_stream("logs", {"class": "durable", "shards": 4})
    given = 0

    def send_some() -> None:
        nonlocal given
        for number in range(given, given + 100):
            logs.send(f"{number:0256}", key=str(number))
        given += 100
        time.sleep(0.005)

    def send_until_delivered() -> None:
        target = logs.counts().delivered + logs.counts().pending + 100
        while logs.counts().delivered < target:
            send_some()

    with broker.client(transport="tcp") as client:
        logs = client.fire_and_forget("logs", buffer_bytes=1 << 20)
        for _ in range(2):
            send_until_delivered()
            broker.kill()
            send_some()
            broker.start()
        send_until_delivered()
        broker.kill()
        before, end = resident_bytes(), time.monotonic() + OUTAGE_SECONDS
        while time.monotonic() < end or not logs.counts().dropped:
            send_some()
        grown = resident_bytes() - before
        broker.start()
        send_until_delivered()
        counts, values, state = logs.close(60), stored(client, "logs"), client.state()
    warnings = caplog.text.count("records were not delivered")
    print(f"given {given}, {counts}, stored {len(values)}, {warnings} warnings, memory in the outage {grown >> 10:+} KiB")
    assert (counts.delivered + counts.dropped + counts.unknown, counts.pending) == (given, 0)
    assert counts.delivered <= len(values) == len(set(values)) <= counts.delivered + counts.unknown
    assert (state.dropped_records, state.unknown_records) == (counts.dropped, counts.unknown)
    assert 1 <= warnings <= OUTAGE_SECONDS / 10 + 20
    assert grown < 8 << 20


def test_the_end_of_a_program_delivers_its_records_or_tells_of_them(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("logs", {"class": "durable"})
    program = """
        import logging, sys
        logging.basicConfig(stream=sys.stdout)
        client = connect(connect_in_background=True)
        logs, typo = client.fire_and_forget("logs"), client.fire_and_forget("lgos")
        logs.send("last words")
        typo.send("lost")
    """
    assert "stream: lgos; dropped: 1" in broker.run(program)
    assert stored(client, "logs") == [b"last words"]


def test_the_child_of_a_fork_gets_a_publisher_of_its_own(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("logs", {"class": "durable"})
    program = """
        import os
        logs = connect().fire_and_forget("logs")
        if os.fork() == 0:
            logs.send("child")
            print(logs.close(60), flush=True)
            os._exit(0)
        os.wait()
        logs.send("parent")
    """
    assert broker.run(program) == "Counts(delivered=1, dropped=0, unknown=0, pending=0)\n"
    assert stored(client, "logs") == [b"child", b"parent"]


def test_the_threads_of_a_forked_child_share_one_publisher(broker: Broker) -> None:
    broker.put_stream("logs", {"class": "durable"})
    program = """
        import os, threading
        logs = connect().fire_and_forget("logs")
        if os.fork() == 0:
            together = threading.Barrier(8)
            threads = [threading.Thread(target=lambda: (together.wait(), logs.send("line"))) for _ in range(8)]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
            print(logs.close(60).delivered, flush=True)
            os._exit(0)
        os.wait()
    """
    assert broker.run(program) == "8\n"


def test_records_need_no_key_once_a_plain_stream_replaces_a_compacted_one(broker: Broker, client: felix.Client) -> None:
    admin = broker.admin()
    admin.create_stream("states", stream_class="durable", compacted=True)
    logs = client.fire_and_forget("states")
    logs.send("state", key="a")
    until(lambda: logs.counts().delivered == 1)
    admin.delete_stream("states")
    admin.create_stream("states", stream_class="durable")

    def is_delivered() -> bool:
        logs.send("line")
        return logs.counts().delivered > 1

    until(is_delivered)


def test_the_buffer_keeps_its_size_when_the_stream_grows(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("logs", {"class": "durable"})
    logs = client.fire_and_forget("logs", buffer_bytes=1 << 20)
    logs.send("first")
    until(lambda: logs.counts().delivered == 1)
    broker.put_stream("logs", {"class": "durable", "shards": 16})

    def follows() -> bool:
        logs.send("line", key=str(time.monotonic()))
        return any(record.shard > 0 for record in client.subscribe("logs", start="earliest", until_end=True))

    until(follows)
    until(lambda: logs.counts().pending == 0)
    broker.kill()
    while logs.counts().dropped < 5000:
        for key in range(100):
            logs.send(bytes(1000), key=str(key))
        time.sleep(0.002)
    assert logs.counts().pending <= 1100
    logs.close(0)


def test_a_lost_broker_holds_up_no_other_shard_and_its_records_wait(tmp_path: Path) -> None:
    with felix.testing.Cluster(tmp_path, program=os.environ["BROKER_PROGRAM"]) as cluster:
        cluster.admin().create_stream("logs", stream_class="durable", shards=6)
        with cluster.client(delivery_timeout=5) as client:
            logs = client.fire_and_forget("logs", buffer_bytes=1 << 20)
            logs.send("first")
            until(lambda: logs.counts().delivered == 1)
            cluster.brokers[2].kill()
            # Far more than the buffer passes the shards that have no leader.
            given = 1
            while logs.counts().delivered < 4000:
                given += 100
                for key in range(100):
                    logs.send(bytes(1000), key=str(key))
                time.sleep(0.02)
            cluster.brokers[2].start()
            counts = logs.close(60)
            assert (counts.delivered + counts.dropped + counts.unknown, counts.pending) == (given, 0)


async def test_asyncio_awaits_only_the_closing(broker: Broker) -> None:
    client = broker.aio_client()
    logs = client.fire_and_forget("orders")
    logs.send("line")
    async with client:
        assert await logs.close(60) == felix.Counts(1, 0, 0, 0)


def test_any_publisher_counts_the_failures_that_nobody_reads(broker: Broker, caplog: pytest.LogCaptureFixture) -> None:
    client = broker.client(delivery_timeout=2)
    publisher = client.publisher("orders")
    broker.stop()
    read = publisher.send("read")
    for _ in range(138):
        last = publisher.send("unread", timeout=0)
    with pytest.raises(felix.FelixError):
        read.result()
    # An ack that is kept hides only its own record.
    until(lambda: (state := client.state()).dropped_records + state.unknown_records == 137)
    del last
    until(lambda: (state := client.state()).dropped_records + state.unknown_records == 138)
    until(lambda: "records were not delivered" in caplog.text)
    with pytest.raises(felix.FelixError):
        client.close()


def test_a_client_says_which_stream_it_waits_for(broker: Broker, caplog: pytest.LogCaptureFixture) -> None:
    class Creator(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            if "waiting for a stream" in record.getMessage():
                broker.put_stream("later", {})

    logging.getLogger("felix").addHandler(creator := Creator())
    try:
        with broker.client(ready_timeout=120) as client:
            client.publisher("later")
    finally:
        logging.getLogger("felix").removeHandler(creator)
    until(lambda: "later" in caplog.text)
