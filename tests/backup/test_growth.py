"""Backups and restores of a stream that gets more shards. Each key has one record in each round, whose value is its number."""

import json
import subprocess
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import TopicPartition

from brokers import DEADLINE_SECONDS, Brokers, running, wait_for
from clients import felix, felix_program
from stores import Store, ended, until_now
from test_kafka_groups import consumer
from test_lost_brokers import KEYS, RETRY, lose_volume, publish, table

NAME = ["--name=audit", "--from=earliest"]
ORDERED = ["--group=billing", "--ordered", "--from=earliest"]
SHARED = ["--group=workers", "--from=earliest"]
SAMPLE = Store(f"file://{Path(__file__).parents[1]}/released/backup-grown")
FAULTY_DISK = Path(__file__).parents[2] / "broker/server/tests/support/syncs.c"


@pytest.fixture
def store(tmp_path: Path) -> Store:
    (tmp_path / "store").mkdir()
    return Store(f"file://{tmp_path}/store")


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[Brokers]:
    with running(felix_program("felix-broker"), tmp_path / "broker", 1) as brokers:
        yield brokers


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Brokers]:
    with running(felix_program("felix-broker"), tmp_path / "cluster") as brokers:
        yield brokers


def described(brokers: Brokers, stream: str = "orders") -> Any:
    return brokers.call("GET", f"streams/{stream}")["stream"]


def grow(brokers: Brokers, shards: int) -> None:
    felix(brokers, "streams", "update", "orders", f"--shards={shards}", "--yes")
    wait_for("the cuts", lambda: None not in described(brokers)["growths"][-1]["cuts"])


def start_with_faulty_disk(brokers: Brokers, number: int) -> Path:
    """Returns the file that tells the broker's syncs what to do."""
    library, order = brokers.folder / "syncs.so", brokers.folder / "syncs"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, FAULTY_DISK], check=True)
    brokers.start(number, [f"LD_PRELOAD={library}", f"SYNCS_FILE={order}"])
    brokers.wait_until_serving()
    brokers.wait_for_preferred_leaders("orders")
    return order


def publish_round(brokers: Brokers, number: int) -> None:
    publish(brokers, "orders", str(number), KEYS)


def expect_rounds(brokers: Brokers, rounds: list[int], reader: list[str] | None = None, stream: str = "orders") -> None:
    """The reader gets these rounds next. Without one, they are all that the stream has."""
    flags = ["--from=earliest", "--exit"] if reader is None else [*reader, f"--count={len(rounds) * len(KEYS)}"]
    by_key = defaultdict(list)
    for line in felix(brokers, "tail", stream, "--json", *flags).splitlines():
        if "offset" in (record := json.loads(line)):
            by_key[record["key"]].append(int(record["value"]))
    if reader is SHARED:
        for values in by_key.values():
            values.sort()
    assert by_key == dict.fromkeys(KEYS, rounds), reader


def replace_by_backup(brokers: Brokers, store: Store, *flags: str) -> str:
    felix(brokers, "streams", "delete", "orders", "--yes")
    return store.run(brokers, "restore", "URL", *flags)


@pytest.mark.parametrize(("setting", "stream_class"), [("broker", "durable"), ("cluster", "quorum")])
def test_consumers_go_on_in_order_and_the_stream_grows_again(
    request: pytest.FixtureRequest, store: Store, setting: str, stream_class: str
) -> None:
    brokers = request.getfixturevalue(setting)
    brokers.create_stream("orders", {"class": stream_class})
    publish_round(brokers, 0)
    for reader in (NAME, ORDERED, SHARED):
        expect_rounds(brokers, [0], reader)
    store.run(brokers, "backup", "URL")
    publish_round(brokers, 1)
    grow(brokers, 2)
    publish_round(brokers, 2)
    store.run(brokers, "backup", "URL")
    assert json.loads(store.run(brokers, "backup", "verify", "URL", "--json"))["records"] == 3 * len(KEYS)
    growths = described(brokers)["growths"]
    assert '"notes":[]' in replace_by_backup(brokers, store, "--json")
    assert described(brokers)["growths"] == growths

    publish_round(brokers, 3)
    grow(brokers, 4)
    publish_round(brokers, 4)
    assert "stays as it is" in store.run(brokers, "restore", "URL")
    for reader in (NAME, ORDERED, SHARED):
        expect_rounds(brokers, [1, 2, 3, 4], reader)
    publish_round(brokers, 5)
    store.run(brokers, "backup", "URL")
    assert '"notes":[]' in replace_by_backup(brokers, store, "--json")
    expect_rounds(brokers, [0, 1, 2, 3, 4, 5])
    for reader in (NAME, ORDERED, SHARED):
        expect_rounds(brokers, [5], reader)


def test_a_restore_to_a_time_has_the_shards_of_that_time(broker: Brokers, store: Store) -> None:
    broker.create_stream("orders", {"class": "durable"})
    publish_round(broker, 0)
    expect_rounds(broker, [0], ORDERED)
    store.run(broker, "backup", "URL")
    times = {}
    for shards in (1, 2):
        publish_round(broker, shards)
        times[shards] = until_now()
        grow(broker, 2 * shards)
    publish_round(broker, 3)
    store.run(broker, "backup", "URL")

    for shards, rounds in ((1, [1]), (2, [1, 2])):
        assert f"its number of shards is {shards}," in replace_by_backup(broker, store, times[shards])
        assert described(broker)["spec"]["shards"] == shards
        assert "stays as it is" in store.run(broker, "restore", "URL", times[shards])
        assert "as of an earlier time" in store.run(broker, "restore", "URL", code=1)
        # The operator does this after a recovery, because the FelixStream has the latest count.
        grow(broker, 4)
        publish_round(broker, 4)
        expect_rounds(broker, [*rounds, 4], ORDERED)
        # These were created after the backup, so they look new.
        for returning in (["--name=lost"], ["--group=lost", "--ordered"]):
            expect_rounds(broker, [4], [*returning, "--from=latest"])
    store.run(broker, "backup", "URL")
    assert '"notes":[]' in replace_by_backup(broker, store, "--json")
    expect_rounds(broker, [0, 1, 2, 4])


