"""The broker that `felix` talks to ends or hangs in the middle of a run or a restore, with and without others that serve."""

import re
import shutil
import signal
import ssl
import threading
from contextlib import closing
from http.client import HTTPSConnection
from pathlib import Path

import pytest

from brokers import DEADLINE_SECONDS, Brokers, running, wait_for
from clients import felix, felix_program, tail
from mock_bucket import Bucket, Request, Response, error, serving
from stores import ended

pytestmark = pytest.mark.long

STREAMS = [f"orders-{number}" for number in range(6)]


def hit_first_broker(brokers: Brokers, bucket: Bucket, how: signal.Signals) -> threading.Event:
    """At the next request for a shard's objects."""
    is_hit = threading.Event()

    def hit(request: Request) -> None:
        if "/streams/" in request.path:
            brokers.processes[1].send_signal(how)
            is_hit.set()

    bucket.interfere = hit
    return is_hit


@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGSTOP])
def test_the_other_brokers_take_over(how: signal.Signals, tmp_path: Path) -> None:
    bucket = Bucket()
    with running(felix_program("felix-broker"), tmp_path) as brokers, bucket.served() as store:
        for name in STREAMS:
            brokers.create_stream(name, {"class": "quorum", "shards": 3})
            felix(brokers, "publish", name, "-K", "=", given="".join(f"{key}=beer\n" for key in range(30)))
        is_hit = hit_first_broker(brokers, bucket, how)
        assert f"{len(STREAMS)} streams backed up" in store.run(brokers, "backup", "URL")
        assert is_hit.is_set()

        bucket.interfere = lambda _: None
        brokers.start(1)
        brokers.wait_until_serving()
        is_hit = hit_first_broker(brokers, bucket, how)
        # One of its three shards is placed on the lost broker.
        assert "30 records" in store.run(brokers, "restore", "URL", STREAMS[0], "--as=copy", "--class=durable", "--timeout=20s")
        assert is_hit.is_set()
        brokers.start(1)
        brokers.wait_until_serving()
        assert sum("offset" in record for record in tail(brokers, "copy")) == 30


@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGSTOP])
def test_without_any_broker_the_timeouts_of_the_shards_do_not_add_up(how: signal.Signals, tmp_path: Path) -> None:
    """Their sum would exceed the deadline of a process."""
    bucket = Bucket()
    with running(felix_program("felix-broker"), tmp_path, 1) as brokers, bucket.served() as store:
        brokers.create_stream("orders", {"class": "durable", "shards": 256})
        felix(brokers, "publish", "orders", "-K", "=", given="".join(f"{key}=beer\n" for key in range(3000)))
        is_hit = hit_first_broker(brokers, bucket, how)
        assert "stream orders" in store.run(brokers, "backup", "URL", "--timeout=4s", code=3)
        assert is_hit.is_set()

        bucket.interfere = lambda _: None
        brokers.start(1)
        brokers.wait_until_serving()
        store.run(brokers, "backup", "URL")
        assert "3000 records" in store.run(brokers, "restore", "URL", "orders", "--as=copy").replace(",", "")


def test_a_restore_names_the_streams_that_no_run_has_copied(tmp_path: Path) -> None:
    bucket = Bucket()
    with bucket.served() as store:
        with running(felix_program("felix-broker"), tmp_path / "lost", 1) as brokers:
            brokers.create_stream("audit", {"class": "durable"})
            store.run(brokers, "backup", "URL")
            for name in STREAMS:
                brokers.create_stream(name, {"class": "durable", "shards": 8})
                felix(brokers, "publish", name, "-K", "=", given="".join(f"{key}=beer\n" for key in range(100)))
            hit_first_broker(brokers, bucket, signal.SIGKILL)
            store.run(brokers, "backup", "URL", "--timeout=2s", code=3)

        bucket.interfere = lambda _: None
        with running(felix_program("felix-broker"), tmp_path / "new", 1) as brokers:
            assert f"stream {STREAMS[-1]} has failed in every run" in store.run(brokers, "restore", "URL", STREAMS[-1], code=1)
            for command in (["restore"], ["backup", "verify"], ["backup", "list"]):
                said = store.run(brokers, *command, "URL")
                named = re.findall(r"stream (\S+) \((\w+)\) has failed in every run", said)
                assert [name for name, _ in named] == STREAMS, said
            name, incarnation = named[0]
            store.run(brokers, "backup", "forget", "URL", name, incarnation)
            assert name not in store.run(brokers, "backup", "list", "URL")


def test_a_stream_is_forgotten_in_a_store_without_any_copied_stream(tmp_path: Path) -> None:
    bucket = Bucket()
    with running(felix_program("felix-broker"), tmp_path, 1) as brokers, bucket.served() as store:
        brokers.create_stream("orders", {"class": "durable"})
        felix(brokers, "publish", "orders", "beer")
        incarnation = brokers.call("GET", "streams/orders")["stream"]["incarnation"]
        hit_first_broker(brokers, bucket, signal.SIGKILL)
        store.run(brokers, "backup", "URL", "--timeout=2s", code=3)

        bucket.interfere = lambda _: None
        assert "stream orders has failed in every run" in store.run(brokers, "backup", "verify", "URL", code=1)
        store.run(brokers, "backup", "forget", "URL", "orders", incarnation)
        assert "check its bucket and prefix" in store.run(brokers, "backup", "verify", "URL", code=1)


