"""The publisher for logs and metrics, which never waits."""

from .. import _arguments as check
from .._arguments import Seconds
from .._connection import FINAL_FLUSH_TIMEOUT
from .._fire_and_forget import BaseFireAndForget, Counts
from ._loop import wait


class FireAndForget(BaseFireAndForget):
    """Like `felix.FireAndForget`. Only `close` is awaited, so any task, thread or log handler may call `send`."""

    async def close(self, timeout: Seconds = FINAL_FLUSH_TIMEOUT) -> Counts:
        """Closes as `felix.FireAndForget.close` does. If it is cancelled, the pending records still get their time."""
        return Counts(*await wait(self._own().close(check.seconds("timeout", timeout)), None))

    async def __aenter__(self) -> "FireAndForget":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __repr__(self) -> str:
        return f"<felix.aio.FireAndForget to {self.stream}>"
