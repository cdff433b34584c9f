"""The client of the admin API for asyncio."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from .. import _job_list, _redrive
from .._base_admin import Attempt, BaseAdmin
from .._groups import GroupChanges, GroupSettings, GroupStart, NewGroup
from .._job_list import JobList, JobSearch
from .._redrive import Redriven, RedriveOptions
from .._streams import Group, Stream, StreamChanges, StreamSettings
from ._client import Client
from ._loop import wait

if TYPE_CHECKING:
    from typing_extensions import Unpack


class Admin(BaseAdmin):
    """`felix.Admin` for asyncio. A change that is cancelled may still be made."""

    async def create_stream(self, name: str, **settings: "Unpack[StreamSettings]") -> Stream:
        """Creates a stream, unless it exists with these settings. The keywords are the fields of `Stream`."""
        return await self._create(wait, name, settings)

    async def update_stream(self, name: str, *, discard_records: bool = False, **changes: "Unpack[StreamChanges]") -> Stream:
        """Changes the given settings, and keeps all others. `None` lifts a limit, or restores a default.

        `shards` can only rise. A memory stream then loses its records, which `discard_records` has to allow.
        """
        return await self._update(wait, name, changes, discard_records)

    async def delete_stream(self, name: str, *, missing_ok: bool = False) -> None:
        """Deletes a stream with all its records, named subscriptions and groups."""
        await self._change(wait, name, lambda attempt: attempt.delete(name, missing_ok))

    async def stream(self, name: str) -> Stream:
        """One stream with its settings."""
        return await self._call_on(wait, name, lambda attempt: attempt.stream(name))

    async def streams(self) -> list[Stream]:
        """All streams, ordered by name."""
        return await self._call(wait, Attempt.streams)

    async def groups(self, stream: str) -> list[Group]:
        """The consumer groups of a stream with their lag, ordered by name."""
        return await self._call_on(wait, stream, lambda attempt: attempt.groups(stream))

    async def jobs(self, stream: str, group: str, **search: "Unpack[JobSearch]") -> JobList:
        """The unfinished jobs of a group, as `felix.Admin.jobs` lists them."""
        query = _job_list.encode(group, search)
        return await self._call_on(wait, stream, lambda attempt: attempt.jobs(stream, group, query))

    async def create_group(self, stream: str, name: str, **settings: "Unpack[NewGroup]") -> GroupSettings:
        """Declares a group, as `felix.Admin.create_group` does."""
        return await self._declare_group(wait, stream, name, settings, is_new=True)

    async def update_group(self, stream: str, name: str, **changes: "Unpack[GroupChanges]") -> GroupSettings:
        """Changes the given settings, and keeps all others. `None` restores a default. The group is declared from then on."""
        return await self._declare_group(wait, stream, name, changes, is_new=False)

    async def reset_group(
        self, stream: str, name: str, *, to: GroupStart | None = None, offsets: Mapping[int, int] | None = None
    ) -> None:
        """Moves a group without members: `to` "earliest", "latest" or a time, or to the `offsets` of some shards."""
        await self._reset_group(wait, stream, name, to, offsets)

    async def redrive(
        self, stream: str, group: str, *, dead_letters: str, client: Client, **options: "Unpack[RedriveOptions]"
    ) -> Redriven:
        """Hands a group's dead letters back to it, as `felix.Admin.redrive` does."""
        if not isinstance(client, Client):
            raise TypeError(f"client must be a felix.aio.Client, not {client!r}")
        return await self._redrive(wait, client._connected(), _redrive.encode(stream, group, dead_letters, options))

    def __repr__(self) -> str:
        return f"<felix.aio.Admin of {self.address}>"
