"""A member of a group with librdkafka. ../group_members.py describes the command line and the output."""

import os
import signal
import sys
from functools import partial
from threading import Event
from typing import Any

from confluent_kafka import Consumer, KafkaException, TopicPartition

name, bootstrap, group, protocol, assignor, subscription, instance = sys.argv[1:]


def show(event: str, topic: str | None, partition: int | None, value: str = "") -> None:
    os.write(sys.stdout.fileno(), f"{name} {event} {topic} {partition} {value}\n".encode())


def show_all(event: str, _: Consumer, partitions: list[TopicPartition]) -> None:
    for each in partitions:
        show(event, each.topic, each.partition)


stopped = Event()
signal.signal(signal.SIGTERM, lambda *_: stopped.set())
settings: dict[str, Any] = {"bootstrap.servers": bootstrap, "group.id": group, "group.protocol": protocol}
# Otherwise the client could commit a record that a kill keeps from being shown.
settings |= {"enable.auto.offset.store": False, "auto.offset.reset": "earliest"}
if assignor:
    settings["group.remote.assignor"] = assignor
if instance:
    settings["group.instance.id"] = instance
consumer = Consumer(settings)
consumer.subscribe([subscription], on_assign=partial(show_all, "assigned"), on_revoke=partial(show_all, "revoked"))
while not stopped.is_set():
    if (record := consumer.poll(0.2)) is not None:
        if (error := record.error()) and error.fatal():
            raise KafkaException(error)
        if error:
            print(error, file=sys.stderr)
            continue
        show("read", record.topic(), record.partition(), (record.value() or b"").decode())
        consumer.store_offsets(record)
consumer.close()
