"""Records come back as they were sent, and what is lost or refused is reported."""

import pickle
import time
from collections.abc import Callable
from datetime import datetime, timezone
from itertools import islice
from typing import Any

import felix
import pytest

from real_broker import Broker


def test_a_record_comes_back_as_it_was_published(client: felix.Client) -> None:
    orders, publisher = client.subscribe("orders"), client.publisher("orders")
    made = datetime(2020, 1, 2, 3, 4, 5, 678901, timezone.utc)
    receipt = publisher.publish(b"\0\xff", key="ü", headers=[("a", "1"), ("a", bytearray(b"\xfe"))], timestamp=made)
    assert receipt == felix.Receipt(shard=0, offset=0)
    record = orders.receive()
    assert record == felix.Record(b"\0\xff", "ü".encode(), (("a", b"1"), ("a", b"\xfe")), 0, 0, 1577934245678901000, False)
    assert record.timestamp == made

    publisher.send(memoryview(b""))
    publisher.send("", key="")
    publisher.send_deletion("ü")
    assert [(each.key, each.deletes) for each in islice(orders, 3)] == [(None, False), (b"", False), ("ü".encode(), True)]


def test_a_receipt_says_what_its_ack_means(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("clicks", {"class": "durable", "syncIntervalSeconds": 1})
    broker.put_stream("payments", {"class": "durable"})
    assert [client.publisher(name).publish("x").reached for name in ("clicks", "payments")] == ["memory", "synced"]


def test_pipelined_records_of_a_key_keep_their_order(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("wide", {"shards": 4})
    with client.publisher("wide") as publisher:
        acks = [publisher.send(str(number), key=str(number % 10)) for number in range(2000)]
    records = list(islice(client.subscribe("wide", start="earliest"), 2000))
    assert all(acks[int(record.value)].result(0) == felix.Receipt(record.shard, record.offset) for record in records)
    assert [int(record.value) for record in records if record.key == b"3"] == list(range(3, 2000, 10))


def test_records_that_linger_on_a_compressed_stream_come_back(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("events", {"compression": "zstd"})
    values = [f"event {number} ".encode() * 20 for number in range(50)]
    # Only closing ends this linger, however slow the machine is. A batch waits a 32nd of the delivery timeout at most.
    with broker.client(delivery_timeout=32 * 600) as patient, patient.publisher("events", linger=600) as publisher:
        acks = [publisher.send(value) for value in values]
        with pytest.raises(felix.WaitTimeoutError):
            acks[0].result(0.01)
    assert [record.value for record in islice(client.subscribe("events", start="earliest"), 50)] == values
    with pytest.raises(ValueError, match="linger must be 0 or more seconds"):
        client.publisher("events", linger=-1)


def test_a_publisher_knows_the_rate_limit_that_delays_it(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("slow", {"publishBytesPerSecond": 1024})
    with client.publisher("slow") as publisher:
        publisher.publish(bytes(200 << 10))
        assert publisher.throttled() is None
        ack = publisher.send("late")
        while publisher.throttled() != 1024:
            time.sleep(0.01)
        broker.put_stream("slow", {})
        assert ack.result().offset == 1


def test_a_timestamp_in_another_unit_is_refused_unless_it_is_copied(client: felix.Client) -> None:
    publisher = client.publisher("orders")
    for per_second in (1, 1000, 1_000_000):
        with pytest.raises(ValueError, match="timestamp counts nanoseconds"):
            publisher.publish("x", timestamp=int(time.time() * per_second))
    early = datetime.fromisoformat("1970-01-01T00:00:05+00:00")
    publisher.publish("original", timestamp=early)
    records = iter(client.subscribe("orders", start=early))
    publisher.publish("copy", timestamp=next(records).timestamp_ns)
    assert next(records).timestamp == early


def test_one_shard_may_be_read_alone(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("wide", {"shards": 4})
    with client.publisher("wide") as publisher:
        receipts = [publisher.publish("", key=str(number)) for number in range(40)]
    for shard in (0, 3):
        expected = [receipt for receipt in receipts if receipt.shard == shard]
        records = islice(client.subscribe("wide", start="earliest", shard=shard), len(expected))
        assert expected
        assert [felix.Receipt(record.shard, record.offset) for record in records] == expected
    with pytest.raises(felix.FinalError, match="from 0 to 3"):
        client.subscribe("wide", shard=4)
    with pytest.raises(ValueError, match="shard must be"):
        client.subscribe("wide", shard=-1)
    with pytest.raises(ValueError, match="leave out name or shard"):
        client.subscribe("wide", shard=0, name="billing")


def test_a_subscription_begins_where_it_is_told_to(client: felix.Client) -> None:
    publisher = client.publisher("orders")
    for value in "abc":
        publisher.publish(value)
    assert client.subscribe("orders", start=datetime(2020, 1, 1)).receive().value == b"a"
    with client.subscribe("orders", start=1) as orders:
        assert orders.receive().value == b"b"
    assert client.subscribe("orders", resume=orders.position()).receive().value == b"c"


def test_a_slow_subscriber_is_told_of_its_gap(client: felix.Client) -> None:
    orders, publisher = client.subscribe("orders", policy="drop_old", window_bytes=1 << 20), client.publisher("orders")
    for _ in range(200):
        publisher.publish(bytes(100_000))
    offset, gaps = 0, 0
    while offset < 200:
        try:
            assert next(orders).offset == offset
            offset += 1
        except felix.GapError as error:
            gap = pickle.loads(pickle.dumps(error)).gap
            assert gap == felix.Gap(0, offset, offset + gap.lost, "drop_old", gap.lost, True)
            offset, gaps = gap.end, gaps + 1
    assert gaps


def test_a_timeout_loses_nothing(client: felix.Client) -> None:
    orders = client.subscribe("orders")
    for timeout in (0, 0.12):
        with pytest.raises(TimeoutError):
            orders.receive(timeout)
    assert list(orders.available()) == []
    client.publisher("orders").send("late")
    assert orders.receive(float("inf")).value == b"late"


def test_refusals_have_their_kind_and_code(client: felix.Client) -> None:
    with pytest.raises(felix.FinalError) as unknown:
        client.subscribe("nothing")
    assert pickle.loads(pickle.dumps(unknown.value)).code == "UnknownStream"
    with pytest.raises(felix.RetryError) as early:
        client.subscribe("orders", start=5)
    assert early.value.code == "StartBeyondEnd"
    with pytest.raises(felix.FinalError) as large:
        client.publisher("orders").send(bytes(17 << 20))
    assert large.value.code == "RecordTooLarge"


def test_what_is_closed_says_so(client: felix.Client) -> None:
    orders, publisher = client.subscribe("orders"), client.publisher("orders")
    client.close()
    assert list(orders) == []
    for call in (orders.receive, lambda: publisher.send("x"), lambda: client.publisher("orders")):
        with pytest.raises(felix.ClosedError):
            call()
    publisher.close()


def test_wrong_arguments_are_named(broker: Broker, client: felix.Client) -> None:
    publisher = client.publisher("orders")
    calls: list[tuple[Callable[..., object], dict[str, list[Any]]]] = [
        (
            lambda value="x", **more: publisher.send(value, **more),
            {
                "value": [None, 5],
                "key": [5],
                "headers": [{1: "a"}, ["ab"]],
                "timestamp": [1.5, datetime(1960, 1, 1)],
                "timeout": [-1, float("nan"), "1"],
            },
        ),
        (
            lambda **more: client.subscribe("orders", **more),
            {
                "start": ["first", "time", -1, True],
                "policy": ["drop"],
                "resume": ["x", 5],
                "window_bytes": [-1],
                "on_gap": ["ignore"],
            },
        ),
        (broker.client, {"system_cas": ["yes"]}),
        (broker.client, {"ca_pem": ["too"], "token_file": [5], "token_from": ["text"], "ready_timeout": [None]}),
    ]
    for call, arguments in calls:
        for name, values in arguments.items():
            for value in values:
                with pytest.raises((TypeError, ValueError), match=name):
                    call(**{name: value})
