"""What goes wrong with a store or a volume gets an error that names the remedy, and harms nothing."""

import signal
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from brokers import Brokers, running
from clients import felix, felix_program, run
from stores import Store

pytestmark = pytest.mark.long


@pytest.fixture
def brokers(tmp_path: Path) -> Iterator[Brokers]:
    with running(felix_program("felix-broker"), tmp_path / "brokers", 1) as brokers:
        brokers.create_stream("orders", {"class": "durable"})
        felix(brokers, "publish", "orders", "two beers")
        yield brokers


def test_a_store_that_refuses_fails_or_hangs(brokers: Brokers, s3: Store) -> None:
    s3.run(brokers, "backup", "URL")
    stranger = replace(s3, variables=s3.variables | {"AWS_SECRET_ACCESS_KEY": "wrong"})
    assert "AWS_SECRET_ACCESS_KEY" in stranger.run(brokers, "backup", "URL", code=1)
    assert "check that the bucket exists" in s3.run(brokers, "backup", "s3://missing/felix", code=1)
    assert s3.server is not None
    s3.server.send_signal(signal.SIGSTOP)
    for command in ("backup", "restore"):
        assert "AWS_ENDPOINT_URL" in s3.run(brokers, command, "URL", "--timeout=1s", code=3)
    s3.server.send_signal(signal.SIGCONT)
    assert "1 record intact" in s3.run(brokers, "backup", "verify", "URL")
    s3.server.kill()
    assert "AWS_ENDPOINT_URL" in s3.run(brokers, "backup", "URL", "--timeout=1s", code=3)


def test_a_volume_that_is_too_small_stays_as_it_was(brokers: Brokers, s3: Store, tmp_path: Path) -> None:
    felix(brokers, "publish", "orders", given=("x" * 100_000 + "\n") * 400)
    s3.run(brokers, "backup", "URL")
    volume = tmp_path / "small" / "1"
    volume.mkdir(parents=True)
    run(["mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", volume])
    try:
        with running(felix_program("felix-broker"), volume.parent, 1) as small:
            assert "enlarge it" in s3.run(small, "restore", "URL", code=1)
            assert small.call("GET", "streams").keys() == {"catalogueVersion", "streams"}
            small.create_stream("orders", {"class": "durable"})
            felix(small, "publish", "orders", "there is room")
    finally:
        run(["umount", "--lazy", volume])
