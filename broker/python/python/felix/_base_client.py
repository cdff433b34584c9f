"""The options of a client and of all that it opens, which are the same in both interfaces."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from datetime import date
from os import PathLike
from typing import Any, Generic, Literal, TypeAlias, TypeVar

from . import _arguments as check
from ._arguments import Data, Seconds
from ._member import Callbacks, OnShard
from ._subscription import OnGap

Start: TypeAlias = Literal["latest", "earliest"] | int | date
Policy: TypeAlias = Literal["block", "drop_new", "drop_old"]
Transport: TypeAlias = Literal["auto", "udp", "tcp"]
Patterns: TypeAlias = Data | Iterable[Data]

TokenFrom = TypeVar("TokenFrom", bound=Callable[[], Any])
# What the calls return: the object itself, or in asyncio its `Opening`.
PublisherT = TypeVar("PublisherT")
FireAndForgetT = TypeVar("FireAndForgetT")
SubscriptionT = TypeVar("SubscriptionT")
TableT = TypeVar("TableT")
MemberT = TypeVar("MemberT")
RequesterT = TypeVar("RequesterT")


class BaseClient(ABC, Generic[TokenFrom, PublisherT, FireAndForgetT, SubscriptionT, TableT, MemberT, RequesterT]):
    def __init__(
        self,
        address: str | Iterable[str],
        *,
        ca_file: str | PathLike[str] | None = None,
        ca_pem: str | bytes | None = None,
        system_cas: bool = False,
        server_name: str | None = None,
        token_file: str | PathLike[str] | None = None,
        token_from: TokenFrom | None = None,
        username: str | None = None,
        password: str | None = None,
        connect_in_background: bool = False,
        connect_timeout: Seconds = 15,
        ready_timeout: Seconds = 0,
        delivery_timeout: Seconds = 60,
        agent: str | None = None,
        transport: Transport = "auto",
        keep_alive: Seconds = 15,
    ) -> None:
        """Takes the broker's address as `host:port`.

        Several addresses of one cluster may be given as a list, or with commas between them. The client uses whichever is up.

        Args:
            ca_file: The certificate authorities of the broker, read for each connection. Or give `ca_pem` or `system_cas`.
            system_cas: Whether to trust the certificate authorities of the operating system too.
            server_name: The name in the broker's certificate, if it is not the host.
            token_file: A file with the token, read for each connection and each minute.
            token_from: A function that returns the token within 10 s. It is called as often, on a thread of its own.
            username: One of the broker's users, who logs in with `password` in place of a token.
            connect_in_background: Whether to return at once, so that a service can start while the brokers are away.
                The client keeps trying to connect, and warns while that fails.
            connect_timeout: How long the first connection may take.
            ready_timeout: How long calls wait for files, a broker, a stream or a right that are not there yet.
            delivery_timeout: How long a record may wait for its acknowledgement, and a subscription for a lost stream or right.
            agent: Program and version, for the broker's log.
            transport: How QUIC is carried. `"auto"` uses UDP, and also tries TCP if UDP has not answered within 300 ms.
                Under heavy traffic to a nearby broker, it moves to TCP.
            keep_alive: The interval between pings on an idle connection, from 0.1 to 20 s. A proxy may need a shorter one.
        """
        if ca_file is not None and ca_pem is not None:
            raise ValueError("give either ca_file or ca_pem, not both")
        if ca_file is None and ca_pem is None and not system_cas:
            raise ValueError("give either ca_file or ca_pem, with the certificate authority of the broker, or system_cas=True")
        if token_file is not None and token_from is not None:
            raise ValueError("give token_file or token_from, not both")
        if (username is None) != (password is None):
            raise ValueError("give username and password together")
        if password is not None and (token_file is not None or token_from is not None):
            raise ValueError("give a password or a token, not both")
        check.function("token_from", token_from)
        self.address = check.addresses(address)
        options: dict[str, object] = {
            "address": self.address,
            "ca_file": check.path("ca_file", ca_file),
            "ca_pem": None if ca_pem is None else check.data("ca_pem", ca_pem),
            "system_cas": check.boolean("system_cas", system_cas),
            "server_name": check.text("server_name", server_name),
            "token_file": check.path("token_file", token_file),
            "login": None if password is None else (check.text("username", username), check.text("password", password)),
            "connect_in_background": check.boolean("connect_in_background", connect_in_background),
            "connect_timeout": check.seconds("connect_timeout", connect_timeout),
            "ready_timeout": check.seconds("ready_timeout", ready_timeout),
            "delivery_timeout": check.seconds("delivery_timeout", delivery_timeout),
            "agent": check.text("agent", agent),
            "transport": check.text("transport", transport),
            "keep_alive": check.seconds("keep_alive", keep_alive),
        }
        self._configure(options, token_from)

    def publisher(self, stream: str, *, linger: Seconds = 0) -> PublisherT:
        """Opens a publisher. It stays open until it or the client is closed, or nothing refers to it.

        Args:
            linger: How long a batch waits for further records, such as 0.005. With little load, that makes batches large enough
                to be compressed. `flush` and `close` end the wait, and it is at most a 32nd of the delivery timeout.
        """
        return self._open_publisher(stream, check.seconds("linger", linger))

    def fire_and_forget(self, stream: str, *, buffer_bytes: int = 8 << 20, linger: Seconds = 0) -> FireAndForgetT:
        """Returns a publisher for logs and metrics, which never waits: neither now for the broker or the stream, nor later.

        Args:
            buffer_bytes: How much it holds for all shards together. Beyond that it drops records, counts them and warns.
            linger: See `publisher`.
        """
        return self._open_fire_and_forget(stream, check.unsigned("buffer_bytes", buffer_bytes), check.seconds("linger", linger))

    def subscribe(
        self,
        stream: str,
        *,
        start: Start | None = None,
        last: int | None = None,
        keys: Patterns | None = None,
        prefixes: Patterns | None = None,
        name: str | None = None,
        shard: int | None = None,
        resume: str | None = None,
        until_end: bool = False,
        until: date | None = None,
        policy: Policy | None = None,
        window_bytes: int | None = None,
        on_gap: OnGap | None = None,
    ) -> SubscriptionT:
        """Opens a subscription. From its start on, each record is delivered or reported as a gap.

        Args:
            start: Where it begins, unless `resume` or a known `name` says so. An int is an offset in every shard.
                The default is "earliest" with `name`, `until_end` or `until`, and otherwise "latest".
            last: Begins with the last records of each shard, this many, in place of `start`. Only matching keys count.
            keys: Delivers only the records with one of these keys, or of the `prefixes`. Up to 64 together; not with `name`.
            prefixes: Delivers only the records whose key begins with one of these, or is one of the `keys`.
            name: Resumes at this name's committed offsets, and ends its former subscription. The stream must be durable
                or a quorum stream.
            shard: Reads only this shard, counted from 0. Not with `name`.
            resume: Resumes at the `position()` of a former subscription.
            until_end: Ends after the records that are stored when it opens. A loop then ends, and `receive` raises `ClosedError`.
                Raises `FinalError` if a compacted stream is written so much faster than it is read that it would never end.
            until: Like `until_end`, for the records that were stored before this time in the past. Here and in `start`,
                a date is the beginning of that day in UTC.
            policy: What happens when it is too slow for a memory stream. The stream has a default.
            window_bytes: How far it may fall behind before the policy acts. The stream has a default. With "drop_old", the
                client also buffers no more than this for each shard.
            on_gap: Is called with each gap, in its place between the records. Without it, a gap raises `GapError`.
        """
        check.on_gap(on_gap)
        options = _subscribe_options(start, policy, window_bytes) | _filter_options(keys, prefixes)
        if last is not None:
            if start not in (None, "latest"):
                raise ValueError("last cannot be combined with start; leave out one of them")
            options["start"] = ("last", check.unsigned("last", last))
        options["name"] = check.text("name", name)
        options["shard"] = None if shard is None else check.unsigned("shard", shard)
        options["resume"] = check.text("resume", resume)
        options["until_end"] = check.boolean("until_end", until_end)
        options["until"] = None if until is None else check.time_or_day("until", until)
        return self._open_subscription(stream, options, on_gap)

    def table(
        self,
        stream: str,
        *,
        keys: Patterns | None = None,
        prefixes: Patterns | None = None,
        max_bytes: int = 256 << 20,
        max_queued_bytes: int = 16 << 20,
        timeout: Seconds | None = None,
    ) -> TableT:
        """Opens a table with the latest value of each key of a compacted stream. It returns when the table is caught up.

        The table keeps itself current, also through restarts and failovers of brokers. After a gap it reads the stream again, and
        keeps its former values until that is complete.

        Args:
            keys: Keeps only these keys, and those of the `prefixes`. Up to 64 together.
            prefixes: Keeps only the keys that begin with one of these, and the `keys`.
            max_bytes: How much memory the table may take. Keys and values count, and 200 bytes for each key. A rebuild needs as
                much again. A table that outgrows the limit ends with a `FinalError`.
            max_queued_bytes: How many bytes of changes may wait unread in each `Changes`. Those of one rebuild do not count.
            timeout: How long the opening may take.
        """
        options = _filter_options(keys, prefixes)
        options["max_bytes"] = check.unsigned("max_bytes", max_bytes)
        options["max_queued_bytes"] = check.unsigned("max_queued_bytes", max_queued_bytes)
        return self._open_table(stream, options, check.timeout(timeout))

    def member(
        self,
        stream: str,
        group: str,
        *,
        start: Start | None = None,
        ordered: bool = False,
        keys_at_once: int = 1,
        wait_for_deliver_at: bool = True,
        max_in_flight: int = 1000,
        ack_timeout: Seconds = 300,
        session_timeout: Seconds = 3,
        dead_letters: str | None = None,
        max_attempts: int | None = None,
        policy: Policy | None = None,
        window_bytes: int | None = None,
        on_gap: OnGap | None = None,
        on_gain: OnShard | None = None,
        on_loss: OnShard | None = None,
    ) -> MemberT:
        """Joins a consumer group. Each record goes to one of its members, and is redelivered until it is acknowledged.

        Args:
            start: Where the group begins if it is new, by default at "earliest". `policy` and `window_bytes` also count only
                then; see `subscribe`.
            ordered: The group has one job of a shard in progress at a time, so keys keep their order. All members must
                set this, unless the group is declared as ordered.
            keys_at_once: With `ordered`, the member's threads or tasks get up to this many jobs of a shard at a time, but
                never two with the same key. Records without a key count as one key. A job that fails holds up only its key.
            wait_for_deliver_at: With `ordered`, a record holds up its shard until its `deliver_at`, or with `keys_at_once` only
                its key. With False, the member gets it at once. Other groups always wait.
            max_in_flight: How many records the member may hold, in progress and prefetched together. With `keys_at_once`,
                only those in progress count.
            ack_timeout: How long a job may take before it counts as failed, from when the program gets it.
            session_timeout: How long the brokers wait for a heartbeat before they give the member's records to others.
            dead_letters: The stream to which the broker copies a record that has failed `max_attempts` times. It must not be
                compacted, nor of a weaker class than `stream`. The group stores the two for all its members. If it has
                none, a failing record is redelivered for ever.
            on_gap: Is called with each gap. Only one member is told. Without it, a gap raises `GapError`.
            on_gain: With `ordered`, is called with the number of a shard before the member begins its jobs. It runs inside
                `receive` or the loop, and asyncio awaits its result. If it raises, the next `receive` calls it again.
            on_loss: The same after the last job of a shard that other members may get. They do not wait for it, so save
                nothing there. A stopped member calls neither.
        """
        check.on_gap(on_gap)
        check.function("on_gain", on_gain)
        check.function("on_loss", on_loss)
        shard_changes = on_gain is not None or on_loss is not None
        if shard_changes and not ordered:
            raise ValueError("on_gain and on_loss need ordered=True, because the members of other groups share all shards")
        if not isinstance(group, str):
            raise TypeError(f"group must be str, not {type(group).__name__}")
        if (dead_letters is None) != (max_attempts is None):
            raise ValueError("give dead_letters and max_attempts together: the stream, and how often a record may fail")
        options = _member_options(max_in_flight, ack_timeout, session_timeout)
        options["group"] = (group, _subscribe_options(start, policy, window_bytes))
        options["ordered"] = bool(ordered)
        options["keys_at_once"] = check.unsigned("keys_at_once", keys_at_once)
        options["wait_for_deliver_at"] = bool(wait_for_deliver_at)
        options["shard_changes"] = shard_changes
        if dead_letters is not None:
            options["dead_letters"] = (check.text("dead_letters", dead_letters), check.unsigned("max_attempts", max_attempts))
        return self._open_member(stream, options, Callbacks(on_gap, on_gain, on_loss))

    def responder(
        self,
        stream: str,
        *,
        max_in_flight: int = 1000,
        ack_timeout: Seconds = 300,
        session_timeout: Seconds = 3,
        on_gap: OnGap | None = None,
    ) -> MemberT:
        """Joins the group that gets the requests of a memory stream. `Job.reply` answers one. `member` explains the options."""
        check.on_gap(on_gap)
        return self._open_member(stream, _member_options(max_in_flight, ack_timeout, session_timeout), Callbacks(on_gap))

    def requester(self, stream: str, *, timeout: Seconds = 10) -> RequesterT:
        """Opens a requester on a memory stream. Each request waits for its reply for `timeout`, and then expires."""
        return self._open_requester(stream, check.seconds("timeout", timeout))

    @abstractmethod
    def _configure(self, options: dict[str, object], token_from: TokenFrom | None) -> None: ...

    @abstractmethod
    def _open_publisher(self, stream: str, linger: float) -> PublisherT: ...

    @abstractmethod
    def _open_fire_and_forget(self, stream: str, buffer_bytes: int, linger: float) -> FireAndForgetT: ...

    @abstractmethod
    def _open_subscription(self, stream: str, options: dict[str, object], on_gap: OnGap | None) -> SubscriptionT: ...

    @abstractmethod
    def _open_table(self, stream: str, options: dict[str, object], timeout: float | None) -> TableT: ...

    @abstractmethod
    def _open_member(self, stream: str, options: dict[str, object], callbacks: Callbacks) -> MemberT: ...

    @abstractmethod
    def _open_requester(self, stream: str, timeout: float) -> RequesterT: ...


def _subscribe_options(start: Start | None, policy: Policy | None, window_bytes: int | None) -> dict[str, object]:
    return {
        "start": None if start is None else check.start(start),
        "policy": check.text("policy", policy),
        "window_bytes": check.unsigned("window_bytes", window_bytes or 0),
        "name": None,
        "shard": None,
        "resume": None,
        "until_end": False,
        "until": None,
        "keys": [],
        "prefixes": [],
    }


def _filter_options(keys: Patterns | None, prefixes: Patterns | None) -> dict[str, object]:
    options: dict[str, object] = {"keys": check.patterns("keys", keys), "prefixes": check.patterns("prefixes", prefixes)}
    # The Rust client would take this for no filter, and deliver everything.
    if not any(options.values()) and (keys is not None or prefixes is not None):
        raise ValueError("keys and prefixes are empty, so no record would match; give at least one, or leave both out")
    return options


def _member_options(max_in_flight: int, ack_timeout: Seconds, session_timeout: Seconds) -> dict[str, object]:
    return {
        "max_in_flight": check.unsigned("max_in_flight", max_in_flight),
        "ack_timeout": check.seconds("ack_timeout", ack_timeout),
        "session_timeout": check.seconds("session_timeout", session_timeout),
        "group": None,
        "ordered": False,
        "keys_at_once": 1,
        "wait_for_deliver_at": True,
        "shard_changes": False,
        "dead_letters": None,
    }
