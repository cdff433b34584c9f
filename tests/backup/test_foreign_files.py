"""File managers and sync tools leave their files in a store. No command stops at them, and none deletes them."""

import os
from collections.abc import Callable
from pathlib import Path

from brokers import running
from clients import felix, felix_program, tail
from mock_bucket import Bucket
from stores import Store

STREAMS: dict[str, dict[str, object]] = {"orders": {}, "prices": {"compaction": {}}}
NAMES = ["Icon\r", ".DS_Store", "notes#1", "2026", "@eaDir/Icon\r", "new\nfolder/file"]


def copies_of(path: Path) -> list[Path]:
    return [path.with_stem(stem) for stem in (f"{path.stem} (1)", f"{path.stem}-1", f"._{path.stem}")]


def run_all_commands(store: Store, folder: Path, litter: Callable[[], None]) -> None:
    """`litter` is called after the first backup. In the end the store has no backup of a stream."""
    with running(felix_program("felix-broker"), folder, 1) as brokers:
        for name, spec in STREAMS.items():
            brokers.create_stream(name, {"class": "durable"} | spec)
            felix(brokers, "publish", name, "-K", "=", "a=1")
        store.run(brokers, "backup", "URL")
        litter()
        felix(brokers, "streams", "delete-records", "orders", "--all", "--yes")
        for name in STREAMS:
            felix(brokers, "publish", name, "-K", "=", "b=2")
        for command in ("URL", "URL --keep=1ms --heal", "URL --keep=1ms", "list URL", "verify URL"):
            store.run(brokers, "backup", *command.split())
        for name, keys in (("orders", ["b"]), ("prices", ["a", "b"])):
            assert "0 gaps" in store.run(brokers, "restore", "URL", name, f"--as={name}-copy")
            assert [record["key"] for record in tail(brokers, f"{name}-copy")] == keys
            store.run(brokers, "backup", "forget", "URL", name, brokers.call("GET", f"streams/{name}")["stream"]["incarnation"])
        assert "has no backup" in store.run(brokers, "backup", "list", "URL", code=1)


def test_foreign_files_in_a_folder(tmp_path: Path) -> None:
    root = tmp_path / "store"
    root.mkdir()
    foreign: dict[Path, bytes] = {}

    def litter() -> None:
        for path in [root, *root.rglob("*")]:
            if path.is_file():
                foreign.update(dict.fromkeys(copies_of(path), path.read_bytes()))
            else:
                foreign.update({path / name: b"foreign" for name in [*NAMES, os.fsdecode(b"caf\xe9")]})
                (path / "loop").symlink_to(".")
        for path, content in foreign.items():
            path.parent.mkdir(exist_ok=True)
            path.write_bytes(content)

    run_all_commands(Store(f"file://{root}"), tmp_path / "broker", litter)
    assert {path: path.read_bytes() for path in foreign} == foreign
    assert set(root.rglob("*.batches")) <= foreign.keys()


def test_foreign_keys_in_a_bucket(tmp_path: Path) -> None:
    bucket = Bucket()
    foreign: dict[str, bytes] = {}

    def litter() -> None:
        for key, content in bucket.objects.items():
            foreign.update({str(copy): content for copy in copies_of(Path(key))})
            foreign.update({f"{folder}/{name}": b"" for folder in Path(key).parents for name in [*NAMES, "", "/a", "./a"]})
        bucket.objects.update(foreign)

    with bucket.served() as store:
        run_all_commands(store, tmp_path / "broker", litter)
    assert foreign.items() <= bucket.objects.items()
    assert {key for key in bucket.objects if "/streams/" in key} <= foreign.keys()
