"""The client for asyncio: one connection to a broker, which reconnects when it is lost."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TypeAlias

from .. import _arguments as check
from .._arguments import Seconds
from .._base_client import BaseClient
from .._connection import Connection
from .._errors import ClosedError
from .._subscription import OnGap
from ._closing import ClosesOnExit
from ._loop import wait
from ._member import Member
from ._opening import Opening
from ._publisher import Publisher
from ._requester import Requester
from ._subscription import Subscription

TokenFrom: TypeAlias = Callable[[], str | Awaitable[str]]

TOKEN_TIMEOUT = 10.0
"""The seconds after which the Rust client stops waiting for a token."""


class Client(BaseClient[TokenFrom, Opening[Publisher], Opening[Subscription], Opening[Member], Opening[Requester]], ClosesOnExit):
    """A client that `async with` or `connect()` connects to a broker. Tasks may share it; each process needs its own connection.

    What it opens is awaited, or used in `async with`. `token_from` may be an `async def`, which runs in the connecting loop.
    """

    _connection: Connection | None
    _connecting: asyncio.Lock

    async def connect(self) -> "Client":
        """Connects, unless the client is connected. A client that was closed gets a new connection."""
        async with self._connecting:
            if self._connection is None or self._connection.parts.is_closed:
                loop = asyncio.get_running_loop()
                token_from = None if self._token_from is None else partial(_fetch_token, self._token_from, loop)
                self._connection = await Connection(token_from).connect(self._options, wait)
        return self

    async def close(self, timeout: Seconds | None = None) -> None:
        """Closes as `felix.Client.close` does. If it is cancelled, the connection stays open for what is in flight."""
        if self._connection is not None:
            await self._connection.parts.close(wait, check.timeout(timeout))

    async def __aenter__(self) -> "Client":
        return await self.connect()

    def __repr__(self) -> str:
        return f"<felix.aio.Client of {self.address}>"

    def _configure(self, options: dict[str, object], token_from: TokenFrom | None) -> None:
        self._options = options
        self._token_from = token_from
        self._connection = None
        self._connecting = asyncio.Lock()

    def _connected(self) -> Connection:
        if self._connection is None:
            raise ClosedError("the client is not connected; use `async with client`, or `await client.connect()` first")
        return self._connection

    def _open_publisher(self, stream: str) -> Opening[Publisher]:
        async def opening(connection: Connection) -> Publisher:
            return Publisher(stream, await wait(connection.parts.client.publisher(stream), None), connection)

        return Opening(opening(self._connected()))

    def _open_subscription(self, stream: str, options: dict[str, object], on_gap: OnGap | None) -> Opening[Subscription]:
        async def opening(connection: Connection) -> Subscription:
            return Subscription(stream, await wait(connection.parts.client.subscribe(stream, options), None), connection, on_gap)

        return Opening(opening(self._connected()))

    def _open_member(self, stream: str, options: dict[str, object], on_gap: OnGap | None) -> Opening[Member]:
        async def opening(connection: Connection) -> Member:
            return Member(stream, await wait(connection.parts.client.member(stream, options), None), connection, on_gap)

        return Opening(opening(self._connected()))

    def _open_requester(self, stream: str, timeout: float) -> Opening[Requester]:
        async def opening(connection: Connection) -> Requester:
            return Requester(stream, await wait(connection.parts.client.requester(stream, timeout), None), connection)

        return Opening(opening(self._connected()))


def _fetch_token(token_from: TokenFrom, loop: asyncio.AbstractEventLoop) -> str:
    """Runs on the client's thread for tokens, so a plain function may block."""
    token = token_from()
    if not inspect.isawaitable(token):
        return token
    fetching = asyncio.run_coroutine_threadsafe(asyncio.wait_for(token, None), loop)
    try:
        return fetching.result(TOKEN_TIMEOUT)
    finally:
        fetching.cancel()
