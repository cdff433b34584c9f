"""Members of consumer groups for asyncio. Responders are members too."""

from .. import _arguments as check
from .. import _native
from .._arguments import Seconds
from .._errors import ClosedError
from .._job import Job
from .._member import BaseMember
from ._closing import ClosesOnExit
from ._loop import checkpoint, wait


class Member(BaseMember, ClosesOnExit):
    """Yields jobs to `async for` until it is stopped or closed. `Client.member` and `Client.responder` open it.

    Tasks may share it. The client's own thread sends the heartbeats, also while the loop is blocked.
    """

    async def receive(self, timeout: Seconds | None = None) -> Job:
        """Receives as `felix.Member.receive` does. If it is cancelled, it has taken neither a job nor a gap."""
        await checkpoint()
        return await self._receive(wait, timeout)

    async def close(self, timeout: Seconds | None = None) -> None:
        """Closes as `felix.Member.close` does. If it is cancelled, the member stays stopped, and closing the client waits."""
        await self._lease.connection.parts.close_part(self._native, wait, check.timeout(timeout))

    def __aiter__(self) -> "Member":
        return self

    async def __anext__(self) -> Job:
        while True:
            await checkpoint()
            try:
                event = await wait(self._native.receive(), None)
            except ClosedError:
                raise StopAsyncIteration from None
            if isinstance(event, _native.ShardChange):
                await self._report(wait, event)
            elif (job := self._take(*event)) is not None:
                return job

    async def __aenter__(self) -> "Member":
        return self

    def __repr__(self) -> str:
        return f"<felix.aio.Member of {self.stream}>"
