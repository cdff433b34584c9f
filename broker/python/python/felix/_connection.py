"""Owns what a client has running: the native client, its threads, publishers and members, and closes them in order."""

import logging
import os
import sys
import weakref
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from threading import Thread
from typing import TYPE_CHECKING, TypeAlias

from . import _exit, _native
from ._errors import FelixError, FinalError, RetryError, WaitTimeoutError
from ._waiting import Deadline, Wait, blocking, run

if TYPE_CHECKING:
    from ._job import Job

log = logging.getLogger("felix")

FINAL_FLUSH_TIMEOUT = 5.0
"""Timeout in seconds for outstanding jobs and acknowledgements after an exception, or if a client was never closed."""

INTERRUPTED_JOB_TIMEOUT = 0.5
"""How many seconds jobs in progress still get after Ctrl-C or a cancellation. Short jobs then finish, and do not run twice."""

LEAVE_TIMEOUT = 2.0
"""How many seconds members get to leave their groups after their closing has timed out."""

Part: TypeAlias = _native.Publisher | _native.Member
"""What has to be closed before the connection."""

Jobs: TypeAlias = "weakref.WeakValueDictionary[int, Job]"
"""The jobs of a member to which the program still refers, by their `id`."""


class Connection:
    """A client's connection. It closes when nothing refers to it any more, at the latest when the program ends."""

    def __init__(self, token_from: Callable[[], str] | None) -> None:
        self.token_from = token_from

    async def connect(self, options: dict[str, object], wait: Wait) -> "Connection":
        _refuse_green_threads()
        self._options = options
        session = _native.Session()
        try:
            Thread(target=_write_log, args=(session,), name="felix-log", daemon=True).start()
            if self.token_from is not None:
                # The function may refer to the client, which the thread must not keep alive.
                Thread(target=_give_tokens, args=(session, weakref.ref(self)), name="felix-token", daemon=True).start()
            client = await wait(session.connect(options | {"asks_for_tokens": self.token_from is not None}), None)
        except BaseException:
            session.stop()
            raise
        self.parts = Parts(session, client)
        _exit.register(self.parts)
        when_collected(self, self.parts.close_quietly)
        return self

    def again_in_background(self) -> "Connection":
        """A new connection with the same options, for the child of a fork."""
        return connect_at_once(self.token_from, self._options)


def connect_at_once(token_from: Callable[[], str] | None, options: dict[str, object]) -> Connection:
    """It waits for nothing, so an event loop may call it too."""
    return run(Connection(token_from).connect(options | {"connect_in_background": True}, blocking))


class Lease:
    """Held by a publisher and its acks, or a member and its jobs. While it lives, the program can still use the part."""

    def __init__(self, owner: object, part: Part, connection: Connection) -> None:
        self.connection = connection
        self.jobs: Jobs = weakref.WeakValueDictionary()
        connection.parts.add(part, self.jobs)
        when_collected(owner, partial(connection.parts.begin_close, part))
        when_collected(self, partial(connection.parts.abandon, part))


