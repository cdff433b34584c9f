"""A decoder of the Felix protocol, version 1, written from docs/internals/wire.md and nothing else, so that it proves the page.

For tests only: it checks everything that the page lets a receiver check, and is slow. Needs Python 3 and
libzstd. Values come under the page's names for the fields; ids and bytes as hexadecimal digits, what is absent as None.
"""

from felix_batch import MAX_FRAME, Fields, Refused, Values, batch, bounded, nonzero
from felix_codecs import CODECS


def frame(data: bytes) -> Values:
    """One whole frame."""
    head = Fields(data)
    kind, length = head.u16(), head.u32()
    if length > MAX_FRAME:
        raise Refused("FrameTooLarge")
    body = Fields(head.raw(length))
    if not head.is_at_end():
        raise Refused("bytes follow the frame")
    if kind in _FRAMES:
        name, decode = _FRAMES[kind]
        return {"frame": name, **decode(body)}
    if kind & 0x8000:
        return {"frame": "skipped", "kind": kind, "body": body.rest().hex()}
    raise Refused("UnknownFrame")


def _hello(body: Fields) -> Values:
    values: Values = {
        "lowest version": body.u16(),
        "highest version": body.u16(),
        "features": body.u64(),
        "agent": body.text(),
        "authentication method": body.u16(),
    }
    return values | _token(body)


def _token(body: Fields) -> Values:
    return {"token": body.raw(bounded(body.u16(), 0, 16384, "the length of the token")).hex()}


def _welcome(body: Fields) -> Values:
    return {
        "version": body.u16(),
        "features": body.u64(),
        "cluster id": body.text(),
        "broker id": body.text(),
    }


def _metadata_request(body: Fields) -> Values:
    return {"stream name": body.stream_name()}


def _metadata(body: Fields) -> Values:
    return {
        "stream name": body.stream_name(),
        "incarnation": body.id(),
        "class": body.u8(),
        "shards": bounded(body.u32(), 1, 1024, "the number of shards"),
    }


def _grown_metadata(body: Fields) -> Values:
    return {
        "partitioner": bounded(body.u8(), 0, 1, "the partitioner"),
        "growths": [_growth(body) for _ in range(body.u16())],
    } | _metadata(body)


def _growth(body: Fields) -> Values:
    before, after = body.u32(), body.u32()
    count = before * bounded(body.u8(), 0, 1, "has cuts")
    cuts = [[bounded(body.u8(), 0, 1, "known"), body.u64()] for _ in range(count)]
    return {"from": before, "to": after, "cuts": cuts}


def _known_shards(body: Fields) -> Values:
    return nonzero("known shards", 0 if body.is_at_end() else body.u32())


def _open_publish(body: Fields) -> Values:
    values = {
        "stream name": body.stream_name(),
        "shard": body.u32(),
        "producer id": body.id(),
        "producer epoch": body.u32(),
        "sent before": bounded(body.u8(), 0, 1, "sent before"),
    } | nonzero("answered", 0 if body.is_at_end() else body.u64())
    return values | _known_shards(body)


def _owner(body: Fields) -> dict[str, str]:
    return {"broker id": body.text(), "address": body.text(), "certificate name": body.text()}


def _owner_or_nothing(body: Fields) -> Values:
    if body.is_at_end():
        return {}
    owner = _owner(body)
    return {"owner": owner} if owner["broker id"] else {}


def _routes(body: Fields) -> Values:
    return _metadata_request(body) | {
        "owner": _owner(body),
        "shards": [body.u32() for _ in range(bounded(body.u16(), 0, 1024, "the number of shards"))],
    }


def _leaders(body: Fields) -> Values:
    return _metadata_request(body) | {
        "incarnation": body.id(),
        "owner": _owner(body),
        "shards": [[body.u32(), body.u64()] for _ in range(bounded(body.u16(), 0, 1024, "the number of shards"))],
    }


def _brokers(body: Fields) -> Values:
    return {"living": [_owner(body) for _ in range(body.u8())]}


