"""The client of Felix for asyncio. Begin with `Client`. Records, jobs and exceptions are those of `felix`.

A cancelled `await` loses nothing. Each method says what its cancellation leaves behind.
"""

from ._admin import Admin
from ._client import Client
from ._fire_and_forget import FireAndForget
from ._member import Member
from ._opening import Opening
from ._publisher import Ack, Publisher
from ._requester import Requester
from ._state import StateChanges
from ._subscription import Subscription
from ._table import Changes, Table

__all__ = [
    "Ack",
    "Admin",
    "Changes",
    "Client",
    "FireAndForget",
    "Member",
    "Opening",
    "Publisher",
    "Requester",
    "StateChanges",
    "Subscription",
    "Table",
]
