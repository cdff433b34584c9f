"""The client of Felix, a pub/sub broker. Begin with `Client`. All calls block; `felix.aio` has the same for asyncio.

Times are seconds or a `timedelta`.
"""

from ._admin import Admin
from ._client import Client
from ._errors import (
    ClosedError,
    ConditionError,
    ConflictError,
    FelixError,
    FinalError,
    ForkError,
    GapError,
    NoRespondersError,
    RetryError,
    UnknownOutcomeError,
    VersionExpiredError,
    WaitTimeoutError,
)
from ._fire_and_forget import Counts, FireAndForget
from ._groups import GroupSettings
from ._job import Job
from ._job_list import JobHolder, JobList, UnfinishedJob
from ._member import Member
from ._publisher import Ack, Publisher
from ._records import Change, Entry, Gap, Receipt, Record
from ._redrive import Redriven
from ._requester import Requester
from ._state import ClientState, StateChanges
from ._streams import FOREVER, Group, Stream, StuckKey
from ._subscription import Subscription
from ._table import Changes, Table

__all__ = [
    "FOREVER",
    "Ack",
    "Admin",
    "Change",
    "Changes",
    "Client",
    "ClientState",
    "ClosedError",
    "ConditionError",
    "ConflictError",
    "Counts",
    "Entry",
    "FelixError",
    "FinalError",
    "FireAndForget",
    "ForkError",
    "Gap",
    "GapError",
    "Group",
    "GroupSettings",
    "Job",
    "JobHolder",
    "JobList",
    "Member",
    "NoRespondersError",
    "Publisher",
    "Receipt",
    "Record",
    "Redriven",
    "Requester",
    "RetryError",
    "StateChanges",
    "Stream",
    "StuckKey",
    "Subscription",
    "Table",
    "UnfinishedJob",
    "UnknownOutcomeError",
    "VersionExpiredError",
    "WaitTimeoutError",
]