def _publish_opened(body: Fields) -> Values:
    values = {
        "incarnation": body.id(),
        "largest batch in bytes": body.u32(),
        "largest record in bytes": body.u32(),
    } | _owner_or_nothing(body)
    values |= nonzero("knows ids", 0 if body.is_at_end() else bounded(body.u8(), 0, 1, "knows ids"))
    values |= nonzero("deduplication window", 0 if body.is_at_end() else body.u32())
    values |= nonzero("retention in seconds", 0 if body.is_at_end() else body.u64())
    codec = 0 if body.is_at_end() else body.u8()
    values |= nonzero("codec", codec if codec in CODECS else 0)
    values |= nonzero("compacted", 0 if body.is_at_end() else bounded(body.u8(), 0, 1, "compacted"))
    return values | nonzero("knows conditions", 0 if body.is_at_end() else bounded(body.u8(), 0, 1, "knows conditions"))


def _version(body: Fields) -> Values:
    return {"incarnation": body.id(), "shard": body.u32(), "offset": body.u64()}


def _get(body: Fields) -> Values:
    return {
        "stream name": body.stream_name(),
        "shard": body.u32(),
        "incarnation": body.id(),
        "known shards": _positive(body, "the number of shards"),
        "has moved": bounded(body.u8(), 0, 1, "has moved"),
        "key": body.raw(bounded(body.u16(), 0, 2048, "the length of the key")).hex(),
    } | _flag_or_nothing(body, "asks all shards")


def _get_response(body: Fields) -> Values:
    flags = ("has record", "after gap", "lacks oldest", "is latest", "is compacted")
    return _version(body) | _flags(body, *flags) | _owner_or_nothing(body) | _offset_or_nothing(body, "removed until")


def _publish(body: Fields) -> Values:
    return {"batch": batch(body.rest(), stamped=False)}


def _rate(body: Fields) -> Values:
    return {"bytes per second": body.u64()}


def _retention(body: Fields) -> Values:
    return {"seconds": body.u64()}


def _skipped(body: Fields) -> Values:
    return {"bytes per second": body.u64(), "unanswered": body.u32()}


def _reserve(body: Fields) -> Values:
    return {"bytes": body.u32()}


def _channel(body: Fields) -> Values:
    return {"channel": body.u32()}


def _open_channel(body: Fields) -> Values:
    return _channel(body) | {"rest": {"frame": "open publish", **_open_publish(body)}}


def _evicted(body: Fields) -> Values:
    return _channel(body) | {"unanswered": body.u32()}


def _reset_channel(body: Fields) -> Values:
    return _channel(body) | {"code": body.u16()}


def _acks(body: Fields) -> Values:
    entries = []
    while not body.is_at_end():
        error, reached = body.u16(), body.u8()
        flags = body.u8()
        duplicate = {"duplicate": 1, "ancestor": flags - 128} if flags >= 128 else nonzero("duplicate", flags & 1)
        if error == 0 and reached < 16:
            raise Refused("an ack does not say what was reached")
        entries.append({"error": error, "reached": reached, "number": body.u64()} | duplicate)
    if len(entries) > 64:
        raise Refused("too many entries")
    return {"entries": entries}


def _subscribe(body: Fields) -> Values:
    return (
        {
            "stream name": body.stream_name(),
            "shard": body.u32(),
            "start kind": bounded(body.u8(), 0, 3, "the start kind"),
            "number": body.u64(),
            "incarnation": body.id(),
            "policy": bounded(body.u8(), 0, 3, "the policy"),
            "window": body.u64(),
            "credit": body.u64(),
        }
        | _filter_or_nothing(body)
        | _offset_or_nothing(body, "first horizon")
        | _offset_or_nothing(body, "horizon")
        | _offset_or_nothing(body, "takeover limit")
        | _offset_or_nothing(body, "last records")
        | _known_shards(body)
        | _offset_or_nothing(body, "cutoff")
        | _offset_or_nothing(body, "last below cutoff")
        | _flag_or_nothing(body, "is table")
        | _append_bound_or_nothing(body)
    )


def _append_bound_or_nothing(body: Fields) -> Values:
    bound = [] if body.is_at_end() else [body.u64(), body.u64()]
    return {"append bound": bound} if any(bound) else {}


