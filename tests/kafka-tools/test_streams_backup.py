"""Kafka Streams processes and deletes a backlog while a backup waits for its store. A new cluster must get every result."""

import threading
from contextlib import AbstractContextManager
from pathlib import Path

from brokers import DEADLINE_SECONDS, Brokers, running
from clients import felix_program, librdkafka_settings
from mock_bucket import Bucket, Request
from programs import Program, java, program, write_properties
from stores import ended
from topics import Record, Topics

EARLY, BACKLOG, LAST = range(500), range(500, 1500), range(1500, 1501)
# As in Backlog.java.
GROUP, JOBS, REPARTITION, RESULTS = "clicks", "clicks.jobs", "clicks-backlog-repartition", "clicks.results"


def cluster(folder: Path) -> AbstractContextManager[Brokers]:
    return running(felix_program("felix-broker"), folder, flags=["--kafka-manage-topics"])


def application(brokers: Brokers, pause: Path) -> AbstractContextManager[Program]:
    settings = {
        "bootstrap.servers": brokers.bootstrap(),
        "security.protocol": "SSL",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(brokers.ca),
        # Both are 30 s by default.
        "commit.interval.ms": "1000",
        "repartition.purge.interval.ms": "1000",
    }
    file = write_properties(brokers.folder / "client.properties", settings)
    return program(java("streams", "streams.Backlog", file, brokers.folder / "state", pause), brokers.folder / "streams.log")


def give(streams: Program, topics: Topics, jobs: range) -> None:
    """Returns when the first half of the application has committed them."""
    topics.write(JOBS, (Record(str(job).encode(), b"job") for job in jobs))
    [(_, end)] = topics.bounds(JOBS)
    streams.wait_for(f"the commit of the jobs {jobs}", lambda: topics.committed(GROUP, JOBS) >= [end])


def test_every_result_appears_after_a_slow_backup(tmp_path: Path) -> None:
    bucket, pause = Bucket(), tmp_path / "pause"
    is_copying, may_go_on = threading.Event(), threading.Event()

    def hold(request: Request) -> None:
        if "/streams/" in request.path:
            is_copying.set()
            may_go_on.wait(DEADLINE_SECONDS)

    with bucket.served() as store:
        with cluster(tmp_path / "old") as old:
            topics = Topics(librdkafka_settings(old))
            for topic in (JOBS, RESULTS):
                topics.create(topic, 1)
            with application(old, pause) as streams:
                streams.wait_for("the tasks", lambda: "each thread has a task" in streams.printed())
                give(streams, topics, EARLY)
                streams.wait_for("the first deletion", lambda: not topics.read(REPARTITION))
                store.run(old, "backup", "URL")

                pause.touch()
                give(streams, topics, BACKLOG)
                assert len(topics.read(REPARTITION)) == len(BACKLOG)
                bucket.interfere = hold
                run = store.start(old, "backup", "URL", f"--timeout={DEADLINE_SECONDS}s")
                try:
                    streams.wait_for("the backup to begin its copies", is_copying.is_set)
                    pause.unlink()
                    streams.wait_for("the deletion of the backlog", lambda: not topics.read(REPARTITION))
                finally:
                    may_go_on.set()
                    ended(run, 0)

        with cluster(tmp_path / "new") as new:
            store.run(new, "restore", "URL", f"--warnings-file={tmp_path}/warnings")
            topics = Topics(librdkafka_settings(new))
            with application(new, pause) as streams:
                # One partition keeps the order, so no result comes after that of this job.
                give(streams, topics, LAST)
                streams.wait_for("the last result", lambda: str(LAST.start) in topics.table(RESULTS))
            results = [record.key for record in topics.read(RESULTS)[: -len(LAST)]]
    missing = sum(str(job).encode() not in results for job in [*EARLY, *BACKLOG])
    warnings = (tmp_path / "warnings").read_text().splitlines()
    print(
        f"\nKafka Streams after a slow backup: {missing} of {BACKLOG.stop} results are missing, "
        f"and {len(results) - len(set(results))} are repeated; the restore has given {len(warnings)} warnings"
    )
    assert missing == 0
    assert warnings == []
