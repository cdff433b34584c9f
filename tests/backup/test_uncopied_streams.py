"""A stream fails in all its runs. If it was restored, only the backups of its origin have its records."""

import itertools
import json
import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition

from brokers import DEADLINE_SECONDS, Brokers, running
from clients import felix, felix_program, tail
from mock_bucket import Bucket, Request, Response, error
from stores import Store, ended, until_now
from test_kafka_groups import consumer

pytestmark = pytest.mark.long


@dataclass
class Site:
    """A bucket, and the clusters that use it."""

    folder: Path
    bucket: Bucket
    store: Store
    numbers: Iterator[int] = field(default_factory=itertools.count)

    def new_cluster(self) -> AbstractContextManager[Brokers]:
        return running(felix_program("felix-broker"), self.folder / str(next(self.numbers)), 1)

    def back_up_without(self, brokers: Brokers, name: str, *arguments: str) -> str:
        """Fails for the stream of this name."""

        def refuse(request: Request) -> Response | None:
            return error(403, "AccessDenied") if request.method == "PUT" and f"/streams/{name}/" in request.path else None

        self.bucket.interfere = refuse
        said = self.store.run(brokers, "backup", "URL", "--timeout=2s", *arguments, code=1)
        self.bucket.interfere = lambda _: None
        return said

    def last_manifest(self) -> str:
        return max(name for name in self.bucket.objects if "/manifests/" in name)

    def last_writer(self) -> str:
        return self.last_manifest().split("-")[1]


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    bucket = Bucket()
    with bucket.served() as store:
        yield Site(tmp_path, bucket, store)


def incarnation_of(brokers: Brokers, name: str) -> str:
    return str(brokers.call("GET", f"streams/{name}")["stream"]["incarnation"])


def create(brokers: Brokers, name: str, *records: str) -> str:
    """Returns the stream's incarnation."""
    brokers.create_stream(name, {"class": "durable"})
    if records:
        felix(brokers, "publish", name, *records)
    return incarnation_of(brokers, name)


def delete_orders(brokers: Brokers) -> None:
    felix(brokers, "streams", "delete", "orders", "--yes")


def orders(brokers: Brokers) -> list[str]:
    return [record["value"] for record in tail(brokers, "orders") if "offset" in record]


def test_recoveries_in_a_row_keep_the_records_and_positions(site: Site) -> None:
    with site.new_cluster() as brokers:
        needed = [create(brokers, "orders", "beer", "wine")]
        felix(brokers, "tail", "orders", "--group=bar", "--count=1")
        site.store.run(brokers, "backup", "URL")
    for _ in range(2):
        with site.new_cluster() as brokers:
            site.store.run(brokers, "restore", "URL", "--exclusive")
            needed.append(incarnation_of(brokers, "orders"))
            for _ in range(2):
                assert "does not continue" not in site.back_up_without(brokers, "orders", "--keep=1ms")
    with site.new_cluster() as brokers:
        for command in ("list", "verify"):
            assert "only the records that it was restored with" in site.store.run(brokers, "backup", command, "URL")
        assert "only the records that it was restored with" in site.store.run(brokers, "restore", "URL", "--exclusive")
        assert felix(brokers, "tail", "orders", "--group=bar", "--count=1").split() == ["wine"]
        site.store.run(brokers, "backup", "URL")
        assert "back that stream up" in site.store.run(brokers, "backup", "forget", "URL", "orders", needed[0], code=1)
        for incarnation in reversed(needed):
            site.store.run(brokers, "backup", "forget", "URL", "orders", incarnation)
    with site.new_cluster() as brokers:
        site.store.run(brokers, "restore", "URL", "--exclusive")
        assert orders(brokers) == ["beer", "wine"]


@pytest.mark.parametrize("stray", [[], ["stray"]])
def test_a_recovery_passes_over_the_stream_that_was_in_the_way(stray: list[str], site: Site) -> None:
    with site.new_cluster() as brokers:
        origin = create(brokers, "orders", "beer")
        site.store.run(brokers, "backup", "URL")
    with site.new_cluster() as brokers:
        create(brokers, "orders", *stray)
        site.store.run(brokers, "backup", "URL")
        delete_orders(brokers)
        site.store.run(brokers, "restore", "URL", "orders", "--incarnation", origin)
        site.back_up_without(brokers, "orders")
    for choice in ([], ["--writer", site.last_writer()]):
        with site.new_cluster() as brokers:
            site.store.run(brokers, "restore", "URL", "--exclusive", *choice)
            assert orders(brokers) == ["beer"]


