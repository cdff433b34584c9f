"""Members of consumer groups. Responders are members too."""

import inspect
from collections.abc import Callable
from typing import Any, NamedTuple, TypeAlias

from . import _arguments as check
from . import _native
from ._arguments import Seconds
from ._connection import ClosesOnExit, Connection, Lease
from ._errors import ClosedError, WaitTimeoutError
from ._job import Job
from ._records import Gap, Record
from ._subscription import OnGap, report_gap
from ._waiting import Deadline, Wait, blocking, run

OnShard: TypeAlias = Callable[[int], object]
_NOT_AWAITED = "felix.Client does not await on_gain and on_loss; give plain functions, or use felix.aio.Client"


class Callbacks(NamedTuple):
    on_gap: OnGap | None
    on_gain: OnShard | None = None
    on_loss: OnShard | None = None

    def check_blocking(self) -> None:
        if any(map(inspect.iscoroutinefunction, self)):
            raise TypeError(_NOT_AWAITED)


class BaseMember:
    def __init__(self, stream: str, native: _native.Member, connection: Connection, callbacks: Callbacks) -> None:
        self.stream = stream
        self._native = native
        self._lease = Lease(self, native, connection)
        self._callbacks = callbacks

    def stop(self) -> None:
        """Ends the loops over this member, and returns prefetched records to the group. Jobs in progress can still be settled.

        It does not wait, so a signal handler or the handler of a job may call it.
        """
        self._lease.connection.parts.begin_close(self._native)

    def _interrupt(self) -> None:
        self._lease.connection.parts.interrupt(self._native)

    def _take(self, is_gap: bool, fields: tuple[Any, ...]) -> Job | None:
        """Returns a job, or reports a gap. Callers do not catch what `on_gap` raises."""
        if is_gap:
            report_gap(Gap(*fields), self.stream, self._callbacks.on_gap)
            return None
        native, record, attempt, time_left = fields
        return Job(native, Record(*record), attempt, time_left, self._lease)

    async def _report(self, wait: Wait, change: _native.ShardChange) -> None:
        """Calls `on_gain` or `on_loss`. Unless that succeeds, the change comes again."""
        callback = self._callbacks.on_gain if change.is_gained else self._callbacks.on_loss
        is_handled = False
        try:
            if callback is not None and inspect.isawaitable(result := callback(change.shard)):
                if wait is blocking:
                    raise TypeError(_NOT_AWAITED)
                await result
            is_handled = True
        finally:
            change.end(is_handled)

    async def _receive(self, wait: Wait, timeout: Seconds | None) -> Job:
        left = check.timeout(timeout)
        deadline = Deadline(left)
        while True:
            try:
                event = await wait(self._native.receive(), left)
            except WaitTimeoutError:
                # A short timeout ends before a record can come from the broker, although the group may have many.
                if (polled := await wait(self._native.try_receive(), None)) is None:
                    raise
                event = polled
            if isinstance(event, _native.ShardChange):
                await self._report(wait, event)
            elif (job := self._take(*event)) is not None:
                return job
            left = deadline.left()


class Member(BaseMember, ClosesOnExit):
    """Yields jobs until it is stopped or closed. `Client.member` and `Client.responder` open it, and threads may share it.

    The client's own thread sends the heartbeats, also while Python is busy.
    """

    def receive(self, timeout: Seconds | None = None) -> Job:
        """Waits for the next job. Its ack timeout begins now.

        If the broker has a record for this member, the call waits for the round trip even beyond `timeout`. So 0 polls.
        """
        return run(self._receive(blocking, timeout))

    def close(self, timeout: Seconds | None = None) -> None:
        """Stops the member, and waits until its jobs are settled and their acks are stored. The caller must not hold a job.

        After the timeout, it releases the unsettled jobs, leaves the group, and raises `WaitTimeoutError`.
        """
        run(self._lease.connection.parts.close_part(self._native, blocking, check.timeout(timeout)))

    def __iter__(self) -> "Member":
        return self

    def __next__(self) -> Job:
        while True:
            try:
                event = self._native.receive().wait(None)
            except ClosedError:
                raise StopIteration from None
            if isinstance(event, _native.ShardChange):
                run(self._report(blocking, event))
            elif (job := self._take(*event)) is not None:
                return job

    def __enter__(self) -> "Member":
        return self

    def __repr__(self) -> str:
        return f"<felix.Member of {self.stream}>"
