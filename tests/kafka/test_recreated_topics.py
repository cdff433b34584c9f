"""Idempotent producers keep running while their topics are deleted and created again."""

from collections.abc import Iterator

import pytest

from brokers import Brokers, running
from clients import Driver, felix_program, tail
from test_idle_producers import CLASSES, OTHERS, PYTHON

# If kafka-go refreshes its metadata while the topic is deleted, it refuses records itself until its next refresh.
CLIENTS = [client for client in PYTHON + OTHERS if client != "kafka-go"]


@pytest.fixture(scope="module")
def three_brokers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Brokers]:
    with running(felix_program("felix-broker"), tmp_path_factory.mktemp("recreated")) as brokers:
        yield brokers


@pytest.mark.long
@pytest.mark.parametrize("client", CLIENTS)
def test_a_producer_outlives_its_topic(client: str, three_brokers: Brokers) -> None:
    classes = {f"{client}-{stream_class}": stream_class for stream_class in CLASSES}
    for topic, stream_class in classes.items():
        three_brokers.create_stream(topic, {"class": stream_class})
    with Driver(client, three_brokers, f"{client}-memory").idempotent_producer() as send:
        for topic, stream_class in classes.items():
            send(topic, "before")
            three_brokers.call("DELETE", f"streams/{topic}?owner=test")
            three_brokers.create_stream(topic, {"class": stream_class})
            send(topic, "after")
            send(topic, "again")
            assert [record["value"] for record in tail(three_brokers, topic)] == ["after", "again"], topic
