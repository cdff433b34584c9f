"""Everything that is open, stopped or saved goes on when its stream gets more shards."""

import asyncio
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from typing import Literal

import felix
import pytest

from real_broker import Broker

KEYS = 50


@pytest.fixture
def admin(broker: Broker) -> felix.Admin:
    admin = broker.admin(timeout=120)
    admin.create_stream("visits", stream_class="durable")
    return admin


def publish(publisher: felix.Publisher, numbers: range) -> None:
    for number in numbers:
        publisher.send(str(number), key=str(number % KEYS))
    publisher.flush()


def publish_through_growths(admin: felix.Admin, publisher: felix.Publisher) -> None:
    """Publishes the numbers below 300."""
    for first, shards in [(0, 1), (100, 2), (200, 6)]:
        admin.update_stream("visits", shards=shards)
        publish(publisher, range(first, first + 100))


def assert_in_key_order(records: Iterable[felix.Record], expected: range) -> None:
    numbers = [int(record.value) for record in islice(records, len(expected))]
    assert sorted(numbers, key=lambda number: number % KEYS) == sorted(expected, key=lambda number: number % KEYS)


def acknowledged(member: felix.Member) -> Iterator[felix.Record]:
    for job in member:
        job.ack()
        yield job.record


def test_stopped_readers_get_each_key_in_order(admin: felix.Admin, client: felix.Client) -> None:
    with client.subscribe("visits", name="audit") as named:
        position = named.position()
    client.member("visits", "ledger", ordered=True).close()
    publish_through_growths(admin, client.publisher("visits"))

    resumed = client.subscribe("visits", resume=position)
    assert client.state().waiting_for_parents == {"visits": {1: 0, 2: 0, 3: 1, 4: 0, 5: 1}}
    assert_in_key_order(resumed, range(300))
    for key in range(10):
        assert_in_key_order(client.subscribe("visits", resume=position, keys=[str(key)]), range(key, 300, KEYS))
    assert_in_key_order(client.subscribe("visits", name="audit"), range(300))
    with client.member("visits", "ledger", ordered=True, session_timeout=60) as member:
        assert_in_key_order(acknowledged(member), range(300))
    assert client.subscribe("visits", shard=5, start="earliest").receive().shard == 5


def test_open_readers_follow_and_commit_in_added_shards(admin: felix.Admin, client: felix.Client) -> None:
    named = client.subscribe("visits", name="audit")
    with client.member("visits", "mailers", session_timeout=60) as member:
        publish_through_growths(admin, client.publisher("visits"))
        assert sorted(int(record.value) for record in islice(acknowledged(member), 300)) == list(range(300))
    assert_in_key_order(named, range(300))
    named.commit()
    assert list(client.subscribe("visits", resume=named.position(), until_end=True)) == []
    assert list(client.subscribe("visits", name="audit", until_end=True)) == []


def test_the_last_records_of_a_key_that_has_moved_have_no_hole(admin: felix.Admin, client: felix.Client) -> None:
    publish_through_growths(admin, client.publisher("visits"))
    for key in range(10):
        for last in (1, 3, 6):
            numbers = [int(record.value) for record in client.subscribe("visits", keys=[str(key)], last=last, until_end=True)]
            assert numbers == list(range(numbers[0], 300, KEYS))
            assert last <= len(numbers) <= 2 * last


def test_a_reading_to_the_end_takes_no_later_records(admin: felix.Admin, client: felix.Client) -> None:
    publisher = client.publisher("visits")
    for _ in range(20):
        publisher.publish(bytes(50_000))
    reading = client.subscribe("visits", start="earliest", until_end=True)
    publish_through_growths(admin, publisher)
    assert len(list(reading)) == 20
    assert_in_key_order(client.subscribe("visits", resume=reading.position()), range(300))


def test_a_publisher_that_learns_of_growths_while_it_closes_delivers_all(admin: felix.Admin, client: felix.Client) -> None:
    with client.publisher("visits", linger=1) as publisher:
        admin.update_stream("visits", shards=2)
        admin.update_stream("visits", shards=4)
        acks = [publisher.send("x", key=str(key)) for key in range(KEYS)]
    assert {ack.result(0).shard for ack in acks} == {0, 1, 2, 3}
    assert admin.create_stream("visits", stream_class="durable").shards == 4


def test_an_id_finds_its_shard_after_a_growth(admin: felix.Admin, client: felix.Client) -> None:
    early = client.publisher("visits")
    admin.update_stream("visits", shards=2)
    admin.update_stream("visits", shards=8)
    admin.update_stream("visits", deduplication_window=1000)
    for publisher, is_duplicate in [(early, False), (client.publisher("visits"), True)]:
        acks = [publisher.send("x", id=str(number)) for number in range(20)]
        assert {ack.result().duplicate for ack in acks} == {is_duplicate}


