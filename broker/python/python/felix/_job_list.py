"""The unfinished jobs of a group as `Admin.jobs` shows them. No IO happens here."""

import base64
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Literal, TypedDict
from urllib.parse import urlencode

from . import _arguments as check
from ._streams import Json

EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


class JobSearch(TypedDict, total=False):
    """Which jobs `Admin.jobs` lists."""

    key: str | None
    exact: bool
    only: Literal["failed", "running"] | None
    shard: int | None
    from_offset: int | None
    limit: int | None


@dataclass(frozen=True, slots=True)
class JobHolder:
    """The worker that has a job. Only `member` is known while it is disconnected."""

    member: str
    address: str | None
    who: str | None
    pod: str | None
    agent: str | None


@dataclass(frozen=True, slots=True)
class UnfinishedJob:
    """A job that its group has yet to acknowledge."""

    key: bytes | None
    """The first 256 bytes of its key."""
    shard: int
    offset: int
    published: datetime
    state: Literal["waiting", "running", "retrying", "delayed", "behind"]
    attempts: int
    """The attempts that have failed, and the one that is running."""
    holder: JobHolder | None
    last_error: str | None
    next_attempt: datetime | None
    behind_offset: int | None
    """The job of its shard that it waits for, in an ordered group."""
    behind_shard: int | None
    """The shard that an ordered group has to finish first, after a growth."""


@dataclass(frozen=True, slots=True)
class JobList:
    """The result of `Admin.jobs`. It may lack jobs unless `has_more`, `cut_short` and `unavailable` are all false."""

    jobs: tuple[UnfinishedJob, ...]
    """Oldest first."""
    has_more: bool
    """Whether the limit has left out jobs that match."""
    unfinished: int
    """An upper limit of all unfinished jobs in the shards that were asked."""
    stopped: dict[int, str]
    """For each shard in which the group has stopped, the reason."""
    cut_short: dict[int, int]
    """For each shard whose search ran out of time, the `from_offset` with which it goes on."""
    unavailable: dict[int, str]
    """For each shard that could not be searched, the reason."""


def encode(group: str, search: JobSearch) -> str:
    """The query of the request. The broker checks the values."""
    if not check.text("the group's name", group):
        raise ValueError("the group's name is empty")
    if unknown := search.keys() - JobSearch.__annotations__.keys():
        raise TypeError(f"jobs() got an unexpected keyword argument {min(unknown)!r}")
    query = {
        "key": check.text("key", search.get("key")),
        "exact": "true" if check.boolean("exact", search.get("exact", False)) else None,
        "only": search.get("only"),
        "shard": search.get("shard"),
        "from": search.get("from_offset"),
        "limit": search.get("limit"),
    }
    return urlencode({name: value for name, value in query.items() if value is not None})


def decode(found: Json) -> JobList:
    return JobList(
        jobs=tuple(map(_job, found["jobs"])),
        has_more=found["hasMore"],
        unfinished=found["unfinished"],
        stopped={part["shard"]: part["reason"] for part in found["stopped"]},
        cut_short={part["shard"]: part["from"] for part in found["cutShort"]},
        unavailable={part["shard"]: part["message"] for part in found["unavailable"]},
    )


def _job(found: Json) -> UnfinishedJob:
    key, holder, next_attempt = found.get("keyBase64"), found.get("holder"), found.get("nextAttemptMs")
    return UnfinishedJob(
        key=None if key is None else base64.b64decode(key),
        shard=found["shard"],
        offset=found["offset"],
        published=_time(found["publishedMs"]),
        state=found["state"],
        attempts=found["attempts"],
        holder=None if holder is None else _holder(holder),
        last_error=found.get("lastError"),
        next_attempt=None if next_attempt is None else _time(next_attempt),
        behind_offset=found.get("behindOffset"),
        behind_shard=found.get("behindShard"),
    )


def _holder(found: Json) -> JobHolder:
    return JobHolder(found["member"], found.get("address"), found.get("who"), found.get("pod"), found.get("agent"))


def _time(milliseconds: int) -> datetime:
    return EPOCH + timedelta(milliseconds=milliseconds)
