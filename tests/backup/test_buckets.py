"""Buckets that fail for a while, lock their objects, lie in another region or have a private CA, and a run's requests."""

import threading
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from brokers import DEADLINE_SECONDS, Brokers, running
from clients import felix, felix_program
from mock_bucket import Bucket, Request, Response, error
from stores import Store, tls_in

SMALL_OBJECTS = 6
# What the manual gives for a usual run, beside the requests for its shards.
OTHER_REQUESTS = 6


@pytest.fixture(scope="module")
def brokers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Brokers]:
    with running(felix_program("felix-broker"), tmp_path_factory.mktemp("brokers"), 1) as brokers:
        for name in ("orders", "idle"):
            brokers.create_stream(name, {"class": "durable"})
            felix(brokers, "publish", name, "two beers")
        yield brokers


@pytest.fixture
def bucket() -> Bucket:
    return Bucket()


@pytest.fixture
def mock(bucket: Bucket) -> Iterator[Store]:
    with bucket.served() as store:
        yield store


def back_up_and_restore(brokers: Brokers, store: Store) -> None:
    store.run(brokers, "backup", "URL")
    assert "1 record" in store.run(brokers, "restore", "URL", "idle", "--as", "copy")
    felix(brokers, "streams", "delete", "copy", "--yes")


def test_a_response_that_breaks_off_is_requested_again(brokers: Brokers, bucket: Bucket, mock: Store) -> None:
    failed: set[str] = set()

    def fail_once(request: Request) -> Response | None:
        if request.method in failed:
            return None
        failed.add(request.method)
        return error(400, "RequestTimeout") if request.method == "PUT" else Response(200, breaks_off=True)

    bucket.interfere = fail_once
    back_up_and_restore(brokers, mock)
    assert failed >= {"LIST", "GET", "PUT"}


@pytest.mark.long
@pytest.mark.parametrize("hangs", [False, True])
def test_a_store_that_fails_for_a_minute_ends_no_restore(brokers: Brokers, bucket: Bucket, mock: Store, hangs: bool) -> None:
    times: list[float] = []

    def fail(request: Request) -> Response | None:
        if request.method != "GET" or not request.path.endswith(".batches"):
            return None
        times.append(time.monotonic())
        if times[-1] - times[0] >= 59:
            return None
        if hangs:
            time.sleep(DEADLINE_SECONDS)
        return error(503, "SlowDown")

    bucket.interfere = fail
    back_up_and_restore(brokers, mock)


@pytest.mark.parametrize("is_locked", [True, False])
def test_only_a_bucket_with_object_lock_gets_checksums(brokers: Brokers, bucket: Bucket, mock: Store, is_locked: bool) -> None:
    def check(request: Request) -> Response | None:
        is_wrong = request.method == "PUT" and ("x-amz-checksum-sha256" in request.headers) != is_locked
        return error(400, "InvalidRequest") if is_wrong else None

    bucket.interfere = check
    mock.run(brokers, "backup", "URL")


def test_a_lock_that_refuses_deletions_stops_only_pruning(brokers: Brokers, bucket: Bucket, mock: Store) -> None:
    def lock(request: Request) -> Response | None:
        is_change = request.method == "DELETE" or (request.method == "PUT" and request.path in bucket.objects)
        return error(403, "RetentionPolicyNotMet") if is_change else None

    bucket.interfere = lock
    mock.run(brokers, "backup", "URL")
    mock.run(brokers, "backup", "URL")
    output = mock.run(brokers, "backup", "URL", "--keep=1ms", code=1)
    assert "2 streams backed up" in output
    assert "for longer than its lock lasts (--keep)" in output
    mock.run(brokers, "backup", "verify", "URL")


@pytest.mark.parametrize("status", [301, 400])
def test_the_region_of_the_bucket_is_followed(brokers: Brokers, bucket: Bucket, mock: Store, status: int) -> None:
    refusal = error(status, "PermanentRedirect", {"x-amz-bucket-region": "eu-north-1"})
    bucket.interfere = lambda request: None if "/eu-north-1/s3/" in request.headers["authorization"] else refusal
    mock.run(brokers, "backup", "URL")


def test_a_private_ca_is_trusted_once_it_is_named(brokers: Brokers, bucket: Bucket, tmp_path: Path) -> None:
    with bucket.served(brokers.host, tls_in(brokers.folder)) as store:

        def having(variable: str, file: Path) -> Store:
            return replace(store, variables=store.variables | {variable: str(file)})

        for wrong in (tmp_path / "missing", brokers.folder / "token"):
            assert "FELIX_STORE_CA" in having("FELIX_STORE_CA", wrong).run(brokers, "backup", "URL", code=1)
        assert bucket.requests == []
        for variable in ("FELIX_STORE_CA", "SSL_CERT_FILE"):
            having(variable, brokers.ca).run(brokers, "backup", "URL")


@pytest.mark.long
def test_an_unknown_ca_is_refused_with_the_remedy(brokers: Brokers, bucket: Bucket) -> None:
    with bucket.served(brokers.host, tls_in(brokers.folder)) as store:
        assert "FELIX_STORE_CA" in store.run(brokers, "backup", "URL", code=1)
        assert bucket.requests == []


def test_a_usual_run_lists_no_old_objects_and_a_restore_fetches_many(brokers: Brokers, bucket: Bucket, mock: Store) -> None:
    runs = []
    for _ in range(SMALL_OBJECTS):
        felix(brokers, "publish", "orders", "another")
        bucket.requests.clear()
        bucket.listed.clear()
        mock.run(brokers, "backup", "URL")
        old = sum("/streams/" in name for name in bucket.listed)
        of_shards = Counter(request.method for request in bucket.requests if "/streams/" in request.path)
        runs.append((old, dict(of_shards), len(bucket.requests) - of_shards.total() <= OTHER_REQUESTS))
    # The first run and the first of a day do more.
    assert runs.count((0, {"LIST": 1, "PUT": 1}, True)) >= SMALL_OBJECTS - 2, runs

    together = threading.Barrier(SMALL_OBJECTS, timeout=DEADLINE_SECONDS)

    def wait_for_all(request: Request) -> None:
        if request.path.endswith(".batches"):
            together.wait()

    bucket.interfere = wait_for_all
    mock.run(brokers, "restore", "URL", "orders", "--as", "copy")
    felix(brokers, "streams", "delete", "copy", "--yes")
