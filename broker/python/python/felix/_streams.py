"""Streams and groups as `Admin` shows them, and how its keywords relate to the JSON of the admin API. No IO happens here."""

import base64
import copy
import dataclasses
import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Literal, TypeAlias, TypedDict

from . import _arguments as check
from . import _groups
from ._arguments import Seconds
from ._base_client import Policy
from ._errors import FinalError
from ._groups import GroupSettings

Json: TypeAlias = dict[str, Any]
StreamClass: TypeAlias = Literal["memory", "durable", "quorum"]
Partitioner: TypeAlias = Literal["felix", "kafka"]
Compression: TypeAlias = Literal["none", "zstd", "lz4"]
Overload: TypeAlias = Literal["pace", "shed"]
Age: TypeAlias = Seconds | Literal["forever"]

FOREVER = timedelta(days=36_600)
"""The `retention_age` of a stream whose records never expire."""

FOREVER_SECONDS = int(FOREVER.total_seconds())
DEFAULT_WINDOW_BYTES = 8 << 20
DEFAULT_AGE_SECONDS, DEFAULT_COMPACTED_AGE_SECONDS = 7 * 86_400, 3600


class StreamChanges(TypedDict, total=False):
    """The settings that can change. `None` stands for the default, but never lowers `retention_age` or a memory stream's ring."""

    shards: int
    retention_age: Age | None
    retention_bytes: int | None
    max_bytes: int | None
    deletion_retention: Age | None
    ring_bytes: int | None
    publish_bytes_per_second: int | None
    deduplication_window: int | None
    compression: Compression | None
    overload: Overload | None
    policy: Policy | None
    window_bytes: int | None
    allow_block: bool | None
    access: Sequence[Mapping[str, object]] | None


class StreamSettings(StreamChanges, total=False):
    """All settings of a new stream."""

    stream_class: StreamClass
    """Unless it is given, a new stream is quorum in a cluster and durable on a single broker."""
    sync_interval: Seconds | None
    """1 to 60 seconds. A durable stream then acknowledges records before their sync, so a crash can lose the latest."""
    partitioner: Partitioner
    compacted: bool
    team: str


@dataclass(frozen=True, slots=True)
class Stream:
    """A stream and its settings. Sizes and rates count for each shard."""

    name: str
    stream_class: StreamClass
    shards: int
    partitioner: Partitioner
    compacted: bool
    """Whether it keeps the latest record of each key. Retention then limits only the full history."""
    deletion_retention: timedelta | None
    """For how long a compacted stream keeps tombstones. None is for ever."""
    retention_age: timedelta | None
    """For how long it keeps records, which may be `felix.FOREVER`. None for a memory stream."""
    retention_bytes: int | None
    ring_bytes: int
    publish_bytes_per_second: int | None
    deduplication_window: int | None
    """How many ids of records each shard remembers."""
    overload: Overload
    policy: Policy
    """The default for slow subscribers of a memory stream, with `window_bytes` and `allow_block`."""
    window_bytes: int
    allow_block: bool
    access: list[Json] | None
    """The stream's rules, such as `{"user": "company:ann", "may": ["publish"]}`."""
    compression: Compression = "none"
    """The codec with which publishers compress their batches."""
    max_bytes: int | None = None
    """The size at which a shard refuses records. It deletes nothing."""
    team: str | None = None
    """The team whose budget the stream is charged to."""
    sync_interval: timedelta | None = None
    """How long an acknowledged record of a durable stream may wait for its sync. None if the sync comes first."""


@dataclass(frozen=True, slots=True)
class StuckKey:
    """The key behind which the most records of a shard wait, in a group with `keys_at_once`."""

    shard: int
    key: bytes
    """Its first 128 bytes. It is empty for records without a key."""
    offset: int
    """That of its first record, which has failed, is slow, or is not due yet."""
    records: int
    holds_up_shard: bool
    """The records of stuck keys have reached their limit, so the other keys of the shard wait too."""


@dataclass(frozen=True, slots=True)
class Group:
    """A consumer group, and how far it is behind."""

    name: str
    kind: Literal["shared", "ordered", "responders", "kafka"]
    members: int
    lag: int
    """The records that it has yet to acknowledge, delivered or not. Except in a memory stream, it is an upper limit."""
    lag_by_shard: dict[int, int]
    unacknowledged: int
    """The records that were delivered and are not acknowledged."""
    highest_attempt: int
    """The highest attempt of these; 0 if there are none."""
    postponed: int
    """The records that wait for the time to which they were postponed. The other numbers leave them out."""
    stuck_keys: tuple[StuckKey, ...] = ()
    """At most one for each shard."""
    settings: GroupSettings | None = dataclasses.field(default=None, compare=False)
    """None for responders and for Kafka's consumer groups. It is left out when groups are compared."""


def _one_of(*allowed: str) -> Callable[[str, object], object]:
    def checked(name: str, value: object) -> object:
        word = value.strip().lower() if isinstance(value, str) else value
        if word not in allowed:
            raise ValueError(f"{name} must be one of {', '.join(map(repr, allowed))}, not {value!r}")
        return word

    return checked


