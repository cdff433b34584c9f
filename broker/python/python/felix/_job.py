"""Jobs, which are the same in both interfaces, because settling one never waits."""

import builtins
import sys
from contextlib import suppress
from datetime import datetime
from time import monotonic
from traceback import format_exception_only

from . import _arguments as check
from . import _native
from ._arguments import Data, Seconds
from ._connection import Lease, log
from ._errors import FinalError, ForkError
from ._records import Record


class Job:
    """A record that this member has to process. Any thread or task may settle it, once.

    `with job:` acks it at the end of the block, or nacks it if the block raises, unless the block has settled it. A job is also
    nacked when it exceeds its ack timeout, or when nothing refers to it any more. If the last attempt raises, the exception's
    type and message become the reason in the dead letter.
    """

    __slots__ = ("__weakref__", "_is_in_block", "_lease", "_native", "attempt", "deadline", "is_request", "record")

    def __init__(self, native: _native.Job, record: Record, attempt: int, time_left: float | None, lease: Lease) -> None:
        self._native = native
        self._lease = lease
        self._is_in_block = False
        lease.jobs[id(self)] = self
        self.record = record
        self.attempt = attempt
        """1 plus the number of times that the record has failed."""
        self.is_request = time_left is not None
        """Whether a requester waits for a `reply`."""
        self.deadline = None if time_left is None else monotonic() + time_left
        """When the requester stops waiting, as a value of `time.monotonic()`. It is `None` unless the record is a request."""

    @property
    def deliver_at(self) -> datetime | None:
        """The time for which the publisher has scheduled the job, in UTC, if any. A postponement does not change it."""
        return self.record.deliver_at

    def ack(self) -> None:
        """Acknowledges the record, so that it is not delivered again. Closing the member waits until that is stored."""
        _require_first(self._native.ack())

    def nack(self, delay: Seconds | None = None, *, reason: str | BaseException | None = None) -> None:
        """Reports a failure. The record is redelivered after `delay`, or after one that grows from 1 s to 1 min.

        After the last attempt, the dead letter gets up to 400 bytes of `reason`. The default is the exception that is being
        handled, or else the one that ends the block of `with job` within the next 5 s.
        """
        seconds = None if delay is None else check.seconds("delay", delay)
        if reason is None:
            reason = sys.exc_info()[1]
        if reason is not None:
            _require_first(self._native.nack(seconds, _reason_text(reason)))
        elif self._is_in_block:
            _require_first(self._native.begin_nack(seconds))
        else:
            _require_first(self._native.nack(seconds, None))

    def release(self) -> None:
        """Returns the record to the group at once. That does not count as a failure."""
        _require_first(self._native.release())

    def postpone(self, until: datetime | Seconds) -> None:
        """Returns the record to the group until a time, or for a delay, of at most 49 days. That does not count as a failure.

        The time has to come before the record reaches the stream's `retention_age`.

        Ordered groups and responders cannot postpone. If this raises, the job is not settled.
        """
        _require_first(self._native.postpone(check.later("until", until)))

    def reject(self, reason: str | BaseException) -> None:
        """Makes the record a dead letter at once, with up to 400 bytes of `reason`. If this raises, the job is not settled."""
        _require_first(self._native.reject(_reason_text(reason)))

    def reply(self, value: Data) -> None:
        """Sends `value` to the requester, and acknowledges the request. If this raises, the job is not settled."""
        _require_first(self._native.reply(check.data("value", value)))

    def extend(self, time: Seconds) -> None:
        """Gives the job at least `time` from now before it times out. It has no effect once the job is settled or timed out."""
        self._native.extend(check.seconds("time", time))

    def __enter__(self) -> "Job":
        self._is_in_block = True
        return self

    def __exit__(self, kind: object, error: BaseException | None = None, *_: object) -> None:
        self._is_in_block = False
        reason = None if error is None else _reason_text(error)
        # The child of a fork leaves the job to its parent.
        with suppress(ForkError):
            has_settled = self._native.ack() if kind is None else self._native.nack(None, reason)
            if not has_settled:
                self._native.finish_nack(reason)

    async def __aenter__(self) -> "Job":
        return self.__enter__()

    async def __aexit__(self, kind: object, error: BaseException | None = None, *_: object) -> None:
        self.__exit__(kind, error)

    def _fail_outside_block(self, error: Exception) -> None:
        """A job whose `with` block still runs has not caused the error."""
        if not self._is_in_block:
            self._native.nack(None, _reason_text(error))

    def __del__(self) -> None:
        # This runs before the lease is dropped, which may close the client and would wait for this job.
        with suppress(ForkError):
            if self._native.discard():
                log.warning("%s was dropped, which counts as a failure; use `with job:`, or call ack() or nack()", repr(self))

    def __repr__(self) -> str:
        return f"<felix.Job of shard {self.record.shard}, offset {self.record.offset}, attempt {self.attempt}>"


def _reason_text(reason: object) -> str:
    # The message of a TaskGroup's exception says only how many tasks have failed.
    if sys.version_info >= (3, 11) and isinstance(reason, builtins.BaseExceptionGroup):
        return "; ".join(map(_reason_text, reason.exceptions))
    if isinstance(reason, BaseException):
        reason = "".join(format_exception_only(reason)).strip()
    if not isinstance(reason, str):
        raise TypeError(f"reason must be str or an exception, not {type(reason).__name__}")
    # UTF-8 has no lone surrogates.
    return reason.encode(errors="backslashreplace").decode()


def _require_first(has_settled: bool) -> None:
    if not has_settled:
        raise FinalError("the job is already settled; call only one of ack, nack, release, postpone, reject and reply")
