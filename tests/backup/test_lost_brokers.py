"""A broker is down, loses its volume, or is damaged. The backup goes on with the other shards, and keeps the lost records."""

import json
import shutil
from pathlib import Path

import pytest

from brokers import Brokers, running, wait_for
from clients import felix, felix_program, tail
from processes import RunError
from stores import Store, until_now

# What `felix` ends with if a broker stays away for too long.
RETRY = 3
KEYS = [f"key-{number}" for number in range(30)]
COMPACTED: dict[str, object] = {"compaction": {}}


def publish(brokers: Brokers, stream: str, value: str, keys: list[str]) -> None:
    felix(brokers, "publish", stream, "-K", "=", *(f"{key}={value}" for key in keys))


def table(brokers: Brokers, stream: str) -> dict[str, str]:
    return {record["key"]: record["value"] for record in tail(brokers, stream) if "offset" in record}


def try_to_give_up(brokers: Brokers, member: str) -> bool:
    """The brokers refuse that until the member has been down for a while."""
    try:
        brokers.call("DELETE", f"cluster/brokers/{member}?volumeLost=true")
    except RunError as error:
        if "is not known to be down" not in str(error):
            raise
        return False
    return True


def lose_volume(brokers: Brokers, number: int) -> None:
    member = next(broker for broker in brokers.call("GET", "cluster")["brokers"] if broker["name"] == f"b{number}")
    brokers.kill(number)
    shutil.rmtree(brokers.folder / str(number))
    brokers.start(number)
    wait_for("the volume to be given up", lambda: try_to_give_up(brokers, member["id"]))
    brokers.wait_until_serving()


def compact(brokers: Brokers, stream: str) -> None:
    """Returns when the full history no longer has what was published so far."""
    publish(brokers, stream, "replaced", ["busy"])

    def is_removed() -> bool:
        felix(brokers, "publish", stream, "-K", "=", given=f"busy={'x' * 100_000}\n" * 5)
        return '"replaced"' not in felix(brokers, "tail", stream, "--from=1", "--exit", "--json")

    wait_for("compaction", is_removed)
    publish(brokers, stream, "calm", ["busy"])


@pytest.mark.long
@pytest.mark.parametrize("compaction", [{}, COMPACTED], ids=["plain", "compacted"])
def test_a_restore_has_the_records_of_a_lost_volume(store: Store, tmp_path: Path, compaction: dict[str, object]) -> None:
    with running(felix_program("felix-broker"), tmp_path / "brokers") as brokers:
        brokers.create_stream("orders", {"class": "durable", "shards": 3} | compaction)
        publish(brokers, "orders", "old", KEYS)
        store.run(brokers, "backup", "URL")
        publish(brokers, "orders", "later", KEYS)
        stored = [record for record in tail(brokers, "orders") if "offset" in record]
        lost_shard = next(shard for shard in range(3) if brokers.leader("orders", shard) == 3)
        lost_keys = {record["key"] for record in stored if record["shard"] == lost_shard}

        brokers.kill(3)
        wait_for("the shard to wait", lambda: brokers.call("GET", "streams/orders")["stream"].get("waitingShards"))
        assert f"shard {lost_shard} is not served" in store.run(brokers, "backup", "URL", "--timeout=5s", code=RETRY)
        verified = json.loads(store.run(brokers, "backup", "verify", "URL", "--json"))
        assert verified["records"] == 2 * len(KEYS) - len(lost_keys)

        lose_volume(brokers, 3)
        publish(brokers, "orders", "new", [min(lost_keys)])
        assert "has lost a volume" in store.run(brokers, "backup", "URL", "--keep=1ms")
        store.run(brokers, "backup", "URL", "--keep=1ms")
        store.run(brokers, "restore", "URL", "orders", "--as=copy")
        expected = {key: "old" if key in lost_keys else "later" for key in KEYS} | {min(lost_keys): "new"}
        assert table(brokers, "copy") == expected


@pytest.mark.long
def test_the_records_of_a_lost_volume_fit_into_the_restored_stream(tmp_path: Path) -> None:
    (tmp_path / "store").mkdir()
    store = Store(f"file://{tmp_path}/store")
    lines = f"{'x' * 10_000}\n" * 900
    with running(felix_program("felix-broker"), tmp_path / "brokers") as brokers:
        brokers.create_stream("orders", {"class": "durable", "retention": {"bytes": 16 << 20}})
        felix(brokers, "publish", "orders", given=lines)
        store.run(brokers, "backup", "URL")
        lose_volume(brokers, brokers.leader("orders"))
        felix(brokers, "publish", "orders", given=lines)
        store.run(brokers, "backup", "URL")
        assert "retention.bytes is raised" in store.run(brokers, "restore", "URL", "orders", "--as=copy")
        assert brokers.call("GET", "streams/copy")["stream"]["spec"]["retention"]["bytes"] > 2 * len(lines)
        assert sum("offset" in record for record in tail(brokers, "copy")) == 1800


