"""The transactional producers of librdkafka, aiokafka and kafka-python. ../transactors.py describes the command line."""

import asyncio
import os
import ssl
import sys
import threading
from collections.abc import Callable, Coroutine
from typing import Any

client, bootstrap, ca, topic = sys.argv[1:]
# The default is that of all three clients.
timeout_ms = int(os.environ.get("KAFKA_TRANSACTION_TIMEOUT_MS", "60000"))
token = os.environ.get("KAFKA_TOKEN")

Calls = dict[str, Callable[..., object]]


def librdkafka() -> Calls:
    from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

    settings: dict[str, Any] = {"bootstrap.servers": bootstrap}
    if ca:
        settings |= {"security.protocol": "SSL", "ssl.ca.location": ca}
    if token:
        settings |= {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", "sasl.username": "token", "sasl.password": token}
    group = Consumer(settings | {"group.id": topic}).consumer_group_metadata()
    if "KAFKA_IMPATIENT" in os.environ:
        settings["delivery.timeout.ms"] = 8000
    producer = Producer(settings | {"transactional.id": topic, "transaction.timeout.ms": timeout_ms})
    producer.init_transactions()

    def send(value: str) -> None:
        errors: list[object] = []
        producer.produce(topic, value, value, on_delivery=lambda error, _: errors.append(error))
        producer.flush()
        if errors != [None]:
            raise KafkaException(*errors)

    return {
        "begin": producer.begin_transaction,
        "send": send,
        "queue": lambda value: producer.produce(topic, value, value),
        "offset": lambda offset: producer.send_offsets_to_transaction([TopicPartition(topic, 0, int(offset))], group),
        "commit": producer.commit_transaction,
        "abort": producer.abort_transaction,
    }


def keywords() -> dict[str, object]:
    """aiokafka and kafka-python name their settings alike."""
    tls = {"security_protocol": "SSL", "ssl_context": ssl.create_default_context(cafile=ca)} if ca else {}
    if token:
        tls |= {"security_protocol": "SASL_SSL", "sasl_mechanism": "PLAIN"}
        tls |= {"sasl_plain_username": "token", "sasl_plain_password": token}
    return {"bootstrap_servers": bootstrap.split(","), "transactional_id": topic, "transaction_timeout_ms": timeout_ms, **tls}


def aiokafka() -> Calls:
    from aiokafka import AIOKafkaProducer, TopicPartition  # type: ignore[import-untyped]

    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()

    def wait(call: Coroutine[Any, Any, Any]) -> Any:
        return asyncio.run_coroutine_threadsafe(call, loop).result()

    async def create() -> Any:
        return AIOKafkaProducer(**keywords())

    producer = wait(create())
    wait(producer.start())
    return {
        "begin": lambda: wait(producer.begin_transaction()),
        "send": lambda value: wait(producer.send_and_wait(topic, value.encode(), value.encode())),
        "queue": lambda value: wait(producer.send(topic, value.encode(), value.encode())),
        "offset": lambda offset: wait(producer.send_offsets_to_transaction({TopicPartition(topic, 0): int(offset)}, topic)),
        "commit": lambda: wait(producer.commit_transaction()),
        "abort": lambda: wait(producer.abort_transaction()),
    }


def kafka_python() -> Calls:
    from kafka import KafkaProducer, OffsetAndMetadata, TopicPartition  # type: ignore[import-untyped]

    producer = KafkaProducer(**keywords())
    producer.init_transactions()

    def send_offset(offset: str) -> None:
        producer.send_offsets_to_transaction({TopicPartition(topic, 0): OffsetAndMetadata(int(offset), "", -1)}, topic)

    return {
        "begin": producer.begin_transaction,
        "send": lambda value: producer.send(topic, value.encode(), value.encode()).get(),
        "queue": lambda value: producer.send(topic, value.encode(), value.encode()),
        "offset": send_offset,
        "commit": producer.commit_transaction,
        "abort": producer.abort_transaction,
    }


calls = {"librdkafka": librdkafka, "aiokafka": aiokafka, "kafka-python": kafka_python}[client]()
for line in sys.stdin:
    name, *arguments = line.split()
    try:
        calls[name](*arguments)
        print("ok", flush=True)
    except Exception as error:
        print(repr(error), flush=True)