def _flag_or_nothing(body: Fields, name: str) -> Values:
    is_set = not body.is_at_end() and bounded(body.u8(), 0, 1, name)
    return {name: 1} if is_set else {}


def _offset_or_nothing(body: Fields, name: str) -> Values:
    offset = 0 if body.is_at_end() else body.u64()
    return {name: offset} if offset else {}


def _waiting(body: Fields) -> Values:
    return {"open for": body.u64()}


def _awaited_parent(body: Fields) -> Values:
    waits, shard = bounded(body.u8(), 0, 1, "waits"), body.u32()
    return {"shard": shard if waits else None}


def _snapshot(body: Fields) -> Values:
    return {"horizon": body.u64(), "first horizon": body.u64()}


def _filter_or_nothing(body: Fields) -> Values:
    count = 0 if body.is_at_end() else bounded(body.u8(), 0, 64, "the number of keys and prefixes")
    patterns = [(bounded(body.u8(), 0, 1, "the kind of a pattern"), body.raw(body.u16())) for _ in range(count)]
    bounded(sum(len(pattern) for _, pattern in patterns), 0, 2048, "the length of a filter")
    return {"filter": [[kind, pattern.hex()] for kind, pattern in patterns]} if patterns else {}


def _subscribe_without_filter(body: Fields) -> Values:
    values = _subscribe(body)
    if "filter" in values:
        raise Refused("only `subscribe` has a filter")
    return {"frame": "subscribe", **values}


def _subscribed(body: Fields) -> Values:
    values: Values = {"incarnation": body.id(), "from": body.u64(), "policy": body.u8(), "window": body.u64()}
    values |= _owner_or_nothing(body)
    if not body.is_at_end():
        is_present, end = bounded(body.u8(), 0, 1, "present"), body.u64()
        if is_present:
            values["end"] = end
    values |= _offset_or_nothing(body, "first horizon") | _offset_or_nothing(body, "cutoff")
    if not body.is_at_end() and bounded(body.u8(), 0, 1, "passed cuts"):
        values["passed cuts"] = 1
    return values | _append_bound_or_nothing(body)


def _deliver(body: Fields) -> Values:
    values: Values = {"from": body.u64(), "to": body.u64()}
    if values["from"] >= values["to"]:
        raise Refused("the range is empty")
    length = body.u32()
    values["selection"] = None if length == 0xFFFFFFFF else _selection(Fields(body.raw(length)))
    rest = body.rest()
    values["batch"] = batch(rest, stamped=True) if rest else None
    return values


def _selection(fields: Fields) -> list[int]:
    indices, last = [], -1
    while not fields.is_at_end():
        last += fields.varint() + 1
        indices.append(bounded(last, 0, 65535, "an index"))
    return indices


def _gap(body: Fields) -> Values:
    values: Values = {"from": body.u64()}
    present, to = bounded(body.u8(), 0, 1, "whether there is an end"), body.u64()
    if present and to <= values["from"]:
        raise Refused("the gap is empty")
    values["to"] = to if present else None
    values["reason"] = body.u8()
    values["precision"] = body.u8()
    values["lost"] = body.u64()
    return values


def _credit(body: Fields) -> Values:
    return {"limit": body.u64()}


def _subscription_name(body: Fields) -> str:
    name = body.stream_name()
    bounded(len(name), 1, 63, "the length of a subscription's name")
    if not (name[0].isalnum() and name[-1].isalnum()):
        raise Refused(f"{name!r} is not a plain name")
    return name


def _subscribe_named(body: Fields) -> Values:
    name, generation = _subscription_name(body), body.u64()
    present, committed = bounded(body.u8(), 0, 1, "whether something was committed"), body.u64()
    return {
        "name": name,
        "generation": generation,
        "committed": committed if present else None,
        "rest": _subscribe_without_filter(body),
    }


def _subscribed_named(body: Fields) -> Values:
    return {"generation": body.u64(), "rest": {"frame": "subscribed", **_subscribed(body)}}