def outrun_the_backup(brokers: Brokers, name: str) -> None:
    """Publishes until retention has removed the second record of the stream."""

    def is_outrun() -> bool:
        felix(brokers, "publish", name, given=f"{'x' * 100_000}\n" * 100)
        return bool(brokers.shards(name)[0]["firstOffset"] > 1)

    wait_for("retention", is_outrun)


def test_a_run_that_has_found_a_gap_does_not_wait_for_a_broker(tmp_path: Path) -> None:
    """No later run reports that gap, and a run that waits may be stopped."""
    with running(felix_program("felix-broker"), tmp_path) as brokers, Bucket().served() as store:
        brokers.create_stream("audit", {"class": "durable", "shards": 3})
        brokers.create_stream("orders", {"class": "quorum", "retention": {"bytes": 16 << 20}})
        felix(brokers, "publish", "orders", "beer")
        store.run(brokers, "backup", "URL")
        outrun_the_backup(brokers, "orders")
        brokers.kill(3)

        said = store.run(brokers, "backup", "URL", "--timeout=1h", code=1)
        assert "retention has removed the offsets" in said
        assert "stream audit" in said


def test_the_next_run_reports_the_gap_that_a_killed_run_has_stored(tmp_path: Path) -> None:
    bucket = Bucket()
    with running(felix_program("felix-broker"), tmp_path, 1) as brokers, bucket.served() as store:
        brokers.create_stream("orders", {"class": "durable", "retention": {"bytes": 16 << 20}})
        felix(brokers, "publish", "orders", "beer")
        store.run(brokers, "backup", "URL")

        def kill(request: Request) -> Response | None:
            if request.method != "PUT" or not request.path.endswith(".batches"):
                return None
            run.kill()
            return error(503, "SlowDown")

        outrun_the_backup(brokers, "orders")
        bucket.interfere = kill
        run = store.start(brokers, "backup", "URL")
        ended(run, -signal.SIGKILL)
        assert any(name.endswith(".gap") for name in bucket.objects)

        bucket.interfere = lambda _: None
        assert "retention has removed the offsets" in store.run(brokers, "backup", "URL", code=1)
        store.run(brokers, "backup", "URL")


def replace_volume(brokers: Brokers) -> None:
    brokers.kill(1)
    shutil.rmtree(brokers.folder / "1")
    brokers.start(1)
    brokers.wait_until_serving()


@pytest.mark.parametrize("is_restored", [False, True])
def test_a_broker_that_comes_back_empty_during_a_run_has_deleted_nothing(is_restored: bool, tmp_path: Path) -> None:
    bucket = Bucket()
    with running(felix_program("felix-broker"), tmp_path, 1) as brokers, bucket.served() as store:
        brokers.create_stream("orders", {"class": "durable"})
        felix(brokers, "publish", "orders", "beer")
        store.run(brokers, "backup", "URL")
        if is_restored:
            felix(brokers, "streams", "delete", "orders", "--yes")
            store.run(brokers, "restore", "URL")
        felix(brokers, "publish", "orders", "wine")
        is_copying, is_replaced = threading.Event(), threading.Event()

        def hold(request: Request) -> None:
            if "/streams/" in request.path:
                is_copying.set()
                is_replaced.wait(DEADLINE_SECONDS)

        bucket.interfere = hold
        run = store.start(brokers, "backup", "URL")
        assert is_copying.wait(DEADLINE_SECONDS)
        replace_volume(brokers)
        is_replaced.set()
        assert "another cluster has taken the place" in ended(run, 1)
        assert "1 record," in store.run(brokers, "restore", "URL", "--exclusive")


def test_a_broker_that_comes_back_empty_while_a_run_identifies_it_has_deleted_nothing(tmp_path: Path) -> None:
    has_listed, is_waiting, is_replaced = threading.Event(), threading.Event(), threading.Event()
    with running(felix_program("felix-broker"), tmp_path, 1) as brokers, Bucket().served() as store:
        brokers.create_stream("orders", {"class": "durable"})
        felix(brokers, "publish", "orders", "beer")
        store.run(brokers, "backup", "URL")

        def relay(request: Request) -> Response:
            """Holds up the request for the broker's id that follows the first list of streams."""
            if request.path.endswith("/streams"):
                has_listed.set()
            elif request.path.endswith("/broker") and has_listed.is_set():
                is_waiting.set()
                is_replaced.wait(DEADLINE_SECONDS)
            context = ssl.create_default_context(cafile=brokers.ca)
            headers = {"authorization": request.headers["authorization"]}
            with closing(HTTPSConnection(brokers.address(1, "admin"), context=context)) as admin:
                admin.request(request.method, request.path, request.body or None, headers)
                response = admin.getresponse()
                return Response(response.status, response.read(), {"content-type": "application/json"})

        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(tmp_path / "broker.crt", tmp_path / "broker.key")
        with serving(relay, brokers.host, tls) as url:
            run = store.start(brokers, "backup", "URL", "--admin-api", url.removeprefix("https://"))
            assert is_waiting.wait(DEADLINE_SECONDS)
            replace_volume(brokers)
            is_replaced.set()
            assert "another cluster has taken the place" in ended(run, 1)
        assert "1 record," in store.run(brokers, "restore", "URL", "--exclusive")
