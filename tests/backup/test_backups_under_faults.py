"""Backs up three brokers under load, while brokers and backups are killed at random, and restores into three new ones.

Each record up to the last manifest has to be there, unchanged and at its offset. No consumer may skip one. The streams
begin with compression, and their codec changes before each round.

FELIX_FAULTS sets the number of rounds. FELIX_SEEDS repeats their choice.
"""

import json
import os
import random
import subprocess
import threading
import time
from contextlib import closing
from pathlib import Path
from typing import Any

from brokers import Brokers, running, wait_for
from clients import felix, felix_program, tail
from fault_load import SPEC, TOPIC, Load, in_thread
from stores import Store, ended
from stream_codecs import next_codec, saved_bytes, set_codec, with_codec

DURABLE = "payments"
SPECS: dict[str, dict[str, object]] = {TOPIC: SPEC, DURABLE: {"class": "durable", "shards": 3}}
# What `felix` ends with if a broker stays away for too long.
RETRY = 3
READERS = [
    ["tail", stream, flag, name, "--from", "earliest", "--count", "20", "--quiet"]
    for stream in (DURABLE, TOPIC)
    for flag, name in (("--name", "audit"), ("--group", "mailer"))
]


def publish_and_consume(brokers: Brokers, stop: threading.Event, chance: random.Random) -> None:
    """With Felix's own protocol, in both streams. A command may fail while a broker is down."""
    env = brokers.cli_variables()
    while not stop.is_set():
        lines = "".join(f"key-{chance.randrange(100)}={chance.randbytes(100).hex() * 5}\n" for _ in range(200))
        for arguments in (["publish", DURABLE, "-K", "=", "-H", "from=test"], *READERS):
            command = [str(felix_program("felix")), *arguments, "--timeout=5s"]
            with subprocess.Popen(command, env=env, text=True, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as process:
                try:
                    process.communicate(lines if arguments[0] == "publish" else "", timeout=10)
                except subprocess.TimeoutExpired:
                    process.kill()


def fault_round(brokers: Brokers, store: Store, chance: random.Random) -> None:
    """Two runs at once, of which one is killed, and so is a broker."""
    doomed, other = (store.start(brokers, "backup", "URL", "--keep=20s") for _ in range(2))
    time.sleep(chance.uniform(0, 0.5))
    doomed.kill()
    doomed.communicate()
    number = chance.choice(brokers.numbers)
    brokers.kill(number)
    time.sleep(chance.uniform(0, 2))
    brokers.start(number)
    ended(other, 0, RETRY)
    brokers.wait_until_serving()


def positions(brokers: Brokers, stream: str) -> dict[tuple[str, int], int]:
    lists = [brokers.call("GET", f"streams/{stream}/{kind}")[kind] for kind in ("subscriptions", "groups")]
    return {(each["name"], part["shard"]): part["position"] for found in lists for each in found for part in each["shards"]}


def has_consumers(brokers: Brokers, stream: str) -> bool:
    wanted = {"audit", "mailer"} | ({"kafka:billing", "kafka:ledger"} if stream == TOPIC else set())
    return {name for (name, _), position in positions(brokers, stream).items() if position} >= wanted


def records(brokers: Brokers, stream: str) -> dict[tuple[int, int], dict[str, Any]]:
    return {(record["shard"], record["offset"]): record for record in tail(brokers, stream) if "offset" in record}


def restore_with_faults(brokers: Brokers, store: Store, chance: random.Random) -> None:
    """The second command takes over what the first has left, while a broker restarts."""
    doomed = store.start(brokers, "restore", "URL")
    time.sleep(chance.uniform(0, 0.5))
    doomed.kill()
    doomed.communicate()
    restoring = store.start(brokers, "restore", "URL")
    time.sleep(chance.uniform(0, 0.3))
    brokers.start(chance.choice(brokers.numbers))
    output = ended(restoring, 0, 1)
    # The last request of the killed command may have finished a stream meanwhile.
    assert restoring.returncode == 0 or "a stream of this name exists" in output.splitlines()[-1], output
    brokers.wait_until_serving()
    wait_for("all replicas", lambda: brokers.call("GET", "cluster")["shardsMoving"] == 0)


def test_a_new_cluster_gets_all_up_to_the_last_manifest(store: Store, tmp_path: Path) -> None:
    seed, rounds = int(os.environ.get("FELIX_SEEDS", random.randrange(1 << 32))), int(os.environ.get("FELIX_FAULTS", 1))
    print(f"FELIX_SEEDS={seed}; the brokers' logs are in {tmp_path}")
    chance, streams, stop = random.Random(seed), (DURABLE, TOPIC), threading.Event()
    with running(felix_program("felix-broker"), tmp_path / "old") as old:
        codec = chance.choice(["zstd", "lz4"])
        for stream in streams:
            old.create_stream(stream, with_codec(SPECS[stream], codec))
        with closing(Load(old, chance)) as load:
            own_load = in_thread(lambda: publish_and_consume(old, stop, random.Random(seed)))
            wait_for("compressed batches", lambda: all(saved_bytes(old, stream) > 0 for stream in streams))
            for _ in range(rounds):
                codec = next_codec(codec)
                for stream in streams:
                    set_codec(old, stream, SPECS[stream], codec)
                fault_round(old, store, chance)
            wait_for("all consumers", lambda: all(has_consumers(old, stream) for stream in streams))
            acknowledged = {stream: records(old, stream) for stream in streams}
            store.run(old, "backup", "URL")
            finished = {stream: positions(old, stream) for stream in streams}
            stop.set()
            own_load.result()
            load.check()
        stored = {stream: records(old, stream) for stream in streams}
        verified = store.run(old, "backup", "verify", "URL", "--json")
    assert [json.loads(line)["gaps"] for line in verified.splitlines() if line.startswith("{")] == [0, 0]

    with running(felix_program("felix-broker"), tmp_path / "new") as new:
        restore_with_faults(new, store, chance)
        for stream in streams:
            restored = records(new, stream)
            assert acknowledged[stream].items() <= restored.items() <= stored[stream].items()
            known = positions(new, stream)
            assert {name for name, _ in known} == {name for name, _ in finished[stream]}
            for (name, shard), position in known.items():
                skipped = [at for at in restored if at[0] == shard and finished[stream].get((name, shard), 0) <= at[1] < position]
                assert skipped == [], (stream, name)
            assert any(known.values())
            felix(new, "publish", stream, "after")
            print(f"{stream}: {len(restored)} records and {len(known)} positions are restored after {rounds} rounds of faults")
        # Each shard of the quorum stream has all on the two other brokers too.
        expected = records(new, TOPIC)
        new.kill(3)
        assert records(new, TOPIC) == expected