@pytest.mark.parametrize("compaction", [{}, {"compaction": {}}], ids=["plain", "compacted"])
def test_a_stopped_kafka_group_begins_added_partitions_at_0(broker: Brokers, store: Store, compaction: dict[str, object]) -> None:
    broker.create_stream("orders", {"class": "durable", "shards": 2, "partitioner": "kafka"} | compaction)
    publish_round(broker, 0)
    with consumer(broker, "billing") as billing:
        billing.commit(offsets=[TopicPartition("orders", partition, 3) for partition in range(2)], asynchronous=False)
        store.run(broker, "backup", "URL")
        grow(broker, 3)
        publish(broker, "orders", "1", [f"later-{key}" for key in KEYS])
        between = until_now()
        store.run(broker, "backup", "URL")
        store.run(broker, "backup", "verify", "URL")
        for flags in ([], [between]):
            replace_by_backup(broker, store, *flags)
            commits = billing.committed([TopicPartition("orders", partition) for partition in range(3)], DEADLINE_SECONDS)
            assert [commit.offset for commit in commits] == [3, 3, 0]
            assert len(table(broker, "orders")) == 2 * len(KEYS)


def test_the_sample_of_a_grown_stream_is_restored(broker: Brokers) -> None:
    SAMPLE.run(broker, "restore", "URL")
    assert [growth["to"] for growth in described(broker)["growths"]] == [2, 4]
    expect_rounds(broker, [0, 1, 2])
    expect_rounds(broker, [1, 2], ORDERED)


def test_a_manifest_has_the_growths_within_the_spec(broker: Brokers, store: Store) -> None:
    SAMPLE.run(broker, "restore", "URL")
    store.run(broker, "backup", "URL")
    [path] = Path(store.url.removeprefix("file://"), "manifests").iterdir()
    manifest = json.loads(path.read_text())
    assert manifest["format"] == 1
    assert len(manifest["streams"][0]["spec"]["growths"]) == 2


@pytest.mark.long
def test_a_backup_during_a_growth_that_waits_for_a_broker(cluster: Brokers, broker: Brokers, store: Store) -> None:
    cluster.create_stream("orders", {"class": "durable", "shards": 3})
    grow(cluster, 6)
    publish_round(cluster, 0)
    store.run(cluster, "backup", "URL")
    # A growth begins only while each parent has a leader. Broker 3 passes that check, and dies before it syncs its fences.
    start_with_faulty_disk(cluster, 3).write_text("hang")
    update = ["streams", "update", "orders", "--shards=12", "--yes"]
    wait_for("the growth", lambda: ended(store.start(cluster, *update), 0, RETRY) and described(cluster)["spec"]["shards"] == 12)
    cluster.kill(3)
    wait_for("shards to wait", lambda: described(cluster).get("waitingShards"))
    assert "is not served" in store.run(cluster, "backup", "URL", "--timeout=5s", code=RETRY)
    assert None in described(cluster)["growths"][-1]["cuts"]
    store.run(broker, "backup", "verify", "URL")
    store.run(broker, "restore", "URL")
    assert described(broker)["spec"]["shards"] == 12
    publish_round(broker, 1)
    expect_rounds(broker, [0, 1])
    expect_rounds(broker, [0, 1], ORDERED)


@pytest.mark.long
def test_consumers_that_repeat_a_lost_parent_repeat_the_added_shards_too(cluster: Brokers, store: Store) -> None:
    cluster.create_stream("orders", {"class": "durable"})
    publish_round(cluster, 0)
    for reader in (NAME, ORDERED):
        expect_rounds(cluster, [0], reader)
    publish_round(cluster, 1)
    grow(cluster, 3)
    publish_round(cluster, 2)
    store.run(cluster, "backup", "URL")
    for reader in (NAME, ORDERED):
        expect_rounds(cluster, [1, 2], reader)
    lose_volume(cluster, cluster.leader("orders"))
    store.run(cluster, "backup", "URL")
    replace_by_backup(cluster, store)
    expect_rounds(cluster, [1, 2], ORDERED)
    # The name has lost its commit with the volume.
    expect_rounds(cluster, [0, 1, 2], NAME)


def test_restored_shards_inherit_their_ids_again(broker: Brokers, store: Store) -> None:
    def publish_ids(count: int) -> str:
        return felix(broker, "publish", "orders", "--id-prefix=line-", given="value\n" * count)

    felix(broker, "streams", "create", "orders", "--class=durable", "--deduplication-window=1000")
    for shards in (2, 4):
        publish_ids(10 * shards)
        grow(broker, shards)
    publish_ids(60)
    store.run(broker, "backup", "URL")
    replace_by_backup(broker, store)
    publish_ids(70)
    assert felix(broker, "tail", "orders", "--exit").count("value") == 70
