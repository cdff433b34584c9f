"""A program that always has a transaction open, as a stream processor does, and aborts each tenth."""

import itertools
import threading
import time
from collections import Counter

from transactors import HungCallError, Transactor, transactor

RECORDS = 6
# The program waits for the acks of these, and leaves the others to the commit.
AWAITED = 2
ABORT_EVERY = 10
WORK_SECONDS = 0.15
# Longer than a transaction's default timeout.
HANG_SECONDS = 75


def values_of(transaction: int) -> range:
    return range(transaction * RECORDS, (transaction + 1) * RECORDS)


class TransactionLoad:
    """After an error it aborts. If that or the next beginning fails too, or a call hangs, it takes a new producer."""

    def __init__(self, client: str, bootstrap: str, topic: str) -> None:
        self.client = client
        self.topic = topic
        self.committed: set[int] = set()
        # Their commit was called, whatever it has returned.
        self.commit_called: set[int] = set()
        self.errors: Counter[str] = Counter()
        self.hangs = 0
        self._bootstrap = bootstrap
        self._numbers = itertools.count()

    def run(self, stop: threading.Event) -> None:
        while not stop.is_set():
            with transactor(self.client, self._bootstrap, self.topic, quiet=True) as producer:
                try:
                    self._use(producer, stop)
                except HungCallError as error:
                    self.hangs += 1
                    self.errors[str(error)] += 1
                except (EOFError, BrokenPipeError) as error:
                    self.errors[str(error)] += 1

    def _use(self, producer: Transactor, stop: threading.Event) -> None:
        while not stop.is_set():
            if error := self._transact(producer, next(self._numbers)):
                self.errors[error] += 1
                if error.startswith("begin") or producer.attempt("abort", seconds=HANG_SECONDS):
                    return

    def _transact(self, producer: Transactor, number: int) -> str | None:
        values = values_of(number)
        for call in ["begin", *(f"send {value}" for value in values[:AWAITED]), f"offset {number}"]:
            if error := producer.attempt(call, seconds=HANG_SECONDS):
                return error
            time.sleep(WORK_SECONDS)
        if number % ABORT_EVERY == 0:
            return producer.attempt("abort", seconds=HANG_SECONDS)
        self.commit_called.add(number)
        error = producer.attempt(*(f"queue {value}" for value in values[AWAITED:]), "commit", seconds=HANG_SECONDS)
        if error is None:
            self.committed.add(number)
        return error
