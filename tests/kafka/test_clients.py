"""Each client produces, shares a topic between two members, commits and resumes: with TLS alone, and with a token."""

from operator import itemgetter
from pathlib import Path

import pytest
from confluent_kafka import ConsumerGroupState, KafkaError, KafkaException
from confluent_kafka.admin import AdminClient

from brokers import DEADLINE_SECONDS, Brokers, wait_for
from clients import PLATFORMATIC, SHARDS, Driver, Member, librdkafka_settings, tail

QUICK = ["librdkafka", "aiokafka"]
OTHERS = ["kafka-python", "java-3", "java-4", "franz-go", "sarama", "kafka-go", "kafkajs", *PLATFORMATIC]
FIRST, SECOND = range(500), range(500, 1000)
# The first group creates the stream of the groups, whose leader may still change. librdkafka's admin client does not retry these.
NO_COORDINATOR_YET = (KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_NOT_AVAILABLE, KafkaError.COORDINATOR_LOAD_IN_PROGRESS)


@pytest.mark.parametrize("client", [*QUICK, *(pytest.param(client, marks=pytest.mark.long) for client in OTHERS)])
def test_members_share_commit_and_resume(client: str, brokers: Brokers, topic: str, tmp_path: Path) -> None:
    driver = Driver(client, brokers, topic)
    with driver.member(tmp_path / "one") as one, driver.member(tmp_path / "other") as other:
        wait_for_two_members(driver, one, other)
        driver.produce(FIRST)
        expect_records(driver, FIRST, one, other)
        wait_for("the commits", lambda: has_no_lag(driver))
    partitions = [{partition for partition, _ in member.records()} for member in (one, other)]
    assert [len(own) for own in partitions] == [SHARDS // 2] * 2
    assert partitions[0].isdisjoint(partitions[1])

    driver.produce(SECOND)
    with driver.member(tmp_path / "next") as successor:
        expect_records(driver, SECOND, successor)


@pytest.mark.long
@pytest.mark.parametrize("client", QUICK + OTHERS)
def test_a_token_gives_access(client: str, closed: tuple[Brokers, str], tmp_path: Path) -> None:
    brokers, token = closed
    rule = {"serviceAccount": "shop/checkout", "may": ["publish", "subscribe"]}
    brokers.create_stream(client, {"class": "quorum", "shards": SHARDS, "partitioner": "kafka", "access": [rule]})
    driver = Driver(client, brokers, client, token)
    driver.produce(FIRST)
    with driver.member(tmp_path / "member") as member:
        expect_records(driver, FIRST, member)
        wait_for("the commits", lambda: has_no_lag(driver))


def wait_for_two_members(driver: Driver, *members: Member) -> None:
    """Until both have partitions. A later rebalance could repeat records."""
    admin = AdminClient(librdkafka_settings(driver.brokers))

    def is_shared() -> bool:
        assert all(member.process.poll() is None for member in members), "a consumer has ended"
        try:
            group = admin.describe_consumer_groups([driver.topic], request_timeout=DEADLINE_SECONDS)[driver.topic].result()
        except KafkaException as error:
            if error.args[0].code() in NO_COORDINATOR_YET:
                return False
            raise
        shares = [len(member.assignment.topic_partitions) for member in group.members]
        return bool(group.state == ConsumerGroupState.STABLE and shares == [SHARDS // 2] * 2)

    wait_for("two members", is_shared)


def expect_records(driver: Driver, values: range, *members: Member) -> None:
    """Together they get just these, as `felix tail` does. A producer without idempotence may have stored some twice."""

    def received() -> list[tuple[int, int]]:
        return [record for member in members for record in member.records()]

    wait_for("the records", lambda: set(values) <= {value for _, value in received()})
    records = tail(driver.brokers, driver.topic, driver.token)
    assert all(record["key"] == record["value"] for record in records)
    stored = [(record["shard"], int(record["value"])) for record in records if int(record["value"]) in values]
    wait_for("the repeated records", lambda: len(received()) >= len(stored))
    assert sorted(received(), key=itemgetter(0)) == sorted(stored, key=itemgetter(0))


def has_no_lag(driver: Driver) -> bool:
    groups = driver.brokers.call("GET", f"streams/{driver.topic}/groups")["groups"]
    return [(group["name"], group["lag"], len(group["shards"])) for group in groups] == [(f"kafka:{driver.topic}", 0, SHARDS)]