def _commit(body: Fields) -> Values:
    return {
        "stream name": body.stream_name(),
        "incarnation": body.id(),
        "name": _subscription_name(body),
        "generation": body.u64(),
        "positions": [[body.u32(), body.u64()] for _ in range(bounded(body.u16(), 0, 256, "the number of positions"))],
    }


def _open_request(body: Fields) -> Values:
    return {"timeout": _positive(body, "the timeout"), "rest": {"frame": "open publish", **_open_publish(body)}}


def _reply(body: Fields) -> Values:
    return {"offset": body.u64(), "value": body.rest().hex()}


def _shed(body: Fields) -> Values:
    return {"from": body.u64(), "to": body.u64()}


def _positive(body: Fields, what: str) -> int:
    return bounded(body.u32(), 1, 0xFFFFFFFF, what)


def _shard_set(body: Fields) -> list[int]:
    bits = body.number(bounded(body.u16(), 0, 128, "the length of a shard set"))
    return [shard for shard in range(1024) if bits >> shard & 1]


def _join_group(body: Fields) -> Values:
    return {
        "group name": _subscription_name(body),
        "group kind": bounded(body.u8(), 0, 2, "the kind of a group"),
        "generation": body.u64(),
        "member id": body.id(),
        "session timeout": body.u32(),
        "resumes": bounded(body.u8(), 0, 1, "resumes"),
        "assigned": _shard_set(body),
        "rest": _subscribe_without_filter(body),
    }


def _group_joined(body: Fields) -> Values:
    return {
        "generation": body.u64(),
        "incarnation": body.id(),
        "largest reply in bytes": body.u32(),
    } | _owner_or_nothing(body)


def _jobs(body: Fields) -> Values:
    values: Values = {"isolated": bounded(body.u8(), 0, 1, "isolated"), "backlog": body.u32(), "entries": []}
    while not body.is_at_end():
        entry: Values = {"attempt": _positive(body, "the attempt"), "expires in": body.u32()}
        values["entries"].append(entry | {"batch": batch(body.raw(body.u32()), stamped=True)})
    if any(entry["batch"]["codec"] for entry in values["entries"]):
        raise Refused("jobs are compressed")
    return values


def _settle(body: Fields) -> Values:
    return {"entries": [_settlement(body) for _ in range(bounded(body.u16(), 0, 192, "the number of entries"))]}


def _settlement(body: Fields) -> Values:
    return {
        "outcome": bounded(body.u8(), 0, 5, "the outcome"),
        "from": body.u64(),
        "count": _positive(body, "the count"),
        "delay": None if (delay := body.u32()) == 0xFFFFFFFF else delay,
    }


def _member_credit(body: Fields) -> Values:
    return {"records": body.u64(), "bytes": body.u64()}


def _fetch_isolated(body: Fields) -> Values:
    more = 0 if body.is_at_end() else body.u16()
    return {"more": more} if more else {}


def _group_status(body: Fields) -> Values:
    return {"stored": body.u64(), "backlog": body.u32(), "isolated": body.u32()}


def _assignment(body: Fields) -> Values:
    return {"generation": body.u64(), "shards": _shard_set(body)}


def _flags(body: Fields, *names: str) -> Values:
    return {name: bounded(body.u8(), 0, 1, name) for name in names}


def _member_options(body: Fields) -> Values:
    return _flags(body, "key order", "new holder")


def _job_terms(body: Fields) -> Values:
    values: Values = {"from": body.u64(), "to": body.u64(), "delay": body.u32()}
    return values | {"isolation": bounded(body.u8(), 0, 2, "the isolation")} | _flags(body, "claimed")


def _begin_job(body: Fields) -> Values:
    return {"offset": body.u64()}


def _stuck_key(body: Fields) -> Values:
    values: Values = {"offset": body.u64(), "records": body.u32()} | _flags(body, "idle", "full")
    return values | {"key": body.raw(bounded(body.u8(), 0, 128, "the length of the key")).hex()}


def _configure_group(body: Fields) -> Values:
    values: Values = {"stream name": body.stream_name(), "group name": _subscription_name(body)} | _flags(
        body, "resumes", "ordered"
    )
    attempts = body.u32()
    return values | {"max attempts": attempts, "dead letters": body.stream_name() if attempts else None}


