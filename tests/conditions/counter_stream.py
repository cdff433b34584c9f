"""The stream of the fault run, its keys, and how the test's clients reach it."""

from pathlib import Path

import felix

from brokers import DEADLINE_SECONDS

STREAM = "counters"
# Kafka's producer takes part while there is one shard. A stream of several takes either its keys or conditions.
SHARDS = (1, 2, 4)
# With each of these numbers, Felix's partitioner puts both keys into the last shard. So each growth moves them.
COUNTER, PADDING = "counter-8", "padding-2"
# The least full history that a stream may keep.
HISTORY_BYTES = 1 << 20


def spec(shards: int) -> dict[str, object]:
    return {"class": "quorum", "shards": shards, "compaction": {}, "retention": {"bytes": HISTORY_BYTES}}


def connect(addresses: str, ca: Path, delivery_timeout: float = DEADLINE_SECONDS) -> felix.Client:
    return felix.Client(addresses, ca_file=ca, connect_timeout=DEADLINE_SECONDS, delivery_timeout=delivery_timeout)