class Parts:
    """The resources that have to be closed. They do not refer to their `Connection`, which could otherwise never be collected."""

    def __init__(self, session: _native.Session, client: _native.Client) -> None:
        self.client = client
        self.is_closed = False
        self._session = session
        self._publishers: set[_native.Publisher] = set()
        self._members: dict[_native.Member, Jobs] = {}
        # The parts to which the program has no reference left, not even through an ack or a job.
        self._abandoned: set[Part] = set()
        # The worst failure of the parts that were closed without a caller to tell. `close` raises it.
        self._failure: FelixError | None = None
        self._process = os.getpid()

    @property
    def is_inherited(self) -> bool:
        """Whether this is the child of a fork, which leaves closing to its parent."""
        return self._process != os.getpid()

    def add(self, part: Part, jobs: Jobs) -> None:
        if isinstance(part, _native.Member):
            self._members[part] = jobs
        else:
            self._publishers.add(part)
        self._free_abandoned()

    def begin_close(self, part: Part) -> None:
        """Frees the QUIC streams once no record is in flight. The garbage collector calls this, so it must not wait."""
        if not self.is_inherited:
            part.begin_close()

    def interrupt(self, member: _native.Member) -> None:
        """Keeps the closing from waiting for long jobs. asyncio cancels their tasks only after the main task has ended."""
        if not self.is_inherited:
            member.leave_after(INTERRUPTED_JOB_TIMEOUT)

    def interrupt_all(self) -> None:
        for member in self._members.copy():
            self.interrupt(member)

    def abandon(self, part: Part) -> None:
        if self._has(part):
            self._abandoned.add(part)

    async def close_part(self, part: Part, wait: Wait, timeout: float | None, leaving: Deadline | None = None) -> None:
        """If the wait is cancelled or interrupted, the part is kept, so that `close` waits for it.

        Members that close together share `leaving`, so that their waits for an absent broker do not add up.
        """
        try:
            if self._has(part) and not self.is_inherited:
                if isinstance(part, _native.Publisher):
                    await wait(part.close(), timeout)
                else:
                    await _close_member(part, self._members.get(part), wait, timeout, leaving or _leave_deadline(timeout))
        except FelixError:
            self._forget(part)
            raise
        self._forget(part)

    async def close(self, wait: Wait, timeout: float | None) -> None:
        """If a wait for a part is cancelled or interrupted, the connection stays open, and no record in flight is dropped."""
        if self.is_inherited:
            _exit.unregister(self)
            return
        errors: list[FelixError] = []
        try:
            await self._close_all(wait, Deadline(timeout), errors)
        except BaseException:
            for error in errors:
                self._keep_failure(error)
            raise
        if self._failure is not None:
            errors.append(self._failure)
            self._failure = None
        errors.sort(key=_is_certain)
        for other in errors[1:]:
            _warn(other)
        if errors:
            raise errors[0]

    def close_quietly(self) -> None:
        with logging_failure():
            run(self.close(blocking, FINAL_FLUSH_TIMEOUT))

    def flush_at_exit(self) -> None:
        """Logs records that are not acknowledged in time. Their publishers are closed, so that they are not waited for again."""
        if self.is_inherited:
            return
        deadline = Deadline(FINAL_FLUSH_TIMEOUT)
        for publisher in self._publishers.copy():
            with logging_failure():
                try:
                    publisher.flush().wait(deadline.left())
                except WaitTimeoutError:
                    publisher.begin_close()
                    self._forget(publisher)
                    raise

    async def _close_all(self, wait: Wait, deadline: Deadline, errors: list[FelixError]) -> None:
        for member in self._members.copy():
            member.begin_close()
        leaving = _leave_deadline(deadline.left())
        # The members come first, because their jobs may still publish.
        for parts in (self._members, self._publishers):
            for part in parts.copy():
                try:
                    await self.close_part(part, wait, deadline.left(), leaving)
                except FelixError as error:
                    errors.append(error)
        left = deadline.left()
        await wait(self.client.close_fire_and_forget(FINAL_FLUSH_TIMEOUT if left is None else left), None)
        self.is_closed = True
        _exit.unregister(self)
        try:
            await wait(self.client.close(), None)
        finally:
            self._session.stop()
        # The program may end before the thread has written the last lines, and those tell of dropped records.
        _write_log(self._session)

    def _free_abandoned(self) -> None:
        """Frees the abandoned parts that have nothing in flight."""
        for part in self._abandoned.copy():
            try:
                part.close().wait(0)
            except WaitTimeoutError:
                continue
            except FelixError as error:
                self._keep_failure(error)
            self._forget(part)

    def _keep_failure(self, error: FelixError) -> None:
        _warn(error)
        # A traceback would keep the callers' frames alive, and the client with them.
        self._failure = min(self._failure or error, error, key=_is_certain).with_traceback(None)

    def _has(self, part: Part) -> bool:
        return part in self._publishers or part in self._members

    def _forget(self, part: Part) -> None:
        if isinstance(part, _native.Member):
            self._members.pop(part, None)
        self._publishers.discard(part)
        self._abandoned.discard(part)


def _leave_deadline(timeout: float | None) -> Deadline:
    return Deadline(None if timeout is None else timeout + LEAVE_TIMEOUT)


