"""The blocking client: one connection to a broker, which reconnects when it is lost."""

from collections.abc import Callable

from . import _arguments as check
from ._arguments import Data, Seconds
from ._base_client import BaseClient
from ._connection import ClosesOnExit, Connection
from ._fire_and_forget import FireAndForget
from ._member import Callbacks, Member
from ._publisher import Publisher
from ._records import Entry, entry_of
from ._requester import Requester
from ._state import ClientState, StateChanges
from ._subscription import OnGap, Subscription
from ._table import Table
from ._waiting import blocking, run


class Client(BaseClient[Callable[[], str], Publisher, FireAndForget, Subscription, Table, Member, Requester], ClosesOnExit):
    """Connects to a broker. Threads may share a client; each process needs its own."""

    def get(self, stream: str, key: Data, *, timeout: Seconds | None = None) -> Entry:
        """The latest value of a key, and its version for `if_unchanged`. For many reads, a `table` is faster.

        It takes about one round trip, and retries through failovers until the delivery timeout.
        """
        left = check.timeout(timeout)
        return entry_of(self._connection.parts.client.get(stream, check.data("key", key)).wait(left))

    def state(self) -> ClientState:
        """Whether the client is connected, which shards it cannot reach, and its statistics. This does not wait.

        From the first call on, an idle client pings its brokers every 2 s, notices a silent one within 9 s, and reconnects.
        """
        return ClientState(*self._connection.parts.client.state())

    def state_changes(self) -> StateChanges:
        """Yields the present `state`, and then each change."""
        return StateChanges(self._connection.parts.client.state_changes())

    def close(self, timeout: Seconds | None = None) -> None:
        """Closes all members, then all publishers, then the connection. Loops over its subscriptions end."""
        run(self._connection.parts.close(blocking, check.timeout(timeout)))

    def __enter__(self) -> "Client":
        return self

    def __repr__(self) -> str:
        return f"<felix.Client of {self.address}>"

    def _configure(self, options: dict[str, object], token_from: Callable[[], str] | None) -> None:
        self._connection = run(Connection(token_from).connect(options, blocking))

    def _interrupt(self) -> None:
        self._connection.parts.interrupt_all()

    def _open_publisher(self, stream: str, linger: float) -> Publisher:
        return Publisher(stream, self._connection.parts.client.publisher(stream, linger).wait(None), self._connection)

    def _open_fire_and_forget(self, stream: str, buffer_bytes: int, linger: float) -> FireAndForget:
        return FireAndForget(stream, buffer_bytes, linger, self._connection)

    def _open_subscription(self, stream: str, options: dict[str, object], on_gap: OnGap | None) -> Subscription:
        return Subscription(stream, self._connection.parts.client.subscribe(stream, options).wait(None), self._connection, on_gap)

    def _open_table(self, stream: str, options: dict[str, object], timeout: float | None) -> Table:
        return Table(stream, self._connection.parts.client.table(stream, options).wait(timeout), self._connection)

    def _open_member(self, stream: str, options: dict[str, object], callbacks: Callbacks) -> Member:
        callbacks.check_blocking()
        return Member(stream, self._connection.parts.client.member(stream, options).wait(None), self._connection, callbacks)

    def _open_requester(self, stream: str, timeout: float) -> Requester:
        return Requester(stream, self._connection.parts.client.requester(stream, timeout).wait(None), self._connection)
