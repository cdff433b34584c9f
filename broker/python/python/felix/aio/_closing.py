"""The end of `async with` for objects whose closing waits and may fail."""

from abc import ABC, abstractmethod

from .. import _connection


class ClosesOnExit(ABC):
    @abstractmethod
    async def close(self, timeout: float | None = None) -> None: ...

    async def __aexit__(self, raised: object, *_: object) -> None:
        if raised is None:
            await self.close()
        else:
            with _connection.logging_failure():
                await self.close(_connection.FINAL_FLUSH_TIMEOUT)