@pytest.mark.long
def test_a_volume_is_lost_between_a_restore_and_the_next_backup(tmp_path: Path) -> None:
    (tmp_path / "store").mkdir()
    store = Store(f"file://{tmp_path}/store")
    streams = {"orders": {}, "prices": COMPACTED}
    with running(felix_program("felix-broker"), tmp_path / "old", 1) as old:
        for name, compaction in streams.items():
            old.create_stream(name, {"class": "durable", "shards": 3} | compaction)
            publish(old, name, "old", KEYS)
        felix(old, "tail", "orders", "--name=audit", "--from=earliest", "--count=1")
        store.run(old, "backup", "URL")
        origin = old.call("GET", "streams/orders")["stream"]["incarnation"]
    with running(felix_program("felix-broker"), tmp_path / "new") as new:
        store.run(new, "restore", "URL")
        lose_volume(new, 3)
        assert "has lost a volume" in store.run(new, "restore", "URL", code=1)
        later_keys = [f"later-{key}" for key in KEYS]
        for name in streams:
            publish(new, name, "new", later_keys)
        for _ in range(2):
            store.run(new, "backup", "URL", "--keep=1ms")
        assert "was restored with" in store.run(new, "backup", "forget", "URL", "orders", origin, code=1)
        for name in streams:
            assert "records that it had lost" in store.run(new, "restore", "URL", name, f"--as={name}-copy")
            assert table(new, f"{name}-copy") == dict.fromkeys(KEYS, "old") | dict.fromkeys(later_keys, "new")
        assert felix(new, "tail", "orders-copy", "--name=audit", "--exit").count("old") == len(KEYS) - 1


@pytest.mark.long
def test_a_new_full_copy_keeps_damaged_keys_and_no_deleted_ones(tmp_path: Path) -> None:
    (tmp_path / "store").mkdir()
    store = Store(f"file://{tmp_path}/store")
    with running(felix_program("felix-broker"), tmp_path / "broker", 1) as brokers:
        spec = {"class": "durable", "retention": {"bytes": 1 << 20}, "compaction": {"deletionRetentionSeconds": 1}}
        brokers.create_stream("prices", dict(spec))
        publish(brokers, "prices", "precious", KEYS)
        compact(brokers, "prices")
        publish(brokers, "prices", "doomed", ["deleted"])
        store.run(brokers, "backup", "URL")

        brokers.kill(1)
        for path in (brokers.folder / "1").rglob("*"):
            if path.is_file() and b"precious" in (data := path.read_bytes()):
                path.write_bytes(data.replace(b"precious", b"damaged!"))
        brokers.start(1)
        brokers.wait_until_serving()
        felix(brokers, "publish", "prices", "--from-json", given='{"key": "deleted", "deletes": true}\n')

        def has_deletion_expired() -> bool:
            compact(brokers, "prices")
            return all(record.get("key") != "deleted" for record in tail(brokers, "prices"))

        wait_for("the deletion to expire", has_deletion_expired)
        assert table(brokers, "prices") == {"busy": "calm"}
        for copy in ("first", "second"):
            store.run(brokers, "backup", "URL", "--keep=1ms")
            store.run(brokers, "backup", "verify", "URL")
            assert "lost by damage" in store.run(brokers, "restore", "URL", "prices", f"--as={copy}")
            assert table(brokers, copy) == dict.fromkeys(KEYS, "precious") | {"busy": "calm"}
            compact(brokers, "prices")


@pytest.mark.long
@pytest.mark.parametrize("is_empty", [False, True])
def test_a_restore_to_a_time_needs_consent_to_keep_a_stream_whose_broker_is_down(tmp_path: Path, is_empty: bool) -> None:
    (tmp_path / "store").mkdir()
    store = Store(f"file://{tmp_path}/store")
    with running(felix_program("felix-broker"), tmp_path / "brokers") as brokers:
        brokers.create_stream("orders", {"class": "durable", "shards": 3})
        if not is_empty:
            publish(brokers, "orders", "1", KEYS)
        store.run(brokers, "backup", "URL")
        until = until_now()
        brokers.kill(3)
        wait_for("a shard to wait", lambda: any(shard["state"] == "waiting" for shard in brokers.shards("orders")))
        assert "is not served" in store.run(brokers, "restore", "URL", until, code=1)
        assert "from after --until" in store.run(brokers, "restore", "URL", until, "--allow-incomplete")
