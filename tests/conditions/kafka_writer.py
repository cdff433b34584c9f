"""Transactions of librdkafka, which set the counter without a condition. Each stays open for a while, and some are aborted."""

import itertools
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from random import Random
from typing import Any, Literal

from confluent_kafka import KafkaError, KafkaException, Producer

from brokers import Brokers
from clients import librdkafka_settings
from counter_history import Outcome, Place, Write
from counter_stream import COUNTER, STREAM

TIMEOUT_SECONDS = 30
PAUSE_SECONDS = 1
MAX_OPEN_SECONDS = 0.3
# Each transaction sets the counter to the next multiple of this.
STEP = 1_000_000

Ending = Literal["commit", "abort", "abandon"]
ENDINGS: list[Ending] = ["commit", "commit", "abort"]


class KafkaWriter:
    def __init__(self, brokers: Brokers, number: int) -> None:
        self.writes: list[Write] = []
        self.is_retired = False
        self._number = number
        own = {"transactional.id": STREAM, "reconnect.backoff.max.ms": 500, "log_level": 0}
        self._settings = librdkafka_settings(brokers) | own
        self._producer: Any = None
        self._counts = itertools.count(STEP, STEP)
        self._lock = threading.Lock()

    def run(self, stopped: threading.Event, chance: Random) -> None:
        while not stopped.wait(PAUSE_SECONDS):
            with self._lock:
                if self.is_retired:
                    return
                self._transact(chance.choice(ENDINGS), chance.uniform(0, MAX_OPEN_SECONDS))

    def span_growth(self, grow: Callable[[], None]) -> bool:
        """Calls `grow` while a transaction with the counter is open. Returns False if the transaction has failed before that.

        The growth waits until the producer is gone, since the stream refuses its keys afterwards.
        """
        with self._lock:
            if not self._transact("abandon", 0):
                return False
            grow()
            self.is_retired = True
            # This aborts the transaction.
            Producer(self._settings).init_transactions(TIMEOUT_SECONDS)
            return True

    def _transact(self, ending: Ending, open_seconds: float) -> bool:
        """Returns whether its record was acknowledged. If it leaves the transaction open, the next producer aborts it."""
        value, call = f"{next(self._counts)} kafka", time.monotonic_ns()
        outcome: Outcome = "aborted"
        place = None
        try:
            if self._producer is None:
                self._producer = Producer(self._settings)
                self._producer.init_transactions(TIMEOUT_SECONDS)
            self._producer.begin_transaction()
            place = self._send(value)
            time.sleep(open_seconds)
            if ending == "commit":
                outcome = "unknown"
                self._producer.commit_transaction(TIMEOUT_SECONDS)
                outcome = "stored"
            elif ending == "abort":
                self._producer.abort_transaction(TIMEOUT_SECONDS)
            else:
                self._producer = None
        except KafkaException as error:
            print(f"a transaction has failed: {error}")
            self._producer = None
        self.writes.append(Write(self._number, COUNTER, value, outcome, call, time.monotonic_ns(), place=place))
        return place is not None

    def _send(self, value: str) -> Place:
        places = []

        def note(error: KafkaError | None, message: Any) -> None:
            if error is None:
                places.append(Place(message.partition(), message.offset()))

        self._producer.produce(STREAM, value, COUNTER, on_delivery=note)
        # confluent-kafka garbles a fatal error that comes between delivery reports.
        with suppress(SystemError):
            self._producer.flush(TIMEOUT_SECONDS)
        if not places:
            raise KafkaException("the record has no ack")
        return places[0]