def test_a_drill_does_not_bring_back_what_another_writer_has_deleted(site: Site) -> None:
    with site.new_cluster() as brokers, site.new_cluster() as drill:
        create(brokers, "orders", "beer")
        create(brokers, "audit", "opened")
        site.store.run(brokers, "backup", "URL")
        delete_orders(brokers)
        site.store.run(brokers, "backup", "URL")
        writer = site.last_writer()
        site.store.run(drill, "restore", "URL", "orders")
        site.back_up_without(drill, "orders")
    with site.new_cluster() as brokers:
        assert "stream orders was deleted" in site.store.run(brokers, "restore", "URL", "--exclusive", "--writer", writer)


def test_a_copy_beside_its_origin_is_not_restored_empty(site: Site) -> None:
    with site.new_cluster() as brokers:
        create(brokers, "orders", "beer")
        site.store.run(brokers, "backup", "URL")
        site.store.run(brokers, "restore", "URL", "orders", "--as=copy")
        site.back_up_without(brokers, "copy")
        assert "stream copy has failed in every run" in site.store.run(brokers, "restore", "URL", "copy", "--as=third", code=1)


def test_a_drill_without_a_copy_does_not_block_a_recovery(site: Site) -> None:
    with site.new_cluster() as brokers, site.new_cluster() as drill:
        create(brokers, "orders", "beer")
        create(brokers, "audit", "opened")
        site.store.run(brokers, "backup", "URL")
        site.store.run(drill, "restore", "URL", "orders")
        site.back_up_without(drill, "orders")
        site.store.run(brokers, "backup", "URL")
        delete_orders(brokers)
        site.store.run(brokers, "backup", "URL")
    with site.new_cluster() as brokers:
        assert "stream orders was deleted" in site.store.run(brokers, "restore", "URL", "--exclusive")


def test_a_time_before_the_first_copy_gives_no_empty_table(site: Site) -> None:
    with site.new_cluster() as brokers:
        brokers.create_stream("orders", {"class": "durable", "compaction": {}})
        felix(brokers, "publish", "orders", "-K", "=", "first=beer")
        origin = incarnation_of(brokers, "orders")
        site.store.run(brokers, "backup", "URL")
        delete_orders(brokers)
        site.store.run(brokers, "restore", "URL")
        site.back_up_without(brokers, "orders")
        until = until_now()
        site.store.run(brokers, "backup", "URL")
        site.store.run(brokers, "backup", "forget", "URL", "orders", origin)
    with site.new_cluster() as brokers:
        restore = site.store.start(brokers, "restore", "URL", "orders", until)
        said = ended(restore, 0, 1)
        assert restore.returncode == 1 or orders(brokers) == ["beer"], said


def test_the_first_copy_holds_no_position_back_below_the_first_record(site: Site) -> None:
    with site.new_cluster() as brokers:
        create(brokers, "audit", "opened")
        create(brokers, "orders", "beer", "wine")
        felix(brokers, "tail", "orders", "--group=bar", "--count=1")
        felix(brokers, "streams", "delete-records", "orders", "--before=1", "--yes")
        site.back_up_without(brokers, "orders")
        felix(brokers, "publish", "audit", "closed")
        site.back_up_without(brokers, "audit")
    with site.new_cluster() as brokers:
        site.store.run(brokers, "restore", "URL", "orders")
        first = json.loads(felix(brokers, "tail", "orders", "--group=bar", "--count=1", "--json").splitlines()[0])
        assert first.get("value") == "wine", first


def restore_orders_anew(site: Site, brokers: Brokers) -> None:
    site.store.run(brokers, "backup", "URL")
    delete_orders(brokers)
    site.store.run(brokers, "restore", "URL")


def test_a_repeated_restore_accepts_the_stream(site: Site) -> None:
    with site.new_cluster() as brokers:
        create(brokers, "orders", "beer")
        restore_orders_anew(site, brokers)
        site.back_up_without(brokers, "orders")
        site.store.run(brokers, "restore", "URL", "--exclusive")


def test_a_new_group_of_kafka_is_restored_within_the_range(site: Site) -> None:
    with site.new_cluster() as brokers:
        create(brokers, "orders", "beer", "wine", "tea")
        felix(brokers, "streams", "delete-records", "orders", "--before=1", "--yes")
        restore_orders_anew(site, brokers)
        with consumer(brokers, "new") as member:
            member.commit(offsets=[TopicPartition("orders", 0, 2)], asynchronous=False)
        site.back_up_without(brokers, "orders")
    with site.new_cluster() as brokers:
        site.store.run(brokers, "restore", "URL", "--exclusive")
        with consumer(brokers, "new") as member:
            assert member.committed([TopicPartition("orders", 0)], DEADLINE_SECONDS)[0].offset == 1


