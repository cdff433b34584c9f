"""With a large memory budget, the coordinator holds hundreds of thousands of offsets. It warns before its room is used up."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient

from brokers import Brokers, running, wait_for
from clients import felix_program, librdkafka_settings

TOPICS = [f"orders-of-the-warehouse-{number}" for number in range(16)]
PARTITIONS = 64
SPEC = {"class": "memory", "shards": PARTITIONS, "ringBytes": 1 << 16, "slowSubscriber": {"windowBytes": 1 << 16}}
# With it, a group takes 0.9 MiB. A debug build is slow with many offsets, but not with large ones.
LONG_METADATA = "m" * 800
LIMITS = (KafkaError.INVALID_COMMIT_OFFSET_SIZE, KafkaError.GROUP_MAX_SIZE_REACHED)


@pytest.fixture
def large(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Brokers]:
    with running(felix_program("felix-broker"), tmp_path, request.param, ["--memory-budget=4GiB"]) as brokers:
        for topic in TOPICS:
            brokers.call("PUT", f"streams/{topic}", {"owner": "test", "spec": SPEC})
        yield brokers


def commit(brokers: Brokers, groups: int, metadata: str = "") -> int:
    """Each group commits its number in all partitions. Returns how many have had room."""
    admin = AdminClient(librdkafka_settings(brokers) | {"log_level": 2})

    def attempt() -> str | None:
        offsets = [TopicPartition(topic, index, number, metadata) for topic in TOPICS for index in range(PARTITIONS)]
        [answer] = admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(str(number), offsets)]).values()
        try:
            errors = [each.error for each in answer.result().topic_partitions if each.error]
        except KafkaException as refusal:
            errors = [refusal.args[0]]
        if not errors:
            return "stored"
        return "full" if errors[0].code() in LIMITS else None

    for number in range(groups):
        if wait_for(f"the commit of group {number}", attempt) == "full":
            return number
    return groups


def flood_until_first_batches_are_removed(brokers: Brokers, stream: str) -> None:
    def is_removed() -> bool:
        assert commit(brokers, 1, LONG_METADATA) == 1
        return bool(brokers.shards(stream)[0].get("firstOffset", 0) > 40)

    wait_for("the retention", is_removed)


def expect_all_offsets(brokers: Brokers, count: int, number: int = 1) -> None:
    groups = brokers.call("GET", f"streams/{TOPICS[-1]}/groups", number=number)["groups"]
    positions = {group["name"]: [shard["position"] for shard in group["shards"]] for group in groups}
    assert positions == {f"kafka:{each}": [each] * PARTITIONS for each in range(count)}


@pytest.mark.long
@pytest.mark.parametrize("large", [1], indirect=True)
def test_one_broker_keeps_them_through_retention_and_a_kill(large: Brokers) -> None:
    """The groups have 307,200 offsets."""
    assert commit(large, 300) == 300
    flood_until_first_batches_are_removed(large, "__kafka_groups_durable")
    assert large.call("GET", "streams/__kafka_groups_durable")["stream"]["spec"]["retention"]["bytes"] == 64 << 20
    large.start(1)
    expect_all_offsets(large, 300)


@pytest.mark.long
@pytest.mark.parametrize("large", [3], indirect=True)
def test_a_replica_gets_them_in_a_raft_snapshot(large: Brokers) -> None:
    """The snapshot has 39 MiB."""
    assert commit(large, 15, LONG_METADATA) == 15
    large.kill(3)
    assert commit(large, 45, LONG_METADATA) == 45
    flood_until_first_batches_are_removed(large, "__kafka_groups")
    large.start(3)
    # Only the brokers 1 and 3 get this commit, so that 3 has to lead in the end.
    large.kill(2)
    assert commit(large, 1) == 1
    large.kill(1)
    large.start(2)
    expect_all_offsets(large, 45, number=3)


@pytest.mark.long
@pytest.mark.parametrize("large", [1], indirect=True)
def test_the_broker_warns_of_groups_that_fill_their_room(large: Brokers) -> None:
    """No budget gives them more than 80 MiB."""
    assert 45 < commit(large, 100, LONG_METADATA) < 100
    wait_for("the warning", lambda: "% of their room" in (large.folder / "1.log").read_text())
