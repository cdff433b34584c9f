"""The client of Felix for asyncio. Begin with `Client`. Records and exceptions are those of `felix`.

A cancelled `await` loses nothing. Each method says what its cancellation leaves behind.
"""

from ._client import Client
from ._opening import Opening
from ._publisher import Ack, Publisher
from ._subscription import Subscription

__all__ = ["Ack", "Client", "Opening", "Publisher", "Subscription"]
