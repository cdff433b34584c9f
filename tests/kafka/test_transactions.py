"""Each client commits, aborts and is fenced, and reads a log that ends with an abort."""

from pathlib import Path

import pytest

from brokers import Brokers, wait_for
from clients import Driver, librdkafka_settings, run, tail
from transactors import PRODUCERS, committed_offset, librdkafka_and, transactor


def sends(start: int) -> list[str]:
    """Ten values, which go to several partitions."""
    return [f"send {value}" for value in range(start, start + 10)]


@pytest.mark.parametrize("client", librdkafka_and(*PRODUCERS))
def test_a_producer_commits_aborts_and_is_fenced(client: str, brokers: Brokers, topic: str) -> None:
    with transactor(client, brokers.bootstrap(), topic, brokers.ca) as former:
        former.do("begin", *sends(100), "offset 1", "abort")
        former.do("begin", *sends(0), "offset 2", "commit")
        former.do("begin", *sends(200), "offset 3")
        with transactor(client, brokers.bootstrap(), topic, brokers.ca) as successor:
            successor.do("begin", *sends(10))
            assert former.attempt("commit"), "the former producer is not fenced"
            successor.do("commit")

    def values() -> list[int]:
        return sorted(int(record["value"]) for record in tail(brokers, topic))

    wait_for("the committed records", lambda: len(values()) >= 20)
    assert values() == list(range(20))
    assert committed_offset(librdkafka_settings(brokers), topic) == 2


@pytest.mark.long
@pytest.mark.parametrize("client", [*PRODUCERS, "kafka-go"])
def test_a_consumer_passes_an_abort_at_the_end(
    client: str, brokers: Brokers, topic: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KAFKA_READ_COMMITTED", "1")
    with transactor("librdkafka", brokers.bootstrap(), topic, brokers.ca) as producer:
        producer.do("begin", *sends(100), "abort", "begin", *sends(0), "commit", "begin", *sends(200), "abort")
        with Driver(client, brokers, topic).member(tmp_path / "member") as member:
            wait_for("the first transaction", lambda: len(member.records()) >= 10)
            producer.do("begin", *sends(300), "abort", "begin", *sends(10), "commit")
            wait_for("the last transaction", lambda: len(member.records()) >= 20)
    assert sorted(value for _, value in member.records()) == list(range(20))


@pytest.mark.long
@pytest.mark.parametrize("client", ["java-3", "java-4"])
def test_java_aborts_after_a_timeout_and_goes_on(
    client: str, brokers: Brokers, topic: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The program notices the timeout in a partition of the transaction, in another one, in its commit, or not at all."""
    monkeypatch.setenv("KAFKA_TRANSACTION_TIMEOUT_MS", "8000")
    late_calls: list[list[str]] = [["send 100"], ["send 101"], ["send 102"], ["queue 100", "commit"], []]
    with transactor(client, brokers.bootstrap(), topic, brokers.ca) as producer:
        for number, calls in enumerate(late_calls):
            producer.do("begin", "send 100")
            wait_for(
                "the timeout", lambda: all(each["id"] != topic for each in brokers.call("GET", "transactions")["transactions"])
            )
            assert not calls or producer.attempt(*calls)
            producer.do("abort", "begin", *sends(10 * number), "commit")
    assert sorted(int(record["value"]) for record in tail(brokers, topic)) == list(range(10 * len(late_calls)))


@pytest.mark.long
def test_kafkajs_stores_records_without_keys_once_after_an_abort(brokers: Brokers, topic: str) -> None:
    """At a retry, it would send them to other partitions."""
    with transactor("kafkajs", brokers.bootstrap(), topic, brokers.ca) as producer:
        producer.do("begin", *sends(100), "abort", "begin", "queue 0", "queue 1", "queue 2", "commit")
        producer.do("begin", "queue 3", "queue 4", "commit")
    assert sorted(int(record["value"]) for record in tail(brokers, topic)) == list(range(5))


@pytest.mark.long
def test_kcat_reaches_the_end_behind_an_abort(brokers: Brokers, topic: str) -> None:
    with transactor("librdkafka", brokers.bootstrap(), topic, brokers.ca) as producer:
        # The last transaction begins only when the partitions know the end of the one before it.
        producer.do("begin", *sends(0), "commit", "begin", *sends(10), "abort", "begin", "offset 1", "commit")
    kcat = ["kcat", *(f"-X{name}={value}" for name, value in librdkafka_settings(brokers).items()), "-C", "-t", topic, "-e"]
    assert sorted(map(int, run(kcat).split())) == list(range(10))
    assert sorted(map(int, run([*kcat, "-Xisolation.level=read_uncommitted"]).split())) == list(range(20))