def _whole_seconds(name: str, value: object) -> int:
    if isinstance(value, str) and value.strip().lower() != "forever":
        raise TypeError(f"{name} must be a number of seconds, a timedelta or 'forever', not {value!r}")
    if value == -1:
        raise ValueError(f"{name} cannot be -1; for no limit, write 'forever'")
    is_forever = isinstance(value, str) or value in (math.inf, timedelta.max)
    seconds = check.seconds(name, FOREVER if is_forever else value)
    if seconds > FOREVER_SECONDS:
        raise ValueError(f"{name} is too long; give seconds or a timedelta of at most 100 years, or 'forever'")
    return math.ceil(seconds)


def _sync_interval(name: str, value: object) -> int:
    seconds = check.seconds(name, value)
    if seconds not in range(1, 61):
        raise ValueError(f"{name} must be 1 to 60 whole seconds, not {value!r}; leave it out for a sync before each ack")
    return int(seconds)


def _text(name: str, value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{name} must be a str, not {type(value).__name__}")
    return value


def _rules(name: str, value: object) -> list[Json]:
    if not isinstance(value, Sequence) or not all(isinstance(rule, Mapping) for rule in value):
        raise TypeError(f"{name} must be a list of rules, such as [{{'user': 'company:ann', 'may': ['publish']}}]")
    return [dict(rule) for rule in value]


@dataclass(frozen=True, slots=True)
class _Field:
    path: str
    """Its place in a spec, with a dot after the name of an inner object."""
    encode: Callable[[str, object], object] = check.unsigned
    default: object = None
    """What it means if the spec leaves it out."""

    def read(self, spec: Json) -> Any:
        outer, _, key = self.path.rpartition(".")
        return (spec.get(outer, {}) if outer else spec).get(key, self.default)

    def write(self, spec: Json, value: object) -> None:
        outer, _, key = self.path.rpartition(".")
        # A broker of the last release refuses a newer field, even with its default.
        if value is None or value == self.default:
            (spec.get(outer, {}) if outer else spec).pop(key, None)
        else:
            (spec.setdefault(outer, {}) if outer else spec)[key] = value


class _Switch(_Field):
    """An inner object whose presence is the setting."""

    def read(self, spec: Json) -> bool:
        return self.path in spec

    def write(self, spec: Json, value: object) -> None:
        if value:
            spec.setdefault(self.path, {})


_FIELDS = {
    "stream_class": _Field("class", _one_of("memory", "durable", "quorum")),
    "sync_interval": _Field("syncIntervalSeconds", _sync_interval),
    "shards": _Field("shards", default=1),
    "partitioner": _Field("partitioner", _one_of("felix", "kafka"), "felix"),
    "deletion_retention": _Field("compaction.deletionRetentionSeconds", _whole_seconds, FOREVER_SECONDS),
    "compacted": _Switch("compaction", check.boolean),
    "retention_age": _Field("retention.ageSeconds", _whole_seconds),
    "retention_bytes": _Field("retention.bytes"),
    "ring_bytes": _Field("ringBytes"),
    "publish_bytes_per_second": _Field("publishBytesPerSecond"),
    "deduplication_window": _Field("deduplicationWindow"),
    "compression": _Field("compression", _one_of("none", "zstd", "lz4"), "none"),
    "overload": _Field("overload", _one_of("pace", "shed"), "pace"),
    "policy": _Field("slowSubscriber.policy", _one_of("block", "drop_new", "drop_old"), "drop_new"),
    "window_bytes": _Field("slowSubscriber.windowBytes"),
    "allow_block": _Field("slowSubscriber.allowBlock", check.boolean, False),
    "access": _Field("access", _rules),
    "max_bytes": _Field("maxBytes"),
    "team": _Field("team", _text),
}
_AGES = ("retention_age", "deletion_retention")
_REMOVALS = {"compression": "none", "maxBytes": None, "deduplicationWindow": None, "access": None}
"""The fields that a request cannot remove by leaving them out, each with the value that does."""


def encode(settings: Mapping[str, object], *, is_new: bool) -> Json:
    """Checks the keywords of a call, and gives their values the form that they have in a spec."""
    allowed = (StreamSettings if is_new else StreamChanges).__annotations__
    for name in settings:
        if name in _FIELDS and name not in allowed:
            raise TypeError(f"{name} cannot change; create another stream")
        if name not in allowed:
            raise TypeError(f"{name} is no setting of a stream; there are {', '.join(allowed)}")
    return {name: None if value is None else _FIELDS[name].encode(name, value) for name, value in settings.items()}


def changed(spec: Json, settings: Json) -> Json:
    """The spec with these encoded settings. All others stay, also those that this version does not know."""
    if settings.get("deletion_retention") is not None and not (settings.get("compacted") or _FIELDS["compacted"].read(spec)):
        raise ValueError("deletion_retention is only for a stream with compacted=True; others have retention_age")
    # Brokers before 0.8.0 would shorten the age.
    if settings.get("retention_age", 0) is None and (_FIELDS["retention_age"].read(spec) or 0) > _default_age(spec):
        settings = {name: value for name, value in settings.items() if name != "retention_age"}
    held = spec
    spec = copy.deepcopy(spec)
    for name, value in settings.items():
        _FIELDS[name].write(spec, value)
    # Brokers of 0.7.0 refuse null, but would take a missing class for "memory".
    spec.setdefault("class", None)
    for path, removal in _REMOVALS.items():
        if path in held:
            spec.setdefault(path, removal)
    ring, window = settings.get("ring_bytes"), _FIELDS["window_bytes"]
    # A window may not exceed the ring.
    if ring and not settings.get("window_bytes") and ring < (window.read(spec) or DEFAULT_WINDOW_BYTES):
        window.write(spec, ring)
    return spec


def _default_age(spec: Json) -> int:
    return DEFAULT_COMPACTED_AGE_SECONDS if _FIELDS["compacted"].read(spec) else DEFAULT_AGE_SECONDS


def _in_force(found: Json) -> Json:
    """The encoded settings of a stream, with the defaults of its retention written out."""
    settings = {name: field.read(found["spec"]) for name, field in _FIELDS.items()}
    settings["retention_bytes"] = found.get("defaultRetentionBytes", settings["retention_bytes"])
    settings["max_bytes"] = found.get("defaultMaxBytes", settings["max_bytes"])
    if settings["stream_class"] != "memory" and settings["retention_age"] is None:
        settings["retention_age"] = _default_age(found["spec"])
    if not settings["compacted"]:
        settings["deletion_retention"] = None
    return settings


def check_existing(existing: Json, settings: Json) -> None:
    """Raises unless a stream that was to be created has the given settings. The shards and the sync interval always count."""
    wanted = {"shards": 1, "sync_interval": None} | {name: value for name, value in settings.items() if value is not None}
    in_force = _in_force(existing)
    other = {name: in_force[name] for name, value in wanted.items() if in_force[name] != value}
    # A program that creates its stream at each start must go on working after a growth.
    if any(growth["from"] == wanted["shards"] for growth in existing.get("growths", ())):
        del other["shards"]
    other |= {name: "forever" for name in _AGES if other.get(name) == FOREVER_SECONDS}
    if other:
        has_more_shards = "shards" in other and other["shards"] > wanted["shards"]
        can_change = other.keys() <= StreamChanges.__annotations__.keys() and not has_more_shards
        remedy = "change it with update_stream" if can_change else "use it as it is, or choose another name"
        raise FinalError(f"it exists with {', '.join(f'{name}={found!r}' for name, found in other.items())}; {remedy}")


def check_forever(found: Json, settings: Json) -> None:
    """Raises if a stream is to keep its records for ever, but has the cluster's default size, as stored before 0.7.0."""
    is_forever = settings.get("retention_age") == FOREVER_SECONDS and settings.get("retention_bytes") is None
    if is_forever and "defaultRetentionBytes" in found:
        raise FinalError(
            f"it has the age forever, but deletes records beyond {found['defaultRetentionBytes']} bytes for each shard, because "
            "a broker before 0.7.0 gave it the default size; lift that with update_stream and retention_bytes=None"
        )


def explain(error: FinalError) -> Exception:
    """Puts the keyword in the place of the field that the broker has refused."""
    message = str(error).replace("name the class memory", "create the stream with stream_class='memory'")
    if error.code != "Invalid":
        return error
    for name, field in _FIELDS.items():
        message = message.replace(f"spec.{field.path}", name)
        if not field.path.islower():
            message = message.replace(field.path, name)
    return ValueError(message.replace("spec.retention:", "retention:"))


def stream(found: Json) -> Stream:
    fields = _in_force(found)
    if fields["deletion_retention"] == FOREVER_SECONDS:
        fields["deletion_retention"] = None
    for name in (*_AGES, "sync_interval"):
        fields[name] = fields[name] and timedelta(seconds=fields[name])
    return Stream(found["name"], **fields)


def _stuck_key(found: Json) -> StuckKey:
    key = base64.b64decode(found["keyBase64"])
    return StuckKey(found["shard"], key, found["offset"], found["records"], found["holdsUpShard"])


def group(found: Json) -> Group:
    return Group(
        name=found["name"],
        kind=found["kind"],
        members=len(found["members"]),
        lag=found["lag"],
        lag_by_shard={shard["shard"]: shard["lag"] for shard in found["shards"]},
        unacknowledged=found["unacknowledged"],
        highest_attempt=found["highestAttempt"],
        postponed=found.get("postponed", 0),
        stuck_keys=tuple(map(_stuck_key, found.get("stuckKeys", ()))),
        settings=_groups.settings(found["settings"]) if "settings" in found else None,
    )
