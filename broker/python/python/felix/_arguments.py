"""Checks what a program passes, and brings it into the form that the native module takes. Each error names the argument."""

import inspect
import os
import time
from collections.abc import Iterable, Mapping
from datetime import date, datetime, timedelta, timezone
from typing import TypeAlias

from ._records import DELIVER_AT_HEADER, EPOCH, StoredTime

Data: TypeAlias = bytes | bytearray | memoryview | str
Headers: TypeAlias = Mapping[str, Data] | Iterable[tuple[str, Data]]
Seconds: TypeAlias = float | timedelta
Outgoing: TypeAlias = tuple[bytes | None, bytes | None, list[tuple[str, bytes]], int | None]
"""Value, key, headers and timestamp of a record to send."""

_EARLIEST_NANOSECONDS = 10**16
"""As in the Rust client, a lower number is taken for a time in another unit. This one is in April 1970."""


class _NoCondition(str):
    __slots__ = ()

    def __repr__(self) -> str:
        return "<no condition>"


NO_CONDITION: str = _NoCondition()
"""The default of `if_unchanged`. With None as the default, a version that is missing by mistake would overwrite the key."""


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


def addresses(given: object) -> str:
    """One address or several, with commas between them."""
    each = list(given) if isinstance(given, Iterable) and not isinstance(given, (str, bytes)) else [given]
    if not each:
        raise ValueError("address is empty; give at least one host:port")
    for address in each:
        if not isinstance(address, str):
            raise TypeError(f"address must be str, such as 'localhost:5000', or a list of them, not {type(address).__name__}")
    return ",".join(map(str, each))


def boolean(name: str, value: object) -> bool:
    if not isinstance(value, bool):
        raise TypeError(f"{name} must be True or False, not {type(value).__name__}")
    return value


def path(name: str, value: object) -> str | None:
    return text(name, os.fspath(value) if isinstance(value, os.PathLike) else value)


def header_pairs(given: Headers) -> list[tuple[str, bytes]]:
    checked = []
    for pair in given.items() if isinstance(given, Mapping) else given:
        match pair:
            case (str(name), value):
                checked.append((name, data(f"the header {name!r}", value)))
            case _:
                raise TypeError("headers must be a dict or pairs of name and value, and each name a str")
    return checked


def patterns(name: str, given: object) -> list[bytes]:
    """Keys or prefixes. A single one need not be in a list."""
    if given is None:
        return []
    if isinstance(given, (bytes, bytearray, memoryview, str)) or not isinstance(given, Iterable):
        return [data(name, given)]
    return [data(f"each of {name}", each) for each in given]


def record(value: Data, key: Data | None, headers: Headers, timestamp: datetime | int | None) -> Outgoing:
    return (
        data("value", value),
        None if key is None else data("key", key),
        header_pairs(headers) if headers else [],
        None if timestamp is None else _timestamp(timestamp),
    )


def _timestamp(value: object) -> int:
    number = nanoseconds("timestamp", value)
    if 0 < number < _EARLIEST_NANOSECONDS and not isinstance(value, (datetime, StoredTime)):
        raise ValueError(
            f"timestamp counts nanoseconds since 1970, and {number} seems to count seconds, milliseconds or microseconds; "
            "convert it, or give a datetime"
        )
    return number


def deletion(key: Data, headers: Headers) -> Outgoing:
    return (None, data("key", key), header_pairs(headers), None)


def batch(values: Iterable[Data | None], key: Data, headers: Headers) -> list[Outgoing]:
    if isinstance(values, (bytes, bytearray, memoryview, str)) or not isinstance(values, Iterable):
        raise TypeError(f"values must be a list of values, not {type(values).__name__}")
    key, pairs = data("key", key), header_pairs(headers)
    records: list[Outgoing] = [(None if value is None else data("each of values", value), key, pairs, None) for value in values]
    if not records:
        raise ValueError("values is empty; give at least one")
    return records


def condition(version: object, record: Outgoing, id: Data | None) -> str | None:
    if version is NO_CONDITION:
        return None
    if not isinstance(version, str):
        raise TypeError(f"if_unchanged must be str, not {type(version).__name__}; leave it out to write without a condition")
    if record[1] is None:
        raise ValueError("if_unchanged needs a key")
    if id is not None:
        raise ValueError("a record with if_unchanged takes no id; its condition already keeps it from being stored twice")
    return version


def seconds(name: str, value: object) -> float:
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if not isinstance(value, (int, float)):
        raise TypeError(f"{name} must be a number of seconds or a timedelta, not {type(value).__name__}")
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


def later(name: str, value: object) -> int:
    """A time or a delay from now, in nanoseconds since 1970."""
    return _moment(name, value, 1)


def earlier(name: str, value: object) -> int:
    """A time or an age, in nanoseconds since 1970."""
    return _moment(name, value, -1)


def _moment(name: str, value: object, direction: int) -> int:
    if isinstance(value, (int, float)) and not isinstance(value, bool):
        # A number of this size is a result of time.time(), and not a duration of over 31 years.
        if not abs(value) < 1e9:
            raise ValueError(f"{name} counts seconds from now, so it cannot be {value}; give a point in time as a datetime")
        value = timedelta(seconds=value)
    if isinstance(value, timedelta):
        return nanoseconds(name, time.time_ns() + direction * (value // timedelta(microseconds=1)) * 1000)
    if not isinstance(value, datetime):
        raise TypeError(f"{name} must be a datetime, a timedelta or a number of seconds, not {type(value).__name__}")
    return nanoseconds(name, value)


def with_deliver_at(headers: Headers, deliver_at: datetime | Seconds | None) -> Headers:
    if deliver_at is None:
        return headers
    milliseconds = -(-later("deliver_at", deliver_at) // 1_000_000)
    # The headers may be those of a record that was scheduled before.
    others = [(name, value) for name, value in header_pairs(headers or ()) if name != DELIVER_AT_HEADER]
    return [*others, (DELIVER_AT_HEADER, str(milliseconds))]


def time_or_day(name: str, value: object) -> int:
    """A time, or the beginning of a day in UTC, in nanoseconds since 1970."""
    if not isinstance(value, date):
        raise TypeError(f"{name} must be a datetime or a date, not {type(value).__name__}")
    if not isinstance(value, datetime):
        value = datetime(value.year, value.month, value.day, tzinfo=timezone.utc)
    return nanoseconds(name, value)


def start(value: object) -> tuple[str, int | None]:
    if isinstance(value, date):
        return "time", time_or_day("start", value)
    if isinstance(value, int):
        return "offset", unsigned("start", value)
    return str(value), None


def function(name: str, value: object) -> None:
    if value is not None and not callable(value):
        raise TypeError(f"{name} must be a function, not {type(value).__name__}")


def on_gap(value: object) -> None:
    function("on_gap", value)
    if inspect.iscoroutinefunction(value):
        raise TypeError("on_gap is not awaited; give a plain function, or leave it out and catch felix.GapError")
