"""The fixtures `felix_broker` and `felix_cluster`. pytest finds them through the package's entry point."""

from collections.abc import Iterator

import pytest

from .testing import Broker, Cluster


@pytest.fixture
def felix_broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    """A running `felix.testing.Broker` without streams, for this test alone. It needs `felix-broker` on the `PATH`."""
    with Broker(tmp_path_factory.mktemp("felix")) as broker:
        yield broker
    # pytest shows this only if the test has failed.
    print(broker.log_file.read_text(errors="replace"))


@pytest.fixture
def felix_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The same with three brokers, for quorum streams. It also needs `openssl`."""
    with Cluster(tmp_path_factory.mktemp("felix")) as cluster:
        yield cluster
    for broker in cluster.brokers:
        print(broker.log_file.read_text(errors="replace"))
