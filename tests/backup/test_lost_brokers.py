"""A broker is down, and then loses its volume. The backup goes on with the other shards, and keeps the lost records."""

import json
import shutil
from pathlib import Path

import pytest

from brokers import Brokers, running, wait_for
from clients import felix, felix_program, tail
from processes import RunError
from stores import Store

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
        member = next(broker for broker in brokers.call("GET", "cluster")["brokers"] if broker["name"] == "b3")

        brokers.kill(3)
        wait_for("the shard to wait", lambda: brokers.call("GET", "streams/orders")["stream"].get("waitingShards"))
        assert f"shard {lost_shard} is not served" in store.run(brokers, "backup", "URL", "--timeout=5s", code=RETRY)
        verified = json.loads(store.run(brokers, "backup", "verify", "URL", "--json"))
        assert verified["records"] == 2 * len(KEYS) - len(lost_keys)

        shutil.rmtree(brokers.folder / "3")
        brokers.start(3)
        wait_for("the volume to be given up", lambda: try_to_give_up(brokers, member["id"]))
        brokers.wait_until_serving()
        publish(brokers, "orders", "new", [min(lost_keys)])
        assert "has lost a volume" in store.run(brokers, "backup", "URL", "--keep=1ms")
        store.run(brokers, "backup", "URL", "--keep=1ms")
        store.run(brokers, "restore", "URL", "orders", "--as=copy")
        expected = {key: "old" if key in lost_keys else "later" for key in KEYS} | {min(lost_keys): "new"}
        assert table(brokers, "copy") == expected
