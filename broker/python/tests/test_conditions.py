"""A record with `if_unchanged` is stored only if its key has not changed since the version."""

import json
import pickle
from concurrent.futures import ThreadPoolExecutor

import felix
import pytest

from real_broker import Broker, until

COMPACTED: dict[str, object] = {"class": "durable", "compaction": {}}
# It belongs to the second of two shards.
MOVING_KEY = "counter-5"


def count_up(client: felix.Client, publisher: felix.Publisher, key: str) -> None:
    while True:
        entry = client.get(publisher.stream, key)
        try:
            publisher.publish(str(int(entry.value or 0) + 1), key=key, if_unchanged=entry.version)
        except felix.ConditionError:
            continue
        return


def test_of_two_claims_one_is_stored(client: felix.Client) -> None:
    publisher = client.publisher("orders")
    free = client.get("orders", "12A")
    assert (free.value, free.record) == (None, None)
    receipt = publisher.publish("ann", key="12A", if_unchanged=free.version, headers={"h": "1"}, timestamp=10**18)
    with pytest.raises(felix.ConflictError, match="the key has changed") as raised:
        publisher.publish("bob", key="12A", if_unchanged=free.version)
    copy = pickle.loads(pickle.dumps(raised.value))
    assert (copy.code, copy.offset) == ("Conflict", receipt.offset)
    record = felix.Record(b"ann", b"12A", (("h", b"1"),), 0, 0, 10**18, False)
    assert client.get("orders", "12A") == felix.Entry(b"ann", receipt.version, record)
    publisher.send_deletion("12A", if_unchanged=receipt.version).result()
    assert client.get("orders", "12A").value is None


def test_mistakes_are_named_and_send_nothing(client: felix.Client) -> None:
    publisher = client.publisher("orders")
    version = client.get("orders", "k").version
    with pytest.raises(ValueError, match="needs a key"):
        publisher.publish("x", if_unchanged=version)
    with pytest.raises(ValueError, match="takes no id"):
        publisher.publish("x", key="k", id="a", if_unchanged=version)
    with pytest.raises(ValueError, match="if_unchanged must be the version"):
        publisher.publish("x", key="k", if_unchanged="")
    with pytest.raises(TypeError, match="leave it out to write without a condition"):
        publisher.publish("x", key="k", if_unchanged=None)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="leave it out to write without a condition"):
        publisher.publish_batch(["x"], key="k", if_unchanged=None)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="must be a list"):
        publisher.publish_batch("abc", key="k")
    with pytest.raises(ValueError, match="values is empty"):
        publisher.publish_batch([], key="k")
    with pytest.raises(felix.FinalError, match="fit into one batch"):
        publisher.publish_batch([bytes(500_000)] * 40, key="k")
    with pytest.raises(felix.FinalError, match="does not read the key"):
        client.subscribe("orders", keys="other").version("k")
    with pytest.raises(AttributeError, match="straight from a publisher"):
        _ = felix.Receipt(0, 0).version
    assert client.get("orders", "k").version == version


def test_a_batch_is_stored_whole_or_not_at_all(client: felix.Client) -> None:
    with client.subscribe("orders") as events, client.publisher("orders") as publisher:
        assert publisher.publish_batch(["a", None, "b"], key="k", if_unchanged=events.version("k")).offset == 0
        for value in (b"a", b"", b"b"):
            with pytest.raises(felix.ConflictError):
                publisher.publish_batch(["c", "d"], key="k", if_unchanged=events.version("k"))
            assert events.receive().value == value
    assert client.publisher("orders").publish_batch(["c"], key="k", if_unchanged=events.version("k")).offset == 3


