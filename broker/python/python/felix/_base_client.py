"""The options of a client and of all that it opens, which are the same in both interfaces."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from datetime import datetime
from os import PathLike
from typing import Any, Generic, Literal, TypeVar

from . import _arguments as check
from ._arguments import Seconds
from ._subscription import OnGap

TokenFrom = TypeVar("TokenFrom", bound=Callable[[], Any])
# What the calls return: the object itself, or in asyncio its `Opening`.
PublisherT = TypeVar("PublisherT")
SubscriptionT = TypeVar("SubscriptionT")


class BaseClient(ABC, Generic[TokenFrom, PublisherT, SubscriptionT]):
    def __init__(
        self,
        address: str,
        *,
        ca_file: str | PathLike[str] | None = None,
        ca_pem: str | bytes | None = None,
        server_name: str | None = None,
        token_file: str | PathLike[str] | None = None,
        token_from: TokenFrom | None = None,
        connect_timeout: Seconds = 15,
        ready_timeout: Seconds = 0,
        delivery_timeout: Seconds = 60,
        agent: str | None = None,
    ) -> None:
        """Takes the broker's address as `host:port`.

        Args:
            ca_file: The certificate authorities of the broker, read for each connection. This or `ca_pem` is required.
            server_name: The name in the broker's certificate, if it is not the host.
            token_file: A file with the token, read for each connection and each minute.
            token_from: A function that returns the token within 10 s. It is called as often, on a thread of its own.
            connect_timeout: How long the first connection may take.
            ready_timeout: How long calls wait for files, a broker, a stream or a right that are not there yet.
            delivery_timeout: How long a record may wait for its acknowledgement, and a subscription for a lost stream or right.
            agent: Program and version, for the broker's log.
        """
        if (ca_file is None) == (ca_pem is None):
            raise ValueError("give either ca_file or ca_pem, with the certificate authority of the broker")
        if token_file is not None and token_from is not None:
            raise ValueError("give token_file or token_from, not both")
        check.function("token_from", token_from)
        options: dict[str, object] = {
            "address": check.text("address", address),
            "ca_file": check.path("ca_file", ca_file),
            "ca_pem": None if ca_pem is None else check.data("ca_pem", ca_pem),
            "server_name": check.text("server_name", server_name),
            "token_file": check.path("token_file", token_file),
            "connect_timeout": check.seconds("connect_timeout", connect_timeout),
            "ready_timeout": check.seconds("ready_timeout", ready_timeout),
            "delivery_timeout": check.seconds("delivery_timeout", delivery_timeout),
            "agent": check.text("agent", agent),
        }
        self.address = address
        self._configure(options, token_from)

    def publisher(self, stream: str) -> PublisherT:
        """Opens a publisher. It stays open until it or the client is closed, or nothing refers to it."""
        return self._open_publisher(stream)

    def subscribe(
        self,
        stream: str,
        *,
        start: Literal["latest", "earliest"] | int | datetime = "latest",
        name: str | None = None,
        shard: int | None = None,
        resume: str | None = None,
        policy: Literal["block", "drop_new", "drop_old"] | None = None,
        window_bytes: int | None = None,
        on_gap: OnGap | None = None,
    ) -> SubscriptionT:
        """Opens a subscription. From its start on, each record is delivered or reported as a gap.

        Args:
            start: Where it begins, unless `resume` or a known `name` says so. An int is an offset in every shard.
            name: Resumes at this name's committed offsets, and ends its former subscription. The stream must be durable
                or a quorum stream.
            shard: Reads only this shard, counted from 0. Not with `name`.
            resume: Resumes at the `position()` of a former subscription.
            policy: What happens when it is too slow for a memory stream. The stream has a default.
            window_bytes: How far it may fall behind before the policy acts. The stream has a default.
            on_gap: Is called with each gap, in its place between the records. Without it, a gap raises `GapError`.
        """
        check.on_gap(on_gap)
        options: dict[str, object] = {
            "start": check.start(start),
            "name": check.text("name", name),
            "shard": None if shard is None else check.unsigned("shard", shard),
            "resume": check.text("resume", resume),
            "policy": check.text("policy", policy),
            "window_bytes": check.unsigned("window_bytes", window_bytes or 0),
        }
        return self._open_subscription(stream, options, on_gap)

    @abstractmethod
    def _configure(self, options: dict[str, object], token_from: TokenFrom | None) -> None: ...

    @abstractmethod
    def _open_publisher(self, stream: str) -> PublisherT: ...

    @abstractmethod
    def _open_subscription(self, stream: str, options: dict[str, object], on_gap: OnGap | None) -> SubscriptionT: ...
