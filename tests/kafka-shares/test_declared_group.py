"""Workers in Rust, Python, Java and C share one declared group. None of them gives it a setting."""

import sys
from pathlib import Path

import pytest

from broker_faults import inject
from brokers import Brokers, running
from clients import SHARDS, felix, felix_program, tail
from group_state import wait_for_no_lag
from share_workers import ShareGroup

TOPIC, DEAD = "jobs", "jobs-dead"
ATTEMPTS = 3
WORKERS = ("rust", "python", "java", "librdkafka")


def start(brokers: Brokers, group: ShareGroup, worker: str) -> None:
    addresses = ",".join(brokers.address(number, "quic") for number in brokers.numbers)
    if worker == "rust":
        group.start_program(worker, [felix_program("felix-job-worker"), worker, addresses, brokers.ca, TOPIC])
    elif worker == "python":
        group.start_program(
            worker, [sys.executable, Path(__file__).with_name("felix_member.py"), worker, addresses, brokers.ca, TOPIC]
        )
    else:
        group.start(worker)


def publish(group: ShareGroup, good: list[str], bad: list[str]) -> None:
    """Adds the jobs to the lists."""
    good += [*group.send(count=40), *group.send("flaky", 5)]
    bad += [*group.send("failing", 3), *group.publish("invalid", 3)]


def finish(brokers: Brokers, group: ShareGroup, good: list[str], bad: list[str]) -> list[str]:
    """Waits until the group has no job left, and returns its dead letters."""
    group.wait_until_done(good)
    wait_for_no_lag(brokers, TOPIC)
    letters = [record["value"] for record in tail(brokers, DEAD)]
    assert set(letters) == set(bad)
    assert group.history().done == set(good)
    return letters


@pytest.mark.parametrize("first", WORKERS)
def test_each_job_is_done_or_a_dead_letter(
    first: str, tmp_path: Path, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    good: list[str] = []
    bad: list[str] = []
    (tmp_path / "store").mkdir()
    store = f"file://{tmp_path}/store"
    with running(felix_program("felix-broker"), tmp_path / "brokers") as brokers:
        for stream in (TOPIC, DEAD):
            brokers.create_stream(stream, {"class": "quorum", "shards": SHARDS, "partitioner": "kafka"})
        felix(brokers, "groups", "create", TOPIC, TOPIC, "--max-attempts", str(ATTEMPTS), "--dead-letters", DEAD)
        with ShareGroup(brokers.bootstrap(), brokers.ca, TOPIC, tmp_path / "history") as group:
            publish(group, good, bad)
            start(brokers, group, first)
            assert sorted(finish(brokers, group, good, bad)) == sorted(bad), "without a fault, each has one letter"

            for worker in set(WORKERS) - {first}:
                start(brokers, group, worker)
            for shard, worker in enumerate(WORKERS):
                publish(group, good, bad)
                killed = group.workers.pop(worker)
                killed.kill()
                killed.wait()
                inject(brokers, "kill", brokers.leader(DEAD if shard % 2 else TOPIC, shard % SHARDS), 0)
                start(brokers, group, worker)
            finish(brokers, group, good, bad)

            for worker in list(group.workers):
                group.workers.pop(worker).kill()
            publish(group, good, bad)
            felix(brokers, "backup", store)
            for stream in (TOPIC, DEAD):
                felix(brokers, "streams", "delete", stream, "--yes")
            felix(brokers, "restore", store)
            monkeypatch.setenv("IS_RESTORED", "1")
            for worker in (first, *set(WORKERS) - {first}):
                start(brokers, group, worker)
            letters = finish(brokers, group, good, bad)
            history = group.history()
    assert max(delivery.count for delivery in history.deliveries if delivery.job.startswith("failing-")) == ATTEMPTS
    with capfd.disabled():
        print(
            f"\n{first} first: {len(good)} jobs are done, and {len(bad)} have {len(letters)} dead letters, "
            f"after {len(WORKERS)} killed workers, {len(WORKERS)} killed brokers and a restore. "
            f"Accepted by: {dict(sorted(history.accepted_by().items()))}"
        )
