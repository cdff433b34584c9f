"""A teller of bank.py with librdkafka, which aborts some transactions on purpose. It takes its settings as JSON, and its name."""

import json
import random
import sys
import time
from collections.abc import Callable
from contextlib import closing

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

SHARE_OF_ABORTS = 0.1
# The consumer does not mark these errors as retriable.
NO_COORDINATOR = (
    KafkaError.NOT_COORDINATOR,
    KafkaError.COORDINATOR_NOT_AVAILABLE,
    KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
    KafkaError._TRANSPORT,
)

settings = json.loads(sys.argv[1]) | {"reconnect.backoff.max.ms": 1000}
consuming = {"group.id": "bank", "auto.offset.reset": "earliest", "enable.auto.commit": False, "session.timeout.ms": 6000}
producing = {"transactional.id": sys.argv[2], "transaction.timeout.ms": 10_000, "partitioner": "murmur2_random"}


def with_retries(call: Callable[[], object]) -> None:
    while True:
        try:
            call()
            return
        except KafkaException as error:
            if not error.args[0].retriable() and error.args[0].code() not in NO_COORDINATOR:
                raise
        time.sleep(0.1)


def book(consumer: Consumer, producer: Producer, transfers: list[Message]) -> bool:
    """Returns whether it has committed."""
    ends = {}
    for transfer in transfers:
        number, payer, payee, amount = (transfer.value() or b"").decode().split()
        producer.produce("bank.entries", f"{number} {payer} -{amount}", payer)
        producer.produce("bank.entries", f"{number} {payee} {amount}", payee)
        ends[transfer.partition() or 0] = (transfer.offset() or 0) + 1
    offsets = [TopicPartition("bank.transfers", partition, end) for partition, end in ends.items()]
    group = consumer.consumer_group_metadata()
    with_retries(lambda: producer.send_offsets_to_transaction(offsets, group))
    if random.random() < SHARE_OF_ABORTS:
        producer.flush()
        return False
    with_retries(producer.commit_transaction)
    return True


def rewind(consumer: Consumer) -> None:
    for position in consumer.committed(consumer.assignment()):
        consumer.seek(TopicPartition(position.topic, position.partition, max(position.offset, OFFSET_BEGINNING)))


def work(consumer: Consumer, producer: Producer) -> None:
    transfers: list[Message] = []
    with_retries(producer.init_transactions)
    consumer.subscribe(["bank.transfers"], on_revoke=lambda *_: transfers.clear())
    while True:
        transfer = consumer.poll(0 if transfers else 1)
        if transfer is not None and transfer.error() is None:
            transfers.append(transfer)
        elif transfers:
            transact(consumer, producer, transfers)
            transfers.clear()


def transact(consumer: Consumer, producer: Producer, transfers: list[Message]) -> None:
    producer.begin_transaction()
    try:
        if book(consumer, producer, transfers):
            return
    except KafkaException as error:
        print(error, flush=True)
        # `produce` only says that the transaction has failed. The abort raises the cause, if that is fatal.
        if not error.args[0].txn_requires_abort() and error.args[0].code() not in (KafkaError._STATE, KafkaError._FATAL):
            raise
    with_retries(producer.abort_transaction)
    with_retries(lambda: rewind(consumer))


while True:
    with closing(Consumer(settings | consuming)) as member:
        try:
            work(member, Producer(settings | producing))
        except KafkaException as failure:
            # A transaction that times out fences its producer. No other fatal error is expected.
            if failure.args[0].code() != KafkaError._FENCED:
                raise
