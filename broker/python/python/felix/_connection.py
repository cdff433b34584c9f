"""Owns what a client has running: the native client, its threads and its open publishers, and ends them in order."""

import logging
import os
import time
import weakref
from collections.abc import Callable
from contextlib import ExitStack
from threading import Thread

from . import _native
from ._errors import FelixError, FinalError, RetryError

log = logging.getLogger("felix")

LAST_WAIT = 5.0
"""Seconds that records get for their acknowledgements after an exception, or if a client was never closed."""


class Connection:
    """Closes when nothing refers to it any more, at the latest when the program ends."""

    def __init__(self, options: dict[str, object], token_from: Callable[[], str] | None) -> None:
        session = _native.Session()
        try:
            Thread(target=_write_log, args=(session,), name="felix-log", daemon=True).start()
            if token_from is not None:
                Thread(target=_give_tokens, args=(session, token_from), name="felix-token", daemon=True).start()
            self.parts = Parts(session, session.connect(options | {"asks_for_tokens": token_from is not None}))
        except BaseException:
            session.stop()
            raise
        weakref.finalize(self, close_quietly, self.parts.close)


class Parts:
    """What has to be closed. It does not refer to its `Connection`, which could otherwise never be collected."""

    def __init__(self, session: _native.Session, client: _native.Client) -> None:
        self.client = client
        self._session = session
        self._publishers: set[_native.Publisher] = set()
        self._process = os.getpid()

    @property
    def is_inherited(self) -> bool:
        """Whether this is the child of a fork, which leaves closing to its parent."""
        return self._process != os.getpid()

    def open_publisher(self, stream: str) -> _native.Publisher:
        publisher = self.client.publisher(stream)
        self._publishers.add(publisher)
        return publisher

    def close_publisher(self, publisher: _native.Publisher, timeout: float | None) -> None:
        try:
            if publisher in self._publishers and not self.is_inherited:
                publisher.close(timeout)
        finally:
            self._publishers.discard(publisher)

    def close(self, timeout: float | None) -> None:
        if self.is_inherited:
            return
        begun = time.monotonic()
        errors = []
        with ExitStack() as at_last:
            at_last.callback(self._session.stop)
            at_last.callback(self.client.close)
            for publisher in self._publishers.copy():
                try:
                    self.close_publisher(publisher, None if timeout is None else max(0, begun + timeout - time.monotonic()))
                except FelixError as error:
                    errors.append(error)
        # The error that asks for most care is raised: one after which records may be stored.
        errors.sort(key=lambda error: isinstance(error, (RetryError, FinalError)))
        for other in errors[1:]:
            _warn(other)
        if errors:
            raise errors[0]


def close_quietly(close: Callable[[float], None]) -> None:
    """Closes where an exception would hide another one, or reach nobody."""
    try:
        close(LAST_WAIT)
    except FelixError as error:
        _warn(error)


def _warn(error: FelixError) -> None:
    log.warning("a publisher was closed with records that are not acknowledged: %s", error)


def _write_log(session: _native.Session) -> None:
    for is_warning, line in iter(session.next_line, None):
        log.log(logging.WARNING if is_warning else logging.INFO, "%s", line)


def _give_tokens(session: _native.Session, token_from: Callable[[], str]) -> None:
    for request in iter(session.next_token_request, None):
        try:
            token: object = token_from()
            if isinstance(token, str):
                request.give(token)
            else:
                request.fail(f"it must be str, not {type(token).__name__}")
        except Exception as error:
            request.fail(f"{type(error).__name__}: {error}")
