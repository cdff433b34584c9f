"""Java, librdkafka and franz-go with group.protocol=consumer. `History` checks holders and records throughout."""

import signal
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from brokers import DEADLINE_SECONDS, running, wait_for
from clients import felix, felix_program, java, run
from group_members import GROUP, Group, History

CLIENTS = ["java", "librdkafka", "franz-go"]
TOPIC = "orders"


@pytest.fixture
def group(tmp_path: Path) -> Iterator[Group]:
    with running(felix_program("felix-broker"), tmp_path, flags=["--kafka-plaintext"]) as brokers, Group(brokers) as members:
        members.put_topic(TOPIC, 6)
        yield members


def protocol_of(group: Group) -> str:
    admin = AdminClient({"bootstrap.servers": group.brokers.bootstrap()})
    return str(admin.describe_consumer_groups([GROUP], request_timeout=DEADLINE_SECONDS)[GROUP].result().type.name.lower())


def kill_coordinator(group: Group) -> None:
    """It starts again at once."""
    group.brokers.start(group.brokers.leader("__kafka_groups"))
    group.brokers.wait_until_serving()


@pytest.mark.parametrize("fault", ["b assigned orders 0", "b read orders 0 1", "a read orders 0 2"])
def test_the_history_shows_a_second_holder_and_a_skipped_record(fault: str) -> None:
    with pytest.raises(AssertionError, match=fault):
        History(["a assigned orders 0", "a read orders 0 0", fault])


@pytest.mark.long
def test_members_and_coordinators_are_killed(group: Group) -> None:
    for name, client in zip("abc", CLIENTS, strict=True):
        group.start(name, client, TOPIC)
    before = group.settle(a=2, b=2, c=2)
    kill_coordinator(group)
    assert group.settle(a=2, b=2, c=2).revocations == before.revocations

    for name, client in zip("def", CLIENTS, strict=True):
        group.start(name, client, TOPIC)
    group.wait_until("a rebalance", lambda history: history.revocations != before.revocations)
    kill_coordinator(group)
    before = group.settle(a=1, b=1, c=1, d=1, e=1, f=1)

    for name in "abc":
        group.stop(name, signal.SIGKILL)
    kill_coordinator(group)
    # The others read on while the sessions of the killed ones run out, and give up nothing.
    kept = [partition for partition, holder in before.holders.items() if holder in "def"]
    group.wait_until("records", lambda history: all(history.read[each] > before.read[each] + 20 for each in kept))
    assert group.settle(d=2, e=2, f=2).revocations == before.revocations

    tool = [
        *java(),
        "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
        "--bootstrap-server",
        group.brokers.bootstrap(),
    ]
    assert run([*tool, "--describe", "--group", GROUP, "--state"]).split()[-3:] == ["uniform", "Stable", "3"]
    assert felix(group.brokers, "groups", TOPIC).splitlines()[1].split()[:3] == [f"kafka:{GROUP}", "kafka", "3"]


@pytest.mark.long
@pytest.mark.parametrize("client", CLIENTS)
def test_static_members_with_a_pattern_follow_their_topics_in_ranges(client: str, group: Group) -> None:
    def start(name: str) -> None:
        group.start(name, client, "^orders.*", assignor="range", instance=name)

    group.brokers.create_stream("old-orders", {})
    start("a")
    start("b")
    group.settle(a=3, b=3)
    group.put_topic(TOPIC, 8)
    group.put_topic("orders-eu", 8)
    expected = {(topic, index): "ab"[index // 4] for topic in (TOPIC, "orders-eu") for index in range(8)}
    group.wait_until("the ranges", lambda history: history.holders == expected)
    before = group.settle(a=8, b=8)

    group.stop("a")
    start("a")
    after = group.settle(a=8, b=8)
    assert (after.holders, after.revocations["b"]) == (expected, before.revocations["b"])


@pytest.mark.long
@pytest.mark.parametrize("client", CLIENTS)
def test_a_group_rolls_to_the_new_protocol_and_back(client: str, group: Group) -> None:
    def has_waited(api: str) -> bool:
        metrics = "".join(metrics_of(group, number) for number in group.brokers.numbers)
        return f'api="{api}",error="CoordinatorLoadInProgress"' in metrics

    def roll(old: str, new: str, protocol: str, api: str) -> None:
        group.start(new[0], client, TOPIC, protocol=protocol)
        group.wait_until("the first try to join", lambda _: has_waited(api))
        group.stop(old[0])
        group.settle(**{old[1]: 6})
        group.start(new[1], client, TOPIC, protocol=protocol)
        group.stop(old[1])
        history = group.settle(**dict.fromkeys(new, 3))
        assert protocol_of(group) == protocol
        assert history.repeats == 0

    for name in "ab":
        group.start(name, client, TOPIC, protocol="classic")
    group.settle(a=3, b=3)
    roll("ab", "cd", "consumer", "ConsumerGroupHeartbeat")
    roll("cd", "ef", "classic", "JoinGroup")


@pytest.mark.long
@pytest.mark.parametrize("client", CLIENTS)
def test_a_running_member_goes_on_at_the_restored_offsets(client: str, group: Group, tmp_path: Path) -> None:
    (tmp_path / "store").mkdir()
    url = f"file://{tmp_path}/store"
    group.start("a", client, TOPIC)
    group.settle(a=6)
    records = group.flush()
    wait_for("all records", lambda: group.history().read.total() == records)
    group.stop("a")
    felix(group.brokers, "groups", "reset", TOPIC, f"kafka:{GROUP}", "--to", "earliest", "--yes")
    felix(group.brokers, "backup", url)
    group.start("b", client, TOPIC)
    wait_for("the second reading", lambda: group.history().repeats == records)
    felix(group.brokers, "streams", "delete", TOPIC, "--yes")
    felix(group.brokers, "restore", url)
    wait_for("the restored records", lambda: group.history().repeats >= 2 * records)


def metrics_of(group: Group, number: int) -> str:
    with closing(HTTPConnection(group.brokers.address(number, "metrics"), timeout=DEADLINE_SECONDS)) as connection:
        connection.request("GET", "/metrics")
        return connection.getresponse().read().decode()
