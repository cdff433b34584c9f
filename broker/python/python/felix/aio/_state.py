"""The changes of a client's state, for asyncio."""

from .. import _arguments as check
from .. import _native
from .._arguments import Seconds
from .._errors import ClosedError
from .._state import ClientState
from ._loop import wait


class StateChanges:
    """Yields the same states as `felix.StateChanges`, to `async for`."""

    def __init__(self, native: _native.StateChanges) -> None:
        self._native = native

    async def receive(self, timeout: Seconds | None = None) -> ClientState:
        """Waits for the next state. If it is cancelled, it has taken none."""
        return ClientState(*await wait(self._native.receive(), check.timeout(timeout)))

    def __aiter__(self) -> "StateChanges":
        return self

    async def __anext__(self) -> ClientState:
        try:
            return await self.receive()
        except ClosedError:
            raise StopAsyncIteration from None