def test_a_commit_that_was_held_back_is_restored_within_the_range(site: Site) -> None:
    with site.new_cluster() as brokers:
        create(brokers, "orders", "beer", "wine", "tea")
        with consumer(brokers, "bar") as member:
            member.commit(offsets=[TopicPartition("orders", 0, 1)], asynchronous=False)
            site.store.run(brokers, "backup", "URL")
            member.commit(offsets=[TopicPartition("orders", 0, 2)], asynchronous=False)
        felix(brokers, "streams", "delete-records", "orders", "--before=2", "--yes")
        create(brokers, "audit", "opened")
        site.back_up_without(brokers, "audit")
    with site.new_cluster() as brokers:
        assert "go on at the first record" in site.store.run(brokers, "restore", "URL", "--exclusive")
        with consumer(brokers, "bar") as member:
            assert member.committed([TopicPartition("orders", 0)], DEADLINE_SECONDS)[0].offset == 2


def test_copies_of_empty_shards_do_not_hide_the_failure(site: Site) -> None:
    with site.new_cluster() as brokers:
        create(brokers, "orders", "old")
        site.store.run(brokers, "backup", "URL")
    with site.new_cluster() as brokers:
        brokers.create_stream("orders", {"class": "durable", "shards": 2})
        felix(brokers, "publish", "orders", "-K", "=", "first=beer")
        site.back_up_without(brokers, "orders")
    with site.new_cluster() as brokers:
        for command in (["backup", "verify", "URL"], ["restore", "URL", "--exclusive"]):
            assert "has failed in every run" in site.store.run(brokers, *command)


def test_overlapping_runs_hide_neither_failures_nor_deletions(site: Site) -> None:
    is_held, has_failed = threading.Event(), threading.Event()

    def hold(request: Request) -> None:
        if request.method == "PUT" and "/manifests/" in request.path:
            is_held.set()
            has_failed.wait(DEADLINE_SECONDS)

    with site.new_cluster() as brokers:
        create(brokers, "audit", "opened")
        site.store.run(brokers, "backup", "URL")
        create(brokers, "orders", "beer")
        site.bucket.interfere = hold
        first = site.store.start(brokers, "backup", "URL")
        assert is_held.wait(DEADLINE_SECONDS)
        felix(brokers, "publish", "orders", "wine")
        site.back_up_without(brokers, "orders")
        has_failed.set()
        ended(first, 0)
        felix(brokers, "streams", "delete", "audit", "--yes")
        site.back_up_without(brokers, "orders")
    with site.new_cluster() as brokers:
        said = site.store.run(brokers, "restore", "URL", "--exclusive")
        assert "has failed in later backups" in said
        assert "stream audit was deleted" in said


def test_forget_keeps_an_origin_that_has_only_consumers(site: Site) -> None:
    with site.new_cluster() as brokers:
        origin = create(brokers, "orders", "beer")
        felix(brokers, "tail", "orders", "--group=bar", "--count=1")
        felix(brokers, "streams", "delete-records", "orders", "--before=1", "--yes")
        restore_orders_anew(site, brokers)
        felix(brokers, "publish", "orders", "wine")
        site.back_up_without(brokers, "orders")
        assert "back that stream up" in site.store.run(brokers, "backup", "forget", "URL", "orders", origin, code=1)


def test_forget_deletes_nothing_while_a_manifest_is_damaged(site: Site) -> None:
    with site.new_cluster() as brokers:
        origin = create(brokers, "orders", "beer")
        site.store.run(brokers, "backup", "URL")
        delete_orders(brokers)
        site.store.run(brokers, "restore", "URL")
        site.back_up_without(brokers, "orders")
        site.bucket.objects[site.last_manifest()] += b"}"
        before = dict(site.bucket.objects)
        site.store.run(brokers, "backup", "forget", "URL", "orders", origin, code=1)
        assert site.bucket.objects == before


def test_forget_refuses_an_incarnation_that_fits_two_streams(site: Site) -> None:
    with site.new_cluster() as brokers:
        digit = create(brokers, "orders", "beer")[0]
        site.store.run(brokers, "backup", "URL")
        delete_orders(brokers)
        while not create(brokers, "orders", "wine").startswith(digit):
            delete_orders(brokers)
        site.back_up_without(brokers, "orders")
        assert "fits several streams" in site.store.run(brokers, "backup", "forget", "URL", "orders", digit, code=1)