@pytest.mark.parametrize("partitioner", ["felix", "kafka"])
def test_a_table_has_the_latest_value_of_a_key_that_has_moved(
    admin: felix.Admin, client: felix.Client, partitioner: Literal["felix", "kafka"]
) -> None:
    admin.create_stream("menu", stream_class="durable", compacted=True, partitioner=partitioner)
    publisher, table = client.publisher("menu"), client.table("menu")
    for shards in (1, 2, 4):
        admin.update_stream("menu", shards=shards)
        for ack in [publisher.send(str(shards), key=str(key)) for key in range(KEYS)]:
            table.wait_for(ack.result())
    for key in range(10):
        table.wait_for(publisher.send_deletion(str(key)).result())
    for each in (table, client.table("menu")):
        assert (list(each.values()), each.partitioner_warning) == ([b"4"] * (KEYS - 10), None)


def test_dead_letters_are_published_and_redriven_across_growths(admin: felix.Admin, client: felix.Client) -> None:
    admin.create_stream("dead", stream_class="durable")
    with client.member("visits", "billing", session_timeout=60, dead_letters="dead", max_attempts=1) as member:
        admin.update_stream("dead", shards=3)
        publish_through_growths(admin, client.publisher("visits"))
        for job in islice(member, 300):
            job.reject("broken")
    admin.update_stream("dead", shards=6)
    assert [admin.redrive("visits", "billing", dead_letters="dead", client=client).redriven for _ in range(2)] == [300, 0]


def test_a_redrive_gives_no_job_to_the_former_shard_of_a_key(admin: felix.Admin, client: felix.Client) -> None:
    admin.create_stream("dead", stream_class="durable")
    with client.member(
        "visits", "ledger", ordered=True, keys_at_once=KEYS, session_timeout=60, dead_letters="dead", max_attempts=1
    ) as member:
        publish(client.publisher("visits"), range(KEYS))
        for job in islice(member, KEYS):
            job.reject("broken")
    admin.update_stream("visits", shards=2)
    publisher = client.publisher("visits")
    moved = sum(publisher.send("later", key=str(key)).result().shard for key in range(KEYS))
    assert 0 < moved < KEYS

    for dry_run in (True, False):
        result = admin.redrive("visits", "ledger", dead_letters="dead", client=client, dry_run=dry_run)
        assert (result.redriven, result.left) == (KEYS - moved, moved)
        assert sum("shard" in note and "its key" in note for note in result.notes) == moved
    for dry_run in (True, False):
        result = admin.redrive("visits", "ledger", dead_letters="dead", client=client, dry_run=dry_run, republish=True)
        assert (result.redriven, result.republished, result.left) == (0, moved, 0)


def test_a_memory_stream_needs_consent_and_its_readers_get_a_gap(admin: felix.Admin, client: felix.Client) -> None:
    gaps: list[felix.Gap] = []
    subscription = client.subscribe("orders", on_gap=gaps.append)
    with client.member("orders", "ledger", ordered=True, session_timeout=60, on_gap=lambda _: None) as member:
        with pytest.raises(felix.FinalError, match="discard_records=True"):
            admin.update_stream("orders", shards=3)
        admin.update_stream("orders", shards=3, discard_records=True)
        publish(client.publisher("orders"), range(100))
        assert_in_key_order(acknowledged(member), range(100))
    assert_in_key_order(subscription, range(100))
    assert [gap.shard for gap in gaps] == [0]


def test_requests_reach_the_added_shards(admin: felix.Admin, client: felix.Client) -> None:
    def respond() -> None:
        for job in responder:
            job.reply(str(job.record.shard))

    with ThreadPoolExecutor() as pool, client.responder("orders", session_timeout=60, on_gap=lambda _: None) as responder:
        pool.submit(respond)
        requester = client.requester("orders", timeout=60)
        admin.update_stream("orders", shards=3, discard_records=True)
        shards = set[bytes]()
        while shards != {b"0", b"1", b"2"}:
            shards.add(requester.request("which shard?"))


async def test_tasks_get_jobs_of_several_keys_but_one_of_each(broker: Broker) -> None:
    async with broker.aio_client() as client, client.publisher("orders") as publisher:
        for key in "aabc":
            await publisher.publish("x", key=key)
        async with client.member("orders", "ledger", start="earliest", ordered=True, keys_at_once=8) as member:
            jobs = await asyncio.gather(*(member.receive() for _ in range(3)))
            for job in jobs:
                job.ack()
            assert sorted(job.record.offset for job in jobs) == [0, 2, 3]
