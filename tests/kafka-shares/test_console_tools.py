"""kafka-console-share-consumer, kafka-share-groups and kafka-configs."""

import re
from pathlib import Path

import pytest

from brokers import Brokers
from clients import SHARDS, felix
from group_state import wait_for_no_lag
from share_workers import ShareGroup
from test_tools import Tools


@pytest.fixture
def tools(brokers: Brokers, tmp_path: Path) -> Tools:
    settings = tmp_path / "client.properties"
    settings.write_text(f"security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={brokers.ca}\n")
    return Tools(brokers, settings)


def share_groups(tools: Tools, arguments: str) -> str:
    """The tool exits with 0 after an error."""
    printed = tools("consumer.group.ShareGroupCommand", arguments)
    assert "Error:" not in printed
    return printed


def described(tools: Tools, group: str, arguments: str = "") -> list[list[str]]:
    lines = share_groups(tools, f"--describe --group {group} {arguments}").splitlines()
    return [line.split() for line in lines if line.startswith(group)]


def test_the_console_consumer_and_the_lag(brokers: Brokers, group: ShareGroup, tools: Tools) -> None:
    topic, jobs = group.topic, group.publish(count=100)
    printed = tools("consumer.ConsoleShareConsumer", f"--topic {topic} --group {topic} --max-messages {len(jobs)}")
    assert sorted(printed.split()) == sorted(jobs)
    wait_for_no_lag(brokers, topic)
    assert re.search(rf"^{topic}\s+shared\b", felix(brokers, "groups", topic), re.MULTILINE)
    assert re.search(rf"^{topic}\s+Empty$", share_groups(tools, "--list --state"), re.MULTILINE)
    rows = described(tools, topic)
    assert [(row[1], int(row[2]), int(row[4])) for row in rows] == [(topic, partition, 0) for partition in range(SHARDS)]
    group.publish(count=7)
    assert sum(int(row[4]) for row in described(tools, topic)) == 7


def test_a_group_with_workers_is_listed_and_described(group: ShareGroup, tools: Tools) -> None:
    topic = group.topic
    group.start("librdkafka")
    group.start("franz-go")
    group.wait_until("both workers", lambda history: group.send(count=SHARDS) and len(history.accepted_by()) == 2)
    assert topic in share_groups(tools, "--list").split()
    assert topic not in tools("consumer.group.ConsumerGroupCommand", "--list").split()
    [state] = described(tools, topic, "--state")
    assert state[-2:] == ["Stable", "2"]
    members = sorted(row[3:] for row in described(tools, topic, "--members"))
    partitions = f"{topic}:{','.join(map(str, range(SHARDS)))}"
    assert members == [[client, str(SHARDS), partitions] for client in ("kgo", "rdkafka")]


def test_kafka_configs_changes_a_group(group: ShareGroup, tools: Tools) -> None:
    tools("ConfigCommand", f"--alter --group {group.topic} --add-config share.delivery.count.limit=3")
    printed = tools("ConfigCommand", f"--describe --group {group.topic}")
    assert "share.delivery.count.limit=3" in printed
    assert "share.auto.offset.reset=earliest" in printed


def test_the_tool_creates_a_group_and_resets_it(group: ShareGroup, tools: Tools) -> None:
    topic, jobs = group.topic, group.publish(count=12)
    for position, lag in (("--to-latest", 0), ("--to-earliest", len(jobs))):
        share_groups(tools, f"--reset-offsets --group {topic} --topic {topic} {position} --execute")
        assert sum(int(row[4]) for row in described(tools, topic)) == lag
    printed = tools("consumer.ConsoleShareConsumer", f"--topic {topic} --group {topic} --max-messages {len(jobs)}")
    assert sorted(printed.split()) == sorted(jobs)
