"""The tests share three brokers, and each has a stream of its own."""

import itertools
from collections.abc import Iterator

import pytest

from brokers import Brokers, running
from clients import SHARDS, felix_program
from tokens import service_account_token

numbers = itertools.count(1)


@pytest.fixture(scope="session")
def shared_brokers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Brokers]:
    with running(felix_program("felix-broker"), tmp_path_factory.mktemp("brokers"), flags=["--kafka-manage-topics"]) as brokers:
        yield brokers


@pytest.fixture(scope="module")
def closed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Brokers, str]]:
    """Brokers that check tokens, and one of the ServiceAccount shop/checkout."""
    token, kubernetes = service_account_token("shop", "checkout")
    with running(felix_program("felix-broker"), tmp_path_factory.mktemp("closed")) as brokers:
        brokers.call("PUT", "authentication", {"spec": {"type": "token", "kubernetes": kubernetes}})
        yield brokers, token


@pytest.fixture
def brokers(shared_brokers: Brokers) -> Iterator[Brokers]:
    """pytest shows what they have logged if the test fails."""
    starts = {log: log.stat().st_size for log in sorted(shared_brokers.folder.glob("*.log"))}
    yield shared_brokers
    for log, start in starts.items():
        print(f"{log}:\n{log.read_bytes()[start:].decode()}")


@pytest.fixture
def topic(brokers: Brokers) -> str:
    name = f"topic-{next(numbers)}"
    brokers.create_stream(name, {"class": "quorum", "shards": SHARDS, "partitioner": "kafka"})
    return name
