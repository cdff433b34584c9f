"""Requesters, which send a record and wait for a responder's reply."""

from . import _arguments as check
from . import _native
from ._arguments import Data, Headers
from ._connection import Connection


class BaseRequester:
    def __init__(self, stream: str, native: _native.Requester, connection: Connection) -> None:
        self.stream = stream
        self._native = native
        self._connection = connection

    def _close(self) -> None:
        if not self._connection.parts.is_inherited:
            self._native.close()


class Requester(BaseRequester):
    """Sends requests to the responders of one stream. `Client.requester` opens it, and threads may share it."""

    def request(self, value: Data, *, key: Data | None = None, headers: Headers = ()) -> bytes:
        """Sends a request and returns its reply. If a responder is lost, the request may be processed twice.

        Raises:
            NoRespondersError: The stream has no responder. Nothing was done.
            UnknownOutcomeError: No reply came within the requester's timeout. The request may have been processed.
        """
        return self._native.request(check.record(value, key, headers, None)).wait(None)

    def close(self) -> None:
        """Takes no more requests. Pending ones still get their replies."""
        self._close()

    def __enter__(self) -> "Requester":
        return self

    def __exit__(self, *_: object) -> None:
        self._close()

    def __repr__(self) -> str:
        return f"<felix.Requester to {self.stream}>"
