"""Reads the committed records of some topics, and measures how long the readers of each have to wait."""

import threading
import time
from collections import Counter
from contextlib import closing
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition

PARTITIONS = 3
PROBE_KEY = b"probe"
PROBE_INTERVAL_SECONDS = 0.5


class CommittedReader:
    """It sends probes outside of transactions. The wait of a probe lasts from its sending to its delivery."""

    def __init__(self, bootstrap: str, topics: list[str]) -> None:
        self.values: dict[str, Counter[int]] = {topic: Counter() for topic in topics}
        self.longest_wait = dict.fromkeys(topics, 0.0)
        self._last_probes = {(topic, partition): 0.0 for topic in topics for partition in range(PARTITIONS)}
        self._settings: dict[str, Any] = {"bootstrap.servers": bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 500}

    def has_read_until(self, moment: float) -> bool:
        return min(self._last_probes.values()) > moment

    def probe(self, stop: threading.Event) -> None:
        producer = Producer(self._settings)
        while not stop.wait(PROBE_INTERVAL_SECONDS):
            for topic, partition in self._last_probes:
                producer.produce(topic, str(time.monotonic()), PROBE_KEY, partition)
            producer.poll(0)

    def read(self, stop: threading.Event) -> None:
        with closing(Consumer(self._settings | {"group.id": "reader", "enable.auto.commit": False})) as consumer:
            consumer.assign([TopicPartition(topic, partition, 0) for topic, partition in self._last_probes])
            while not stop.is_set():
                record = consumer.poll(0.5)
                if record is None or record.error():
                    continue
                topic = str(record.topic())
                value = record.value() or b""
                if record.key() == PROBE_KEY:
                    self._last_probes[topic, record.partition() or 0] = float(value)
                    self.longest_wait[topic] = max(self.longest_wait[topic], time.monotonic() - float(value))
                else:
                    self.values[topic][int(value)] += 1
