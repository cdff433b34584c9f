"""The settings of a group meet those of Kafka's clients, those of other members, and its stream's owner."""

import json

import felix
import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
)

from real_broker import Broker, until


@pytest.fixture(autouse=True)
def _streams(broker: Broker) -> None:
    for name in ("jobs", "dead", "other"):
        broker.put_stream(name, {"class": "durable"})


def set_in_kafka(broker: Broker, settings: dict[str, str]) -> None:
    entries = [ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET) for name, value in settings.items()]
    kafka = AdminClient({"bootstrap.servers": broker.kafka_address})
    (altered,) = kafka.incremental_alter_configs(
        [ConfigResource(ResourceType.GROUP, "workers", incremental_configs=entries)]
    ).values()
    altered.result()


def attempts(member: felix.Member, count: int) -> list[int]:
    jobs = []
    for _ in range(count):
        jobs.append(member.receive())
        jobs[-1].nack(0, reason="no iban")
    return [job.attempt for job in jobs]


def test_a_limit_of_kafka_drops_no_job_of_a_member(broker: Broker, client: felix.Client) -> None:
    set_in_kafka(broker, {"share.delivery.count.limit": "2"})
    client.publisher("jobs").publish("x")
    assert attempts(client.member("jobs", "workers"), 4) == [1, 2, 3, 4]


@pytest.mark.parametrize("may_publish", [True, False])
def test_a_topic_of_kafka_takes_only_the_letters_of_a_member_that_may_publish_there(broker: Broker, may_publish: bool) -> None:
    set_in_kafka(broker, {"share.delivery.count.limit": "2", "errors.deadletterqueue.topic.name": "dead"})
    rules: list[dict[str, object]] = [{"user": "password:shop", "may": ["publish", "subscribe"], "prefix": "jobs"}]
    rules.append({"user": "password:shop", "may": ["publish", "read"] if may_publish else ["read"], "prefix": "dead"})
    broker.ask_for_password("shop", "a password for the shop", rules)
    with broker.client(username="shop", password="a password for the shop") as client:
        client.publisher("jobs").publish("salary")
        attempts(client.member("jobs", "workers"), 2 if may_publish else 4)
        if may_publish:
            assert client.subscribe("dead", start="earliest").receive().value == b"salary"
        else:
            assert list(client.subscribe("dead", until_end=True)) == []


def test_a_late_dead_letter_has_the_last_error(broker: Broker, client: felix.Client) -> None:
    client.publisher("jobs").publish("x")
    with client.member("jobs", "workers") as member:
        attempts(member, 2)
    broker.admin().update_group("jobs", "workers", dead_letters="dead", max_attempts=2)
    with client.member("jobs", "workers") as member, pytest.raises(felix.WaitTimeoutError):
        member.receive(timeout=1)
    (letter,) = [value for _, value in client.subscribe("dead", start="earliest").receive().headers]
    assert json.loads(letter)["reason"] == "no iban"


def test_a_refused_member_changes_no_settings(broker: Broker, client: felix.Client) -> None:
    client.member("jobs", "workers", dead_letters="dead", max_attempts=5)
    with pytest.raises(felix.FinalError):
        client.member("jobs", "workers", ordered=True, dead_letters="other", max_attempts=1)
    (group,) = broker.admin().groups("jobs")
    assert group.settings is not None
    assert (group.settings.dead_letters, group.settings.max_attempts) == ("dead", 5)


def test_an_owner_cannot_end_the_dead_letters_of_members_by_accident(broker: Broker, client: felix.Client) -> None:
    client.member("jobs", "workers", dead_letters="dead", max_attempts=2)
    with pytest.raises(AssertionError, match="declare the same values"):
        broker.put("streams/jobs/groups", {"owner": "tests", "groups": {"workers": {}}})
    broker.put("streams/jobs/groups", {"owner": "tests", "groups": {"workers": {"deadLetters": "dead", "maxAttempts": 2}}})


def test_a_declared_group_goes_on_where_the_consumer_group_stopped(broker: Broker, client: felix.Client) -> None:
    publisher, admin = client.publisher("jobs"), broker.admin()
    for value in "abc":
        publisher.publish(value)
    for name in ("by-command", "by-owner", "from-earliest"):
        consumer = Consumer({"bootstrap.servers": broker.kafka_address, "group.id": name})
        consumer.commit(offsets=[TopicPartition("jobs", 0, 2)], asynchronous=False)
        consumer.close()
    admin.create_group("jobs", "by-command")
    admin.create_group("jobs", "from-earliest", start="earliest")
    broker.put("streams/jobs/groups", {"owner": "tests", "groups": {"by-owner": {}}})
    for name, first in [("by-command", b"c"), ("by-owner", b"c"), ("from-earliest", b"a")]:
        with client.member("jobs", name) as member, member.receive() as job:
            assert job.record.value == first, name


def test_a_group_whose_keys_all_fail_says_so(broker: Broker, client: felix.Client) -> None:
    publisher = client.publisher("jobs")
    for _ in range(5):
        publisher.publish("x", key="a")
    member = client.member("jobs", "workers", ordered=True, keys_at_once=4)

    def has_stopped() -> bool:
        member.receive().nack(0.2)
        (group,) = json.loads(broker.request("GET", "streams/jobs/groups"))["groups"]
        return bool(group["shards"][0].get("stopped") == "retries")

    until(has_stopped)
