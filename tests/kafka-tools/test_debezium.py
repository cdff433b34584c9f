"""Debezium copies the changes of PostgreSQL. Kafka Connect runs in distributed mode, so it keeps its own state in Felix too."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import guide
from clients import run
from closed import closed_cluster
from connect_worker import put_connector, worker_command
from programs import Program, prefixed, program
from topics import Topics

TOPIC, HEARTBEATS = "shop.public.orders", "__debezium-heartbeat.shop"
ROWS = 1000
CONNECTOR = {
    "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
    "database.hostname": "127.0.0.1",
    "database.user": "postgres",
    "database.dbname": "postgres",
    # The plug-in that comes with PostgreSQL.
    "plugin.name": "pgoutput",
    "topic.prefix": "shop",
    "heartbeat.interval.ms": "1000",
}


@contextmanager
def running_postgres(folder: Path) -> Iterator[None]:
    programs = max(Path("/usr/lib/postgresql").glob("*/bin"))
    # PostgreSQL refuses to run as root.
    not_root = ["unshare", "--map-user=65534", "--map-group=65534"]
    run([*not_root, programs / "initdb", "--username=postgres", "--auth=trust", "--no-sync", "--locale=C", "-EUTF8", folder])
    settings = ["--wal_level=logical", "--listen_addresses=127.0.0.1", "--unix_socket_directories="]
    with program([*not_root, programs / "postgres", "-D", folder, *settings], folder.with_suffix(".log")) as postgres:
        is_ready = ["pg_isready", "--quiet", "--host=127.0.0.1"]
        postgres.wait_for("PostgreSQL", lambda: subprocess.run(is_ready, check=False).returncode == 0)
        yield
        # A kill would leave its shared memory behind.
        run([*not_root, programs / "pg_ctl", "stop", "-D", folder, "--mode=immediate"])


def sql(statement: str) -> None:
    run(["psql", "--no-psqlrc", "--host=127.0.0.1", "--username=postgres", "--command", statement])


def wait_for_changes(connect: Program, topics: Topics, count: int) -> list[tuple[str, int]]:
    """The operation and the row of each change. A tombstone has no operation."""
    connect.wait_for(f"{count} changes", lambda: len(topics.read(TOPIC)) >= count)

    def payload(data: bytes | None) -> Any:
        return json.loads(data)["payload"] if data else {"op": ""}

    return [(payload(record.value)["op"], payload(record.key)["id"]) for record in topics.read(TOPIC)]


def test_debezium_delivers_changes_and_heartbeats(tmp_path: Path) -> None:
    rules, flags = guide.rules("rights of Debezium"), ["--kafka-auto-create-topics"]
    with closed_cluster(tmp_path, rules, flags) as felix, running_postgres(tmp_path / "postgres"):
        client = felix.java_settings("connect")
        worker = worker_command("debezium", tmp_path, client | prefixed("producer.", client))
        sql(f"create table orders (id int primary key, state text); insert into orders select generate_series(1, {ROWS}), 'new'")
        expected = [("r", row) for row in range(1, ROWS + 1)]

        with program(worker, tmp_path / "first.log") as connect:
            put_connector(connect, "shop", CONNECTOR)
            assert wait_for_changes(connect, felix.topics, len(expected)) == expected
            sql("insert into orders values (0, 'new')")
            sql("update orders set state = 'paid' where id = 1")
            sql("delete from orders where id = 2")
            expected += [("c", 0), ("u", 1), ("d", 2), ("", 2)]
            assert wait_for_changes(connect, felix.topics, len(expected)) == expected
            beats = len(felix.topics.read(HEARTBEATS))
            connect.wait_for("heartbeats", lambda: len(felix.topics.read(HEARTBEATS)) >= beats + 3)
            connect.stop()

        # The next worker finds the connector and its position in Felix, and takes no new snapshot.
        sql("update orders set state = 'paid' where id = 3")
        expected += [("u", 3)]
        with program(worker, tmp_path / "second.log") as connect:
            assert wait_for_changes(connect, felix.topics, len(expected)) == expected
        beats = len(felix.topics.read(HEARTBEATS))
    print(f"\nDebezium: {len(expected)} events once and in order across a restart of Connect, and {beats} heartbeats")
