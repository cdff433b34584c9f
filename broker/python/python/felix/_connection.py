"""Owns what a client has running: the native client, its threads and its open publishers, and closes them in order."""

import logging
import os
import sys
import time
import weakref
from collections.abc import Callable
from contextlib import ExitStack, suppress
from threading import Thread

from . import _exit, _native
from ._errors import FelixError, FinalError, RetryError, WaitTimeoutError

log = logging.getLogger("felix")

FINAL_FLUSH_TIMEOUT = 5.0
"""Timeout in seconds for outstanding acknowledgements after an exception, or if a client was never closed."""


class Connection:
    """A client's connection. It closes when nothing refers to it any more, at the latest when the program ends."""

    def __init__(self, options: dict[str, object], token_from: Callable[[], str] | None) -> None:
        _refuse_green_threads()
        self.token_from = token_from
        session = _native.Session()
        try:
            Thread(target=_write_log, args=(session,), name="felix-log", daemon=True).start()
            if token_from is not None:
                # The function may refer to the client, which the thread must not keep alive.
                Thread(target=_give_tokens, args=(session, weakref.ref(self)), name="felix-token", daemon=True).start()
            self.parts = Parts(session, session.connect(options | {"asks_for_tokens": token_from is not None}))
        except BaseException:
            session.stop()
            raise
        _exit.register(self.parts)
        when_collected(self, self.parts.close_quietly)


class Parts:
    """The resources that have to be closed. They do not refer to their `Connection`, which could otherwise never be collected."""

    def __init__(self, session: _native.Session, client: _native.Client) -> None:
        self.client = client
        self._session = session
        self._publishers: set[_native.Publisher] = set()
        # The publishers to which the program has no reference left, not even through an ack.
        self._abandoned: set[_native.Publisher] = set()
        # The worst failure of the abandoned publishers that were freed. `close` raises it.
        self._failure: FelixError | None = None
        self._process = os.getpid()

    @property
    def is_inherited(self) -> bool:
        """Whether this is the child of a fork, which leaves closing to its parent."""
        return self._process != os.getpid()

    def open_publisher(self, stream: str) -> _native.Publisher:
        if not self.is_inherited:
            self._free_abandoned()
        publisher = self.client.publisher(stream)
        self._publishers.add(publisher)
        return publisher

    def begin_close(self, publisher: _native.Publisher) -> None:
        """Frees the QUIC streams once no record is in flight. The garbage collector calls this, so it must not wait."""
        if not self.is_inherited:
            publisher.begin_close()

    def abandon(self, publisher: _native.Publisher) -> None:
        if publisher in self._publishers:
            self._abandoned.add(publisher)

    def close_publisher(self, publisher: _native.Publisher, timeout: float | None) -> None:
        try:
            if publisher in self._publishers and not self.is_inherited:
                publisher.begin_close()
                publisher.flush(timeout)
        finally:
            self._publishers.discard(publisher)
            self._abandoned.discard(publisher)

    def close(self, timeout: float | None) -> None:
        _exit.unregister(self)
        if self.is_inherited:
            return
        with ExitStack() as at_last:
            at_last.callback(self._session.stop)
            at_last.callback(self.client.close)
            errors = self._wait_for_each(self.close_publisher, timeout)
        if self._failure is not None:
            errors.append(self._failure)
            self._failure = None
        errors.sort(key=_is_certain)
        for other in errors[1:]:
            _warn(other)
        if errors:
            raise errors[0]

    def close_quietly(self) -> None:
        close_quietly(self.close)

    def flush_at_exit(self) -> None:
        """Logs records that are not acknowledged in time. Their publishers are closed, so that they are not waited for again."""

        def flush(publisher: _native.Publisher, timeout: float | None) -> None:
            try:
                publisher.flush(timeout)
            except WaitTimeoutError:
                with suppress(FelixError):
                    self.close_publisher(publisher, 0)
                raise

        if not self.is_inherited:
            for error in self._wait_for_each(flush, FINAL_FLUSH_TIMEOUT):
                _warn(error)

    def _wait_for_each(self, wait: Callable[[_native.Publisher, float | None], None], timeout: float | None) -> list[FelixError]:
        begun = time.monotonic()
        errors = []
        for publisher in self._publishers.copy():
            try:
                wait(publisher, None if timeout is None else max(0, begun + timeout - time.monotonic()))
            except FelixError as error:
                errors.append(error)
        return errors

    def _free_abandoned(self) -> None:
        """Frees the abandoned publishers that have no records in flight."""
        for publisher in self._abandoned.copy():
            try:
                publisher.flush(0)
            except WaitTimeoutError:
                continue
            except FelixError as error:
                _warn(error)
                # A traceback would keep the callers' frames alive, and the client with them.
                self._failure = min(self._failure or error, error, key=_is_certain).with_traceback(None)
            self._publishers.discard(publisher)
            self._abandoned.discard(publisher)


def when_collected(owner: object, action: Callable[[], None]) -> None:
    """Calls `action` when nothing refers to `owner` any more. The end of the process is left to `_exit`."""
    weakref.finalize(owner, action).atexit = False


def close_quietly(close: Callable[[float], None]) -> None:
    """Closes and only logs a failure, for callers where an exception would hide another one or reach nobody."""
    try:
        close(FINAL_FLUSH_TIMEOUT)
    except FelixError as error:
        _warn(error)


def _is_certain(error: FelixError) -> bool:
    """Whether its records are surely not stored. Other errors need more care, so they are raised first."""
    return isinstance(error, (RetryError, FinalError))


def _warn(error: FelixError) -> None:
    log.warning("a publisher was closed with records that are not acknowledged: %s", str(error))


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
