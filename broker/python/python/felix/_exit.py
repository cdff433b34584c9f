"""Closes the clients that are still open when the process ends, after the program's own code has run."""

import atexit
import os
import sys
from collections.abc import Callable
from functools import partial
from typing import NoReturn, Protocol


class Closable(Protocol):
    def flush_at_exit(self) -> None: ...
    def interrupt_all(self) -> None: ...
    def close_quietly(self) -> None: ...


_open: set[Closable] = set()
_is_forked = False
_wraps_exit = False
_uncaught: BaseException | None = None


def register(client: Closable) -> None:
    global _wraps_exit
    _open.add(client)
    # The child of a fork usually ends with os._exit, which runs no atexit function and has no hook.
    if _is_child() and not _wraps_exit:
        _wraps_exit = True
        os._exit = partial(_close_and_exit, os._exit)


def unregister(client: Closable) -> None:
    _open.discard(client)


def current_exception() -> BaseException | None:
    """The exception that is being handled, or that has ended the program."""
    return sys.exc_info()[1] or _uncaught


def _is_child() -> bool:
    # A worker may import this package only after its fork.
    multiprocessing = sys.modules.get("multiprocessing")
    return _is_forked or (multiprocessing is not None and multiprocessing.parent_process() is not None)


def _after_fork() -> None:
    global _is_forked
    _is_forked = True


def _close_all() -> None:
    for client in _open.copy():
        client.close_quietly()


def _close_and_exit(exit_at_once: Callable[[int], NoReturn], status: int) -> NoReturn:
    try:
        _close_all()
    finally:
        exit_at_once(status)


class _AtExit:
    """Flushes as an atexit function, while `logging` still works, but does not close: a function that was
    registered earlier runs later, and may publish. atexit releases its functions after the last has run, which closes."""

    def __call__(self) -> None:
        for client in _open.copy():
            client.flush_at_exit()

    def __del__(self) -> None:
        global _uncaught
        # Python keeps the exception that has ended the program.
        _uncaught = getattr(sys, "last_value", None)
        if isinstance(_uncaught, KeyboardInterrupt):
            for client in _open.copy():
                client.interrupt_all()
        _close_all()


atexit.register(_AtExit())
if sys.platform != "win32":
    os.register_at_fork(after_in_child=_after_fork)
