"""Readers that wait for the transaction of a Kafka producer say so. Gets and conditions wait only for its keys."""

import contextlib
import functools
import socket
from collections.abc import Callable, Iterator
from pathlib import Path

import felix
import felix.aio
import pytest
from confluent_kafka import Producer

from real_broker import Broker, until

REASON = "readers of shard 0 of prices wait for a transaction"


@pytest.fixture
def transaction(tmp_path: Path) -> Iterator[tuple[Broker, Producer]]:
    """A broker with an open transaction in the stream `prices`, and its producer."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    broker = Broker(tmp_path, "--kafka-bind", address, "--kafka-plaintext")
    with broker:
        broker.put_stream("prices", {"class": "durable", "compaction": {}})
        producer = Producer({"bootstrap.servers": address, "transactional.id": "importer", "transaction.timeout.ms": 600_000})
        producer.init_transactions()
        producer.begin_transaction()
        producer.produce("prices", "3", key="tea")
        producer.flush()
        yield broker, producer


@pytest.fixture
def broker(transaction: tuple[Broker, Producer]) -> Broker:
    return transaction[0]


def names_the_reason(read: Callable[..., object]) -> bool:
    with pytest.raises(felix.WaitTimeoutError) as raised:
        read(timeout=0.3)
    return REASON in str(raised.value)


async def test_timeouts_the_state_and_the_log_name_the_transaction(
    broker: Broker, client: felix.Client, caplog: pytest.LogCaptureFixture
) -> None:
    until(lambda: names_the_reason(functools.partial(client.table, "prices")))
    with client.subscribe("prices") as subscription:
        until(lambda: names_the_reason(subscription.receive))
    assert client.state().waiting_for_transactions == {}

    async with felix.aio.Client(broker.address, ca_file=broker.ca_file) as other:
        message = ""
        while REASON not in message:
            with pytest.raises(felix.WaitTimeoutError) as raised:
                await other.table("prices", timeout=0.3)
            message = str(raised.value)

    with client.member("prices", "workers", start="latest") as member:
        until(lambda: names_the_reason(member.receive))
        assert client.state().waiting_for_transactions == {"prices": [0]}
        until(lambda: REASON in caplog.text)


@pytest.mark.parametrize("commits", [True, False])
def test_a_transaction_changes_its_keys_only_if_it_commits(
    transaction: tuple[Broker, Producer], client: felix.Client, commits: bool
) -> None:
    publisher = client.publisher("prices")
    other = client.get("prices", "beer")
    publisher.publish("4", key="beer", if_unchanged=other.version)
    assert client.get("prices", "beer").value == b"4"
    with pytest.raises(felix.WaitTimeoutError):
        client.get("prices", "tea", timeout=0.3)

    # If each of these waited its whole second, or the acks waited for the last, they would outlast the delivery timeout.
    empty = client.subscribe("prices", start="earliest").version("tea")
    hasty = transaction[0].client(delivery_timeout=20).publisher("prices")
    acks = [hasty.send("2", key="tea", if_unchanged=empty) for _ in range(30)]
    hasty.publish("5", key="beer")
    for ack in acks:
        with pytest.raises(felix.RetryError, match="ConditionUndecided"):
            ack.result()

    (transaction[1].commit_transaction if commits else transaction[1].abort_transaction)()
    assert client.get("prices", "tea").value == (b"3" if commits else None)
    with pytest.raises(felix.ConflictError) if commits else contextlib.nullcontext():
        publisher.publish("2", key="tea", if_unchanged=empty)


def test_no_claim_wins_over_a_key_that_librdkafka_has_placed(transaction: tuple[Broker, Producer], client: felix.Client) -> None:
    broker, producer = transaction
    broker.put_stream("seats", {"class": "durable", "partitioner": "kafka", "shards": 3, "compaction": {}})
    publisher, keys = client.publisher("seats"), [f"seat-{number}" for number in range(12)]
    for key in keys:
        publisher.publish("free", key=key)
        producer.produce("seats", "ann", key=key)
    producer.commit_transaction()
    seats = client.table("seats")
    for key in keys:
        entry = client.get("seats", key)
        assert entry.value == seats[key] == b"ann"
        with pytest.raises(felix.FinalError, match="ConditionsNotAllowed"):
            publisher.publish("bob", key=key, if_unchanged=entry.version)
