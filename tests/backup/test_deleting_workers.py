"""A worker deletes the jobs that it has finished while a run copies them, as Kafka Streams does. No work is lost in silence."""

from pathlib import Path

import pytest

from brokers import running
from clients import felix, felix_program, tail
from mock_bucket import Bucket, Request

PASSES = 5


@pytest.mark.parametrize("deletions", [2, pytest.param(PASSES, marks=pytest.mark.long)])
def test_a_run_copies_the_results_of_deleted_jobs_or_warns(tmp_path: Path, deletions: int) -> None:
    bucket = Bucket()
    finished: list[str] = []
    with running(felix_program("felix-broker"), tmp_path, 1) as brokers, bucket.served() as store:

        def work(request: Request) -> None:
            # A run lists the objects of a shard after it has read the ends, and before it copies.
            if request.method == "LIST" and "/streams/jobs/" in request.path and len(finished) < deletions:
                finished.append(str(len(finished)))
                felix(brokers, "publish", "results", finished[-1])
                felix(brokers, "streams", "delete-records", "jobs", "--all", "--yes")
                felix(brokers, "publish", "jobs", str(len(finished)))

        for name in ("jobs", "results"):
            brokers.create_stream(name, {"class": "durable"})
        felix(brokers, "publish", "jobs", "0")
        bucket.interfere = work
        backed_up = store.run(brokers, "backup", "URL")
        assert len(finished) == deletions
        restored = "".join(store.run(brokers, "restore", "URL", name, "--as", f"{name}-copy") for name in ("jobs", "results"))

        for output in (backed_up, restored):
            assert ("before their results were backed up" in output) == (deletions == PASSES)
        assert [record["value"] for record in tail(brokers, "results-copy")] == finished[: PASSES - 1]
        if deletions < PASSES:
            assert [record["value"] for record in tail(brokers, "jobs-copy")] == [str(deletions)]
