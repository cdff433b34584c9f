"""Aborts end at once, with batches in flight and with a login, and no aborted record commits.

ABORTS sets their number, and `--capture=no` shows a row of the table in docs/internals/kafka.md for each client.
"""

import os
import time
import uuid

import pytest
from confluent_kafka import Producer

from brokers import DEADLINE_SECONDS, Brokers, wait_for
from clients import PLATFORMATIC, SHARDS, tail
from transactors import PRODUCERS, librdkafka_and, transactor

ABORTS = int(os.environ.get("ABORTS", "50"))
# @platformatic/kafka pauses for a second at each retry, and each abort costs one.
MOST_SLOW_ABORTS = 200
# A hang lasts until the transaction's timeout of a minute.
HANG_SECONDS = 30
RULE = {"serviceAccount": "shop/checkout", "may": ["publish", "subscribe"]}


def abort_often(client: str, brokers: Brokers, topic: str, token: str = "") -> None:
    longest, committed = 0.0, []
    aborts = min(ABORTS, MOST_SLOW_ABORTS) if client in PLATFORMATIC else ABORTS
    with transactor(client, brokers.bootstrap(), topic, brokers.ca) as producer:
        for number in range(1, aborts + 1):
            producer.do("begin", f"queue {-number}")
            # The abort meets the batch before, while and after it is sent.
            time.sleep(number % 12 / 1000)
            begun = time.monotonic()
            assert producer.attempt("abort", seconds=HANG_SECONDS) is None
            longest = max(longest, time.monotonic() - begun)
            if number % 5 == 0:
                producer.do("begin", f"send {number}", "commit")
                committed.append(number)

    def values() -> list[int]:
        return sorted(int(record["value"]) for record in tail(brokers, topic, token))

    wait_for("the committed records", lambda: set(committed) <= set(values()))
    assert values() == committed
    print(f"\n| {client} | {'SASL' if token else 'none'} | {aborts} aborts | longest {longest:.2f} s |")


@pytest.mark.parametrize("client", librdkafka_and(*PRODUCERS, *PLATFORMATIC))
def test_aborts_without_a_login(client: str, brokers: Brokers, topic: str) -> None:
    abort_often(client, brokers, topic)


def test_no_batch_of_librdkafka_overtakes_one_that_a_rate_limit_has_refused(brokers: Brokers) -> None:
    topic = f"throttled-{uuid.uuid4()}"
    brokers.create_stream(topic, {"class": "durable", "publishBytesPerSecond": 100_000})
    connection = {"bootstrap.servers": brokers.bootstrap(), "security.protocol": "SSL", "ssl.ca.location": str(brokers.ca)}
    producer = Producer({**connection, "transactional.id": topic, "batch.num.messages": 1, "request.timeout.ms": 1000})
    producer.init_transactions(DEADLINE_SECONDS)
    producer.begin_transaction()
    # This uses up the limit for longer than a request waits.
    producer.produce(topic, bytes(350_000))
    producer.flush(DEADLINE_SECONDS)
    producer.abort_transaction(DEADLINE_SECONDS)
    values = list("12345")
    producer.begin_transaction()
    for value in values:
        producer.produce(topic, value)
    producer.commit_transaction(DEADLINE_SECONDS)
    assert [record["value"] for record in wait_for("the commit", lambda: tail(brokers, topic))] == values


@pytest.mark.long
@pytest.mark.parametrize("client", [*PRODUCERS, *PLATFORMATIC])
def test_aborts_with_a_login(client: str, closed: tuple[Brokers, str], monkeypatch: pytest.MonkeyPatch) -> None:
    (brokers, token), topic = closed, f"aborts-{uuid.uuid4()}"
    brokers.create_stream(topic, {"class": "quorum", "shards": SHARDS, "partitioner": "kafka", "access": [RULE]})
    monkeypatch.setenv("KAFKA_TOKEN", token)
    abort_often(client, brokers, topic, token)


@pytest.mark.long
@pytest.mark.parametrize("client", ["java-3", "java-4"])
def test_java_goes_on_after_a_timeout_also_with_a_login(
    client: str, closed: tuple[Brokers, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    (brokers, token), topic = closed, f"timeout-{uuid.uuid4()}"
    brokers.create_stream(topic, {"class": "quorum", "access": [RULE]})
    monkeypatch.setenv("KAFKA_TOKEN", token)
    monkeypatch.setenv("KAFKA_TRANSACTION_TIMEOUT_MS", "8000")
    with transactor(client, brokers.bootstrap(), topic, brokers.ca) as producer:
        producer.do("begin", "send 1")
        wait_for("the timeout", lambda: all(each["id"] != topic for each in brokers.call("GET", "transactions")["transactions"]))
        assert producer.attempt("send 2")
        producer.do("abort", "begin", "send 3", "commit")
    assert [record["value"] for record in wait_for("the commit", lambda: tail(brokers, topic, token))] == ["3"]
