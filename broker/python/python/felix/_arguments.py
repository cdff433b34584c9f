"""Checks what a program passes, and brings it into the form that the native module takes. Each error names the argument."""

import os
from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from typing import TypeAlias

from ._records import EPOCH

Data: TypeAlias = bytes | bytearray | memoryview | str
Headers: TypeAlias = Mapping[str, Data] | Iterable[tuple[str, Data]]


def data(name: str, value: object) -> bytes:
    if isinstance(value, bytes):
        return value
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, (bytearray, memoryview)):
        return bytes(value)
    raise TypeError(f"{name} must be bytes or str, not {type(value).__name__}; encode it first")


def text(name: str, value: object) -> str | None:
    if value is None or isinstance(value, str):
        return value
    raise TypeError(f"{name} must be str, not {type(value).__name__}")


def path(name: str, value: object) -> str | None:
    return text(name, os.fspath(value) if isinstance(value, os.PathLike) else value)


def headers(given: Headers) -> list[tuple[str, bytes]]:
    checked = []
    for pair in given.items() if isinstance(given, Mapping) else given:
        match pair:
            case (str(name), value):
                checked.append((name, data(f"the header {name!r}", value)))
            case _:
                raise TypeError("headers must be a dict or pairs of name and value, and each name a str")
    return checked


def seconds(name: str, value: object) -> float:
    if not isinstance(value, (int, float)):
        raise TypeError(f"{name} must be a number of seconds, not {type(value).__name__}")
    if not value >= 0:  # This refuses NaN too.
        raise ValueError(f"{name} must be 0 or more seconds, not {value}")
    return value


def timeout(value: object) -> float | None:
    return None if value is None else seconds("timeout", value)


def unsigned(name: str, value: object) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        raise TypeError(f"{name} must be an int, not {type(value).__name__}")
    if not 0 <= value < 2**64:
        raise ValueError(f"{name} must be from 0 to 2**64 - 1, not {value}")
    return value


def nanoseconds(name: str, value: object) -> int:
    if isinstance(value, datetime):
        value = (value.astimezone() - EPOCH) // timedelta(microseconds=1) * 1000
    return unsigned(f"{name}, in nanoseconds since 1970,", value)


def start(value: object) -> tuple[str, int | None]:
    if isinstance(value, datetime):
        return "time", nanoseconds("start", value)
    if isinstance(value, int):
        return "offset", unsigned("start", value)
    return str(value), None


def function(name: str, value: object) -> None:
    if value is not None and not callable(value):
        raise TypeError(f"{name} must be a function, not {type(value).__name__}")
