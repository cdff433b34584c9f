"""The state of a client, and its changes."""

from dataclasses import dataclass, field

from . import _arguments as check
from . import _native
from ._arguments import Seconds
from ._errors import ClosedError


@dataclass(frozen=True, slots=True)
class ClientState:
    """The state of a client at one moment."""

    is_connected: bool
    """Whether the client is connected to at least one broker."""
    unreachable_shards: dict[str, list[int]]
    """For each stream, the shards that the client uses and cannot reach. Streams without such shards are left out."""
    round_trip: float | None
    """The smoothed round-trip time to a broker in seconds, or None without a connection."""
    reconnects: int
    """How often the client has lost the connection to its address, and has connected again."""
    unacknowledged_bytes: int
    """What all publishers hold until it is acknowledged, before compression and with the headers of their batches."""
    waiting_for_transactions: dict[str, list[int]] = field(default_factory=dict)
    """For each stream, the shards in which a reader of the client waits for an open transaction. The client stays healthy."""
    waiting_for_parents: dict[str, dict[int, int]] = field(default_factory=dict)
    """For each grown stream, the added shards that a reader does not read yet, each with the shard that it waits for."""
    slow_tcp: dict[str, dict[str, int]] = field(default_factory=dict)
    """The addresses to which `auto` avoids TCP as slower. Each has `udp_bytes_per_second` and `tcp_bytes_per_second`."""
    dropped_records: int = 0
    """The records that are certainly not stored, and whose `Ack` nobody has read. It includes those of `FireAndForget`."""
    unknown_records: int = 0
    """The same for the records that were sent and not acknowledged. They may be stored."""

    @property
    def is_healthy(self) -> bool:
        """Whether the client is connected, and reaches all shards that it uses."""
        return self.is_connected and not self.unreachable_shards


class StateChanges:
    """Yields a client's present state, and then each change, until the client is closed.

    Only `is_connected`, `unreachable_shards`, `reconnects`, `slow_tcp` and what readers wait for count as changes.
    A slow reader gets the newest state.
    """

    def __init__(self, native: _native.StateChanges) -> None:
        self._native = native

    def receive(self, timeout: Seconds | None = None) -> ClientState:
        """Waits for the next state."""
        return ClientState(*self._native.receive().wait(check.timeout(timeout)))

    def __iter__(self) -> "StateChanges":
        return self

    def __next__(self) -> ClientState:
        try:
            return self.receive()
        except ClosedError:
            raise StopIteration from None
