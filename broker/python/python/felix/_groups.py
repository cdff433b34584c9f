"""The settings of a group as `Admin` shows them, and how its keywords relate to the JSON of the admin API. No IO happens here."""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any, Literal, TypeAlias, TypedDict

from . import _arguments as check
from ._arguments import Seconds

Json: TypeAlias = dict[str, Any]
GroupStart: TypeAlias = Literal["earliest", "latest"] | datetime


class GroupChanges(TypedDict, total=False):
    """The settings of a group that can change. `None` stands for the default."""

    dead_letters: str | None
    max_attempts: int | None
    backoff_first: Seconds | None
    backoff_max: Seconds | None


class NewGroup(GroupChanges, total=False):
    """All settings of a new group."""

    start: GroupStart
    offsets: Mapping[int, int]
    ordered: bool


@dataclass(frozen=True, slots=True)
class GroupSettings:
    """What holds for every worker of a group."""

    declared: bool
    """If not, the group has the dead letters and attempts of the latest member that gave any, or those of Kafka's settings."""
    owner: str | None
    """The FelixStream that declares it, if one does."""
    start: GroupStart | None
    """None unless it is declared."""
    ordered: bool
    dead_letters: str | None
    """The stream that gets a job after its last attempt."""
    max_attempts: int | None
    """None stands for attempts without an end."""
    backoff_first: timedelta
    """The delay after a job's first failure. It doubles up to `backoff_max`."""
    backoff_max: timedelta


def check_name(name: object) -> None:
    if not check.text("the group's name", name):
        raise ValueError("the group's name is empty")


def start(name: str, value: object) -> str:
    if isinstance(value, datetime):
        return value.astimezone(timezone.utc).isoformat()
    if isinstance(value, str) and value.strip().lower() in ("earliest", "latest"):
        return value.strip().lower()
    raise ValueError(
        f"{name} must be 'earliest', 'latest' or a datetime, not {value!r}; for offsets, give offsets={{shard: offset}}"
    )


def offsets(name: str, value: object) -> dict[int, int]:
    if not isinstance(value, Mapping):
        raise TypeError(f"{name} must be a dict of shards and their offsets, such as {{0: 17}}, not {type(value).__name__}")
    checked = {
        check.unsigned(f"each shard of {name}", shard): check.unsigned(f"each of {name}", at) for shard, at in value.items()
    }
    if max(checked, default=0) >= 2**32:
        raise ValueError(f"{name} has the shard {max(checked)}; its keys are shards, and its values are offsets")
    return checked


def _attempts(name: str, value: object) -> int:
    attempts = check.unsigned(name, value)
    if not 1 <= attempts < 2**32:
        raise ValueError(f"{name} must be from 1 to 2**32 - 1, not {attempts}")
    return attempts


def _milliseconds(name: str, value: object) -> int:
    seconds = check.seconds(name, value)
    if not 0.1 <= seconds <= 86_400:
        raise ValueError(f"{name} must be from 0.1 seconds to 24 hours, not {value!r}")
    return math.floor(seconds * 1000 + 0.5)


_FIELDS: dict[str, tuple[str, Callable[[str, object], object]]] = {
    "start": ("start", start),
    "offsets": ("offsets", offsets),
    "ordered": ("ordered", check.boolean),
    "dead_letters": ("deadLetters", check.text),
    "max_attempts": ("maxAttempts", _attempts),
    "backoff_first": ("backoffFirstMs", _milliseconds),
    "backoff_max": ("backoffMaxMs", _milliseconds),
}


def encode(given: Mapping[str, object], *, is_new: bool) -> Json:
    """Checks the keywords of a call, and makes the body of its request."""
    allowed = (NewGroup if is_new else GroupChanges).__annotations__
    body = {}
    for name, value in given.items():
        if name in _FIELDS and name not in allowed:
            raise TypeError(f"{name} counts only for a new group; reset_group moves a group, and its order cannot change")
        if name not in allowed:
            raise TypeError(f"{name} is no setting of a group; there are {', '.join(allowed)}")
        field, checked = _FIELDS[name]
        if value is not None:
            body[field] = checked(name, value)
        elif name in GroupChanges.__annotations__:
            body[field] = None
    return body


def with_keywords(message: str) -> str:
    """Puts the keywords in the place of the fields that the broker has refused."""
    for name, (field, _) in _FIELDS.items():
        message = message.replace(field, name)
    return message


def settings(found: Json) -> GroupSettings:
    begins = found.get("start")
    if begins not in (None, "earliest", "latest"):
        # Python 3.10 reads neither a Z nor nanoseconds.
        whole, _, fraction = begins.removesuffix("Z").partition(".")
        begins = datetime.fromisoformat(f"{whole}.{fraction[:6]:0<6}+00:00")
    return GroupSettings(
        declared=found["declared"],
        owner=found.get("owner"),
        start=begins,
        ordered=found["ordered"],
        dead_letters=found["deadLetters"],
        max_attempts=found["maxAttempts"],
        backoff_first=timedelta(milliseconds=found["backoffFirstMs"]),
        backoff_max=timedelta(milliseconds=found["backoffMaxMs"]),
    )
