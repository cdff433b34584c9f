"""A proxy holds back a request of a real client, and releases it during the client's next transaction."""

import math
import uuid
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass

import pytest
from confluent_kafka import KafkaException, Producer

from brokers import DEADLINE_SECONDS, Brokers, running, wait_for
from clients import felix_program, tail
from proxy import Api, Proxy
from transactors import committed_offset, committed_values, transactor

pytestmark = pytest.mark.long

# kafkajs does not repeat these requests.
CLIENTS = ["librdkafka", "java-3", "java-4", "franz-go", "sarama", "aiokafka", "kafka-python"]


@dataclass(frozen=True)
class Scene:
    brokers: Brokers
    proxy: Proxy
    topic: str

    def expect(self, *values: int) -> None:
        """Kafka's consumers and Felix's readers get just these."""
        assert committed_values({"bootstrap.servers": self.brokers.bootstrap()}, self.topic, values[-1]) == list(values)
        assert [int(record["value"]) for record in tail(self.brokers, self.topic)] == list(values)

    def offset(self) -> int:
        return committed_offset({"bootstrap.servers": self.brokers.bootstrap()}, self.topic)


@pytest.fixture(scope="module", params=[1, 3])
def plaintext(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Brokers]:
    folder = tmp_path_factory.mktemp("plaintext")
    with running(felix_program("felix-broker"), folder, request.param, ["--kafka-plaintext"]) as brokers:
        yield brokers


@pytest.fixture
def scene(plaintext: Brokers) -> Iterator[Scene]:
    topic = f"late-{uuid.uuid4()}"
    plaintext.create_stream(topic, {"class": "durable" if len(plaintext.numbers) == 1 else "quorum"})
    with closing(Proxy(plaintext.bootstrap())) as proxy:
        yield Scene(plaintext, proxy, topic)


@pytest.mark.parametrize("client", CLIENTS)
def test_a_late_commit_does_not_commit_the_next_transaction(client: str, scene: Scene) -> None:
    with transactor(client, scene.proxy.bootstrap, scene.topic) as producer:
        scene.proxy.hold(Api.END_TXN)
        producer.do("begin", "send 1", "commit", "begin", "send 2")
        scene.proxy.release()
        producer.do("send 3", "abort", "begin", "send 4", "commit")
    scene.expect(1, 4)


@pytest.mark.parametrize("client", CLIENTS)
def test_a_late_abort_does_not_abort_the_next_transaction(client: str, scene: Scene) -> None:
    with transactor(client, scene.proxy.bootstrap, scene.topic) as producer:
        scene.proxy.hold(Api.END_TXN)
        producer.do("begin", "send 1", "abort", "begin", "send 2")
        scene.proxy.release()
        producer.do("send 3", "commit")
    scene.expect(2, 3)


@pytest.mark.parametrize("client", CLIENTS)
def test_late_copies_of_a_whole_transaction_change_nothing(client: str, scene: Scene) -> None:
    with transactor(client, scene.proxy.bootstrap, scene.topic) as producer:
        for api in Api:
            scene.proxy.hold(api)
        producer.do("begin", "send 1", "offset 1", "abort", "begin", "send 2", "offset 2")
        scene.proxy.release()
        producer.do("send 3", "commit")
    scene.expect(2, 3)
    assert scene.offset() == 2


@pytest.mark.parametrize("client", ["librdkafka", "java-3", "java-4", "kafkajs"])
def test_a_record_that_has_timed_out_does_not_join_the_next_transaction(client: str, scene: Scene) -> None:
    """The late batch has just the sequence that the partition expects. kafkajs does not even raise its epoch."""
    with transactor(client, scene.proxy.bootstrap, scene.topic, impatient=True) as producer:
        scene.proxy.hold(Api.PRODUCE, math.inf)
        producer.do("begin")
        assert producer.attempt("send 1")
        producer.do("abort")
        scene.proxy.release_before(Api.PRODUCE)
        error = producer.attempt("begin", "send 2", "commit")
    # A shard asks these for no retry, so it can only fail the transaction that the late batch has reached.
    # After a timeout, librdkafka may raise its epoch, which keeps the late batch out.
    assert client == "librdkafka" or bool(error) == (client == "kafkajs"), error
    with transactor(client, scene.proxy.bootstrap, scene.topic) as successor:
        successor.do("begin", "send 3", "commit")
    scene.expect(*([3] if error else [2, 3]))


@pytest.mark.parametrize("batches", [1, 3])
def test_librdkafka_loses_no_record_and_goes_on_if_an_ack_was_lost_before_an_abort(batches: int, scene: Scene) -> None:
    """It uses the sequence of the stored batch again, and would take the ack of a later batch for that of its first."""
    settings = {"transactional.id": scene.topic, "batch.num.messages": 1, "linger.ms": 0}
    producer = Producer({"bootstrap.servers": scene.proxy.bootstrap, **settings})
    producer.init_transactions(DEADLINE_SECONDS)

    def commit(*values: int) -> None:
        producer.begin_transaction()
        for value in values:
            producer.produce(scene.topic, str(value))
        producer.commit_transaction(DEADLINE_SECONDS)

    commit(1)
    scene.proxy.hold(Api.PRODUCE, math.inf)
    producer.begin_transaction()
    producer.produce(scene.topic, "2")
    wait_for("the batch", scene.proxy.is_holding)
    scene.proxy.release()
    producer.abort_transaction(DEADLINE_SECONDS)
    scene.proxy.discard()
    values = range(3, 3 + batches)
    with pytest.raises(KafkaException, match="unknown producer id"):
        commit(*values)
    producer.abort_transaction(DEADLINE_SECONDS)
    commit(*values)
    scene.expect(1, *values)


@pytest.mark.parametrize("client", [*CLIENTS, "kafkajs"])
def test_a_transaction_after_an_abort_outlives_its_connection(client: str, scene: Scene) -> None:
    with transactor(client, scene.proxy.bootstrap, scene.topic) as producer:
        producer.do("begin", "send 1", "abort", "begin", "send 2")
        scene.proxy.hold(Api.PRODUCE)
        producer.do("send 3", "commit", "begin", "send 4")
        scene.proxy.release()
        producer.do("send 5", "commit")
    scene.expect(2, 3, 4, 5)