def _group_settings(body: Fields) -> Values:
    values: Values = {"version": body.u64()} | _flags(body, "ordered", "has dead letters")
    return values | {"max attempts": body.u32(), "first delay": body.u32(), "longest delay": body.u32()}


def _failure(body: Fields) -> Values:
    return {"offset": body.u64(), "reason": body.text()}


def _reject(body: Fields) -> Values:
    return {"offset": body.u64(), "attempts": body.u32(), "reason": body.text()}


def _job_changed(body: Fields) -> Values:
    values: Values = {"offset": body.u64()} | _flags(body, "finished")
    return values | {"delay": body.u32()}


def _no_fields(_body: Fields) -> Values:
    return {}


def _error(body: Fields) -> Values:
    return {"code": body.u16(), "detail": body.u64(), "message": body.text()}


def _go_away(body: Fields) -> Values:
    return {"code": body.u16(), "message": body.text()}


_FRAMES = {
    0x01: ("hello", _hello),
    0x02: ("welcome", _welcome),
    0x03: ("metadata request", _metadata_request),
    0x04: ("metadata", _metadata),
    0x05: ("renew token", _token),
    0x06: ("token renewed", _no_fields),
    0x07: ("routes", _routes),
    0x08: ("leaders", _leaders),
    0x09: ("brokers", _brokers),
    0x0A: ("kafka metadata", _metadata),
    0x0B: ("grown metadata", _grown_metadata),
    0x10: ("open publish", _open_publish),
    0x11: ("publish opened", _publish_opened),
    0x12: ("publish", _publish),
    0x13: ("acks", _acks),
    0x14: ("open request", _open_request),
    0x15: ("reply", _reply),
    0x17: ("rate limit", _rate),
    0x18: ("skipped", _skipped),
    0x19: ("reserve", _reserve),
    0x1A: ("reserved", _no_fields),
    0x1B: ("condition", _version),
    0x20: ("subscribe", _subscribe),
    0x21: ("subscribed", _subscribed),
    0x22: ("deliver", _deliver),
    0x23: ("gap", _gap),
    0x24: ("credit", _credit),
    0x25: ("subscribe named", _subscribe_named),
    0x26: ("subscribed named", _subscribed_named),
    0x27: ("commit", _commit),
    0x28: ("committed", _no_fields),
    0x2C: ("get", _get),
    0x2D: ("get response", _get_response),
    0x30: ("error", _error),
    0x31: ("go away", _go_away),
    0x40: ("join group", _join_group),
    0x41: ("group joined", _group_joined),
    0x42: ("jobs", _jobs),
    0x43: ("settle", _settle),
    0x44: ("member credit", _member_credit),
    0x45: ("fetch isolated", _fetch_isolated),
    0x46: ("group status", _group_status),
    0x47: ("assignment", _assignment),
    0x48: ("leave group", _no_fields),
    0x50: ("configure group", _configure_group),
    0x53: ("reject", _reject),
    0x61: ("key order", _no_fields),
    0x62: ("job terms", _job_terms),
    0x63: ("begin job", _begin_job),
    0x64: ("stuck key", _stuck_key),
    0x65: ("new holder", _no_fields),
    0x70: ("open channel", _open_channel),
    0x71: ("channel", _channel),
    0x72: ("close channel", _channel),
    0x73: ("evicted", _evicted),
    0x74: ("reset channel", _reset_channel),
    0x8016: ("throttled", _rate),
    0x8029: ("snapshot", _snapshot),
    0x802A: ("waiting", _waiting),
    0x802B: ("awaited parent", _awaited_parent),
    0x8049: ("shed", _shed),
    0x804B: ("may postpone", _no_fields),
    0x804C: ("retention", _retention),
    0x804F: ("postponed limit", _no_fields),
    0x8051: ("group settings", _group_settings),
    0x8052: ("failure", _failure),
    0x8054: ("job changed", _job_changed),
    0x8060: ("member options", _member_options),
}
