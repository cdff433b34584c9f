"""Requesters for asyncio."""

from .. import _arguments as check
from .._arguments import Data, Headers
from .._requester import BaseRequester
from ._loop import wait


class Requester(BaseRequester):
    """Sends requests to the responders of one stream. `Client.requester` opens it, and tasks may share it."""

    async def request(self, value: Data, *, key: Data | None = None, headers: Headers = ()) -> bytes:
        """Sends a request and returns its reply, as `felix.Requester.request` does.

        If it is cancelled, the request may still be processed until the requester's timeout, and its reply is discarded.
        """
        return await wait(self._native.request(check.record(value, key, headers, None)), None)

    async def close(self) -> None:
        """Takes no more requests. Pending ones still get their replies."""
        self._close()

    async def __aenter__(self) -> "Requester":
        return self

    async def __aexit__(self, *_: object) -> None:
        self._close()

    def __repr__(self) -> str:
        return f"<felix.aio.Requester to {self.stream}>"