async def _close_member(
    member: _native.Member, jobs: "Jobs | None", wait: Wait, timeout: float | None, leaving: Deadline
) -> None:
    cause = _exit.current_exception()
    # A job that the program has forgotten to settle holds up its member until the ack timeout, so a long wait is explained.
    if timeout is None:
        with suppress(WaitTimeoutError):
            return await wait(member.close(), FINAL_FLUSH_TIMEOUT)
        log.warning("a member is still closing: it waits until each of its jobs is acked or nacked, and the acks are stored")
    try:
        await wait(member.close(), timeout)
    except WaitTimeoutError:
        if jobs:
            _fail_jobs(jobs, cause)
        # Otherwise the brokers would keep the jobs until the session expires, and then take the member for a crashed one.
        member.leave_after(0)
        with suppress(FelixError):
            await wait(member.close(), leaving.left())
        raise


def _fail_jobs(jobs: Jobs, cause: BaseException | None) -> None:
    """Nacks the jobs that an error has left unsettled. A release counts no attempt, so a job that always raises would end its
    workers for ever."""
    if not isinstance(cause, Exception) or isinstance(cause, WaitTimeoutError):
        return
    for reference in jobs.valuerefs():
        if (job := reference()) is not None:
            job._fail_outside_block(cause)


def when_collected(owner: object, action: Callable[[], None]) -> None:
    """Calls `action` when nothing refers to `owner` any more. The end of the process is left to `_exit`."""
    weakref.finalize(owner, action).atexit = False


@contextmanager
def logging_failure() -> Iterator[None]:
    """Only logs a failure to close, for callers where an exception would hide another one or reach nobody."""
    try:
        yield
    except FelixError as error:
        _warn(error)


class ClosesOnExit(ABC):
    """The end of `with` for objects whose closing waits and may fail."""

    @abstractmethod
    def close(self, timeout: float | None = None) -> None: ...

    @abstractmethod
    def _interrupt(self) -> None:
        """Prepares for a closing that must not wait for long jobs."""

    def __exit__(self, raised: type[BaseException] | None, *_: object) -> None:
        if raised is None:
            self.close()
        else:
            if issubclass(raised, KeyboardInterrupt):
                self._interrupt()
            with logging_failure():
                self.close(FINAL_FLUSH_TIMEOUT)


def _is_certain(error: FelixError) -> bool:
    """Whether its records are surely not stored. Other errors need more care, so they are raised first."""
    return isinstance(error, (RetryError, FinalError))


def _warn(error: FelixError) -> None:
    log.warning("a publisher or member was closed with records that are not acknowledged: %s", str(error))


def _refuse_green_threads() -> None:
    """As greenlets, the client's threads would block the only real thread for ever."""
    gevent, eventlet = sys.modules.get("gevent.monkey"), sys.modules.get("eventlet.patcher")
    if gevent is not None and gevent.is_module_patched("threading"):
        library, remedy = "gevent", "patch_all(thread=False)"
    elif eventlet is not None and eventlet.is_monkey_patched("thread"):
        library, remedy = "eventlet", "monkey_patch(thread=False)"
    else:
        return
    raise FinalError(
        f"felix needs real threads, and {library} has replaced them; use {remedy}, or Gunicorn's sync or gthread workers"
    )


def _write_log(session: _native.Session) -> None:
    for is_warning, line in iter(session.next_line, None):
        log.log(logging.WARNING if is_warning else logging.INFO, "%s", line)


def _give_tokens(session: _native.Session, connection: "weakref.ref[Connection]") -> None:
    for request in iter(session.next_token_request, None):
        _give_token(request, getattr(connection(), "token_from", None))


def _give_token(request: _native.TokenRequest, token_from: Callable[[], str] | None) -> None:
    if token_from is None:
        request.fail("the client is being closed")
        return
    try:
        token: object = token_from()
        if isinstance(token, str):
            request.give(token)
        else:
            request.fail(f"it must be str, not {type(token).__name__}")
    except Exception as error:
        request.fail(f"{type(error).__name__}: {error}")
