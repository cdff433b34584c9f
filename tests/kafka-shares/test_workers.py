"""Each client's share consumer works with its default settings, in both modes of acknowledging."""

from itertools import pairwise
from pathlib import Path

import pytest

from brokers import Brokers, running
from clients import SHARDS, felix_program
from group_state import wait_for_no_lag
from share_workers import CLIENTS, ShareGroup

# More than one poll takes.
JOBS = 1200
# The first two delays after a failure.
BACKOFFS_MILLISECONDS = (1000, 2000)


@pytest.mark.parametrize("mode", ["implicit", "explicit"])
@pytest.mark.parametrize("client", [*CLIENTS, "spring"])
def test_two_workers_do_each_job_once(client: str, mode: str, brokers: Brokers, group: ShareGroup) -> None:
    jobs = group.publish(count=JOBS)
    for name in ("ann", "bob"):
        group.start(client, mode, name)

    def both_work() -> bool:
        jobs.extend(group.send(count=SHARDS))
        return len(group.history().accepted_by()) == 2

    group.wait_until("both workers", lambda _: both_work())
    group.flush()
    group.wait_until_done(jobs)
    wait_for_no_lag(brokers, group.topic)
    group.stop()
    history = group.history()
    assert sorted((delivery.job, delivery.count) for delivery in history.deliveries) == sorted((job, 1) for job in jobs)
    assert history.failures == 0
    if (client, mode) != ("franz-go", "implicit"):
        assert history.confirmed.keys() == set(jobs)


@pytest.mark.parametrize("client", CLIENTS)
def test_the_first_group_of_a_cluster_needs_no_setting(client: str, tmp_path: Path) -> None:
    """The group begins at the latest record."""
    with running(felix_program("felix-broker"), tmp_path, count=1) as brokers:
        brokers.create_stream("jobs", {"class": "durable"})
        with ShareGroup(brokers.bootstrap(), brokers.ca, "jobs", tmp_path / "history") as group:
            [early] = group.publish()
            group.start(client, "implicit")
            group.wait_until("a job", lambda history: group.publish() and history.done)
            wait_for_no_lag(brokers, "jobs")
            assert group.history().of(early) == []


@pytest.mark.parametrize("client", CLIENTS)
def test_a_released_job_returns_after_the_backoff(client: str, group: ShareGroup) -> None:
    [job] = group.publish("failing")
    others = group.publish(count=20)
    group.start(client)
    history = group.wait_until("three deliveries", lambda history: len(history.of(job)) >= 3)
    deliveries = history.of(job)[:3]
    assert [delivery.count for delivery in deliveries] == [1, 2, 3]
    for (former, latter), backoff in zip(pairwise(deliveries), BACKOFFS_MILLISECONDS, strict=True):
        assert latter.milliseconds - former.milliseconds >= backoff
    history = group.wait_until_confirmed(others)
    assert all(len(history.of(other)) == 1 for other in others)


@pytest.mark.parametrize("client", CLIENTS)
def test_a_worker_that_stops_leaves_its_jobs_to_the_next(client: str, brokers: Brokers, group: ShareGroup) -> None:
    jobs = group.publish(count=20 * JOBS)
    group.start(client, name="ann")
    group.wait_until("the first jobs", lambda history: history.confirmed)
    group.stop()
    jobs += group.publish(count=SHARDS)
    group.start(client, name="bob")
    history = group.wait_until_confirmed(jobs)
    wait_for_no_lag(brokers, group.topic)
    assert len(history.deliveries) == len(jobs)