def test_threads_lose_no_update_while_the_stream_grows(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("counts", COMPACTED)
    publisher, table = client.publisher("counts"), client.table("counts")
    keys = [str(key) for key in range(8)]
    for key in keys:
        count_up(client, publisher, key)
    before = {key: client.get("counts", key).version for key in ("a", "b", "c", "d", "e", "f", "g", "h")}
    with ThreadPoolExecutor(8) as pool:
        for shards in (2, 6):
            counting = [pool.submit(count_up, client, publisher, key) for key in keys * 10]
            broker.admin(timeout=120).update_stream("counts", shards=shards)
            for future in counting:
                future.result()
    table.wait_until_current()
    for key in keys:
        assert client.get("counts", key).value == table.entry(key).value == b"21"
        publisher.publish("22", key=key, if_unchanged=table.entry(key).version)
    # A version stays good for a key that has not moved.
    for key, version in before.items():
        try:
            assert publisher.publish("1", key=key, if_unchanged=version).shard == 0
        except felix.VersionExpiredError:
            assert publisher.publish("1", key=key).shard != 0


def test_a_get_finds_a_key_in_its_former_shard(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("counts", {"class": "durable"})
    publisher = client.publisher("counts")
    for count, shards in enumerate((1, 2, 4), start=1):
        broker.admin(timeout=120).update_stream("counts", shards=shards)
        for key in map(str, range(12)):
            count_up(client, publisher, key)
            assert client.get("counts", key).value == str(count).encode()


def test_a_removed_record_neither_uncovers_nor_hides_one_in_a_former_shard(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("seats", {"class": "durable"})
    publisher = client.publisher("seats")
    publisher.publish("ann", key=MOVING_KEY)
    broker.admin(timeout=120).update_stream("seats", shards=2)
    others = [key for key in map(str, range(12)) if publisher.publish("bob", key=key).shard == 1]
    broker.request("POST", "streams/seats/delete-records", {"all": True, "shard": 1})
    assert {client.get("seats", key).value for key in others} == {None}
    with pytest.raises(felix.FinalError, match="publish the key again without a condition"):
        client.get("seats", MOVING_KEY)
    publisher.publish("ann", key=MOVING_KEY)
    assert client.get("seats", MOVING_KEY).value == b"ann"


def test_an_entry_tells_that_the_ring_may_have_evicted_its_key(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("seats", {"class": "memory", "ringBytes": 1 << 20, "slowSubscriber": {"windowBytes": 1 << 19}})
    publisher = client.publisher("seats")
    assert not client.get("seats", "12A").after_gap
    publisher.publish("ann", key="12A")
    for _ in range(30):
        publisher.publish(bytes(50_000), key="busy")
    entries = [client.get("seats", key) for key in ("12A", "busy")]
    assert [(entry.value is None, entry.after_gap) for entry in entries] == [(True, True), (False, False)]


def test_no_condition_outlasts_the_growth_of_a_stream_with_kafkas_partitioner(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("seats", COMPACTED | {"partitioner": "kafka"})
    publisher, keys = client.publisher("seats"), [str(key) for key in range(8)]
    for key in keys:
        count_up(client, publisher, key)
    versions = {key: client.get("seats", key).version for key in keys}
    broker.admin(timeout=120).update_stream("seats", shards=2)
    for key, version in versions.items():
        with pytest.raises(felix.FinalError, match="one shard or `partitioner: felix`"):
            publisher.publish("2", key=key, if_unchanged=version)
    publisher.publish("2", key=keys[0])
    assert [client.get("seats", key).value for key in keys] == [b"2"] + [b"1"] * 7


def keys_that_return(broker: Broker, client: felix.Client, spec: dict[str, object]) -> list[str]:
    """Grows the stream `seats` from 2 to 3 to 5 shards. The keys have "1" in their present shard, and then got "2" in shard 2."""
    broker.put_stream("seats", spec | {"shards": 2, "partitioner": "kafka", "retention": {"bytes": 1 << 20}})
    publisher, keys = client.publisher("seats"), [str(key) for key in range(60)]
    first = {key: publisher.publish("1", key=key).shard for key in keys}
    broker.admin(timeout=120).update_stream("seats", shards=3)
    away = [key for key in keys if publisher.publish("2", key=key).shard == 2]
    broker.admin(timeout=120).update_stream("seats", shards=5)
    broker.put_stream("probe", {"shards": 5, "partitioner": "kafka"})
    probe = client.publisher("probe")
    return [key for key in away if probe.publish("", key=key).shard == first[key]]


def fill_shard_2(publisher: felix.Publisher) -> None:
    filler = next(f"f{number}" for number in range(60) if publisher.publish("", key=f"f{number}").shard == 2)
    for ack in [publisher.send(bytes(50_000), key=filler) for _ in range(20)]:
        ack.result()


def test_compaction_keeps_the_order_of_a_key_that_has_returned_to_its_shard(broker: Broker, client: felix.Client) -> None:
    key = keys_that_return(broker, client, COMPACTED)[0]
    publisher = client.publisher("seats")

    def fill_until_compacted() -> bool:
        fill_shard_2(publisher)
        shard = json.loads(broker.request("GET", "streams/seats/shards"))["shards"][2]
        # Less than half of what was written is left, so the key's record is only in a snapshot.
        return bool(shard["nextOffset"] > 200 and shard["bytes"] < 4 << 20)

    until(fill_until_compacted)
    assert client.get("seats", key).value == client.table("seats")[key] == b"2"


def test_no_old_value_comes_back_for_a_key_that_has_returned_to_its_shard(broker: Broker, client: felix.Client) -> None:
    key = keys_that_return(broker, client, {"class": "durable"})[0]
    publisher = client.publisher("seats")
    assert client.get("seats", key).value == client.table("seats")[key] == b"2"

    def fill_and_read() -> None:
        fill_shard_2(publisher)
        assert client.get("seats", key).value == b"2"

    with pytest.raises(felix.FinalError, match="publish the key again"):
        until(fill_and_read)
    with pytest.raises(felix.FinalError, match="needs a compacted stream"):
        client.table("seats")
    publisher.publish("3", key=key)
    assert client.get("seats", key).value == b"3"


def damage(broker: Broker, value: bytes) -> None:
    broker.stop()
    for path in (broker.folder / "felix-data/logs").rglob("*"):
        if path.is_file() and (at := path.read_bytes().find(value)) >= 0:
            with path.open("r+b") as file:
                file.seek(at)
                file.write(b"B")
    broker.start()


def test_an_entry_tells_of_lost_records_in_a_former_shard(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("accounts", COMPACTED)
    with client.publisher("accounts") as publisher:
        for value in ("balance=100", "balance=000"):
            publisher.publish(value, key=MOVING_KEY)
        publisher.publish("1", key="bob")
    broker.admin(timeout=120).update_stream("accounts", shards=2)
    damage(broker, b"balance=000")
    for entry in (client.get("accounts", MOVING_KEY), client.table("accounts").entry(MOVING_KEY)):
        assert (entry.value, entry.after_gap) == (b"balance=100", True)


def test_an_entry_tells_that_later_records_are_lost(
    broker: Broker, client: felix.Client, caplog: pytest.LogCaptureFixture
) -> None:
    broker.put_stream("accounts", COMPACTED)
    with client.publisher("accounts") as publisher:
        first = publisher.publish("balance=100", key="ann")
        for value, key in [("balance=000", "ann"), ("1", "bob")]:
            publisher.publish(value, key=key)
    damage(broker, b"balance=000")
    ann, publisher = client.get("accounts", "ann"), client.publisher("accounts")
    assert (ann.value, ann.after_gap, client.table("accounts").entry("ann").after_gap) == (b"balance=100", True, True)
    assert [client.get("accounts", key).after_gap for key in ("bob", "missing")] == [False, True]
    until(lambda: "a get has passed lost records" in caplog.text)
    with pytest.raises(felix.VersionExpiredError):
        publisher.publish("balance=050", key="ann", if_unchanged=first.version)
    publisher.publish("balance=000", key="ann", if_unchanged=ann.version)
    assert not client.get("accounts", "ann").after_gap
    table = client.table("accounts")
    assert [table.entry(key).after_gap for key in ("ann", "bob", "missing")] == [False, False, True]


async def test_asyncio_does_the_same(broker: Broker) -> None:
    broker.put_stream("seats", COMPACTED)
    async with broker.aio_client() as client, client.publisher("seats") as publisher, client.table("seats") as table:
        free = await client.get("seats", "12A")
        receipt = await publisher.publish("ann", key="12A", if_unchanged=free.version)
        with pytest.raises(felix.ConflictError):
            await (await publisher.send_deletion("12A", if_unchanged=free.version))
        receipt = await publisher.publish_batch([None, "bob"], key="12A", if_unchanged=receipt.version)
        await table.wait_until_current()
        assert table.entry("12A") == felix.Entry(b"bob", receipt.version)
