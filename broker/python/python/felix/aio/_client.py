"""The client for asyncio: one connection to a broker, which reconnects when it is lost."""

import asyncio
import threading
from weakref import WeakValueDictionary

from .. import _arguments as check
from .._arguments import Data, Seconds
from .._base_client import BaseClient
from .._connection import Connection, connect_at_once
from .._errors import ClosedError
from .._member import Callbacks
from .._records import Entry, entry_of
from .._state import ClientState
from .._subscription import OnGap
from ._closing import ClosesOnExit
from ._fire_and_forget import FireAndForget
from ._loop import wait
from ._member import Member
from ._opening import Opening
from ._publisher import Publisher
from ._requester import Requester
from ._state import StateChanges
from ._subscription import Subscription
from ._table import Table
from ._tokens import TokenFrom, TokenSource


class Client(
    BaseClient[
        TokenFrom, Opening[Publisher], FireAndForget, Opening[Subscription], Opening[Table], Opening[Member], Opening[Requester]
    ],
    ClosesOnExit,
):
    """A client that `async with` or `connect()` connects to a broker. Tasks may share it; each process needs its own connection.

    What it opens is awaited, or used in `async with`. `token_from` may be an `async def`. It runs in the loop that has called
    `connect`, and in a loop of its own while that one does not run.
    """

    _connection: Connection | None
    # An asyncio.Lock belongs to one loop, so each loop has its own while it connects. The key is the loop's id.
    _connecting: WeakValueDictionary[int, asyncio.Lock]

    async def connect(self) -> "Client":
        """Connects, unless the client is connected. A client that was closed gets a new connection."""
        async with self._connecting.setdefault(id(asyncio.get_running_loop()), asyncio.Lock()):
            if self._tokens is not None:
                self._tokens.offer_running_loop()
            if not self._is_connected():
                connection = await Connection(self._tokens).connect(self._options, wait)
                if not self._adopt(connection):
                    await connection.parts.close(wait, None)
        return self

    async def get(self, stream: str, key: Data, *, timeout: Seconds | None = None) -> Entry:
        """The latest value of a key and its version, as `felix.Client.get` gives them."""
        left = check.timeout(timeout)
        return entry_of(await wait(self._connected().parts.client.get(stream, check.data("key", key)), left))

    def state(self) -> ClientState:
        """The same as `felix.Client.state`. It does not wait, and may be called before `connect`."""
        if self._connection is None:
            return ClientState(is_connected=False, unreachable_shards={}, round_trip=None, reconnects=0, unacknowledged_bytes=0)
        return ClientState(*self._connection.parts.client.state())

    def state_changes(self) -> StateChanges:
        """Yields the present `state` to `async for`, and then each change."""
        return StateChanges(self._connected().parts.client.state_changes())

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
        self._tokens = None if token_from is None else TokenSource(token_from)
        self._connection = None
        self._connecting = WeakValueDictionary()
        self._adopting = threading.Lock()

    def _is_connected(self) -> bool:
        return self._connection is not None and not self._connection.parts.is_closed

    def _adopt(self, connection: Connection) -> bool:
        """Takes a new connection, unless the loop of another thread has connected meanwhile."""
        with self._adopting:
            if self._is_connected():
                return False
            self._connection = connection
            return True

    def _interrupt(self) -> None:
        if self._connection is not None:
            self._connection.parts.interrupt_all()

    def _connected(self) -> Connection:
        if self._connection is None:
            raise ClosedError("the client is not connected; use `async with client`, or `await client.connect()` first")
        return self._connection

    def _open_publisher(self, stream: str, linger: float) -> Opening[Publisher]:
        async def opening(connection: Connection) -> Publisher:
            return Publisher(stream, await wait(connection.parts.client.publisher(stream, linger), None), connection)

        return Opening(opening(self._connected()))

    def _open_fire_and_forget(self, stream: str, buffer_bytes: int, linger: float) -> FireAndForget:
        # Logging is set up before any event loop runs.
        if self._connection is None:
            self._adopt(connect_at_once(self._tokens, self._options))
        return FireAndForget(stream, buffer_bytes, linger, self._connected())

    def _open_subscription(self, stream: str, options: dict[str, object], on_gap: OnGap | None) -> Opening[Subscription]:
        async def opening(connection: Connection) -> Subscription:
            return Subscription(stream, await wait(connection.parts.client.subscribe(stream, options), None), connection, on_gap)

        return Opening(opening(self._connected()))

    def _open_table(self, stream: str, options: dict[str, object], timeout: float | None) -> Opening[Table]:
        async def opening(connection: Connection) -> Table:
            return Table(stream, await wait(connection.parts.client.table(stream, options), timeout), connection)

        return Opening(opening(self._connected()))

    def _open_member(self, stream: str, options: dict[str, object], callbacks: Callbacks) -> Opening[Member]:
        async def opening(connection: Connection) -> Member:
            return Member(stream, await wait(connection.parts.client.member(stream, options), None), connection, callbacks)

        return Opening(opening(self._connected()))

    def _open_requester(self, stream: str, timeout: float) -> Opening[Requester]:
        async def opening(connection: Connection) -> Requester:
            return Requester(stream, await wait(connection.parts.client.requester(stream, timeout), None), connection)

        return Opening(opening(self._connected()))
