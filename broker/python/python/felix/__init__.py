"""The client of Felix, a pub/sub broker. Begin with `Client`. All calls block; `felix.aio` has the same for asyncio.

Times are seconds or a `timedelta`.
"""

from ._client import Client
from ._errors import (
    ClosedError,
    FelixError,
    FinalError,
    ForkError,
    GapError,
    NoRespondersError,
    RetryError,
    UnknownOutcomeError,
    WaitTimeoutError,
)
from ._job import Job
from ._member import Member
from ._publisher import Ack, Publisher
from ._records import Gap, Receipt, Record
from ._requester import Requester
from ._subscription import Subscription

__all__ = [
    "Ack",
    "Client",
    "ClosedError",
    "FelixError",
    "FinalError",
    "ForkError",
    "Gap",
    "GapError",
    "Job",
    "Member",
    "NoRespondersError",
    "Publisher",
    "Receipt",
    "Record",
    "Requester",
    "RetryError",
    "Subscription",
    "UnknownOutcomeError",
    "WaitTimeoutError",
]
