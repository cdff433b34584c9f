"""The fixture `felix_broker`. pytest finds it through the package's entry point."""

from collections.abc import Iterator

import pytest

from .testing import Broker


@pytest.fixture
def felix_broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    """A running `felix.testing.Broker` without streams, for this test alone. It needs `felix-broker` on the `PATH`."""
    with Broker(tmp_path_factory.mktemp("felix")) as broker:
        yield broker
    # pytest shows this only if the test has failed.
    print(broker.log_file.read_text(errors="replace"))
