"""The blocking client of the admin API."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from . import _job_list, _redrive
from ._base_admin import Attempt, BaseAdmin
from ._client import Client
from ._groups import GroupChanges, GroupSettings, GroupStart, NewGroup
from ._job_list import JobList, JobSearch
from ._redrive import Redriven, RedriveOptions
from ._streams import Group, Stream, StreamChanges, StreamSettings
from ._waiting import blocking, run

if TYPE_CHECKING:
    from typing_extensions import Unpack


class Admin(BaseAdmin):
    """Manages streams and their groups. A stream that does not exist raises `FinalError` with the code `NotFound`."""

    def create_stream(self, name: str, **settings: "Unpack[StreamSettings]") -> Stream:
        """Creates a stream, unless it exists with these settings. The keywords are the fields of `Stream`."""
        return run(self._create(blocking, name, settings))

    def update_stream(self, name: str, *, discard_records: bool = False, **changes: "Unpack[StreamChanges]") -> Stream:
        """Changes the given settings, and keeps all others. `None` lifts a limit, or restores a default.

        To keep records for good, give `retention_age="forever"`. With `None`, a stream keeps an age that exceeds the default.

        `shards` can only rise. A memory stream then loses its records, which `discard_records` has to allow.
        """
        return run(self._update(blocking, name, changes, discard_records))

    def delete_stream(self, name: str, *, missing_ok: bool = False) -> None:
        """Deletes a stream with all its records, named subscriptions and groups."""
        run(self._change(blocking, name, lambda attempt: attempt.delete(name, missing_ok)))

    def stream(self, name: str) -> Stream:
        """One stream with its settings."""
        return run(self._call_on(blocking, name, lambda attempt: attempt.stream(name)))

    def streams(self) -> list[Stream]:
        """All streams, ordered by name."""
        return run(self._call(blocking, Attempt.streams))

    def groups(self, stream: str) -> list[Group]:
        """The consumer groups of a stream with their lag, ordered by name."""
        return run(self._call_on(blocking, stream, lambda attempt: attempt.groups(stream)))

    def jobs(self, stream: str, group: str, **search: "Unpack[JobSearch]") -> JobList:
        """The unfinished jobs of a group, oldest first. The result names the shards that could not be searched.

        Args:
            key: Lists only the jobs whose key contains this text.
            exact: Takes `key` as the whole key, and searches only its shard.
            only: Lists only the jobs that have `"failed"`, or are `"running"`.
            shard: Lists only the jobs of this shard.
            from_offset: Begins at this offset of that shard.
            limit: The most jobs to list: 20 by default, and at most 1,000.
        """
        query = _job_list.encode(group, search)
        return run(self._call_on(blocking, stream, lambda attempt: attempt.jobs(stream, group, query)))

    def create_group(self, stream: str, name: str, **settings: "Unpack[NewGroup]") -> GroupSettings:
        """Declares a group, which then exists before its first worker. A group that exists keeps its position.

        It may be called at each start of a program, but raises `FinalError` if the group is declared with other values.

        Args:
            start: Where a new group begins: "earliest" (the default), "latest", or a time.
            offsets: Where a new group begins in these shards, such as `{0: 17}`. It begins at `start` in the others.
            ordered: Gives each shard to one member at a time. It cannot change.
            dead_letters: The stream that gets a job after its last attempt. Without one, jobs are retried for ever.
            max_attempts: It needs `dead_letters`, and is then 5 by default.
            backoff_first: The delay after a job's first failure; 1 second by default.
            backoff_max: The delay doubles up to this one; 60 seconds by default.
        """
        return run(self._declare_group(blocking, stream, name, settings, is_new=True))

    def update_group(self, stream: str, name: str, **changes: "Unpack[GroupChanges]") -> GroupSettings:
        """Changes the given settings, and keeps all others. `None` restores a default. The group is declared from then on."""
        return run(self._declare_group(blocking, stream, name, changes, is_new=False))

    def reset_group(
        self, stream: str, name: str, *, to: GroupStart | None = None, offsets: Mapping[int, int] | None = None
    ) -> None:
        """Moves a group without members: `to` "earliest", "latest" or a time, or to the `offsets` of some shards."""
        run(self._reset_group(blocking, stream, name, to, offsets))

    def redrive(
        self, stream: str, group: str, *, dead_letters: str, client: Client, **options: "Unpack[RedriveOptions]"
    ) -> Redriven:
        """Hands a group's dead letters back to it, except those that an earlier redrive has done. Check `left` in the result.

        If it raises or is interrupted, some may be done. Call it again for the others.

        Args:
            dead_letters: The stream that has the dead letters.
            client: Reads them, so it needs the right to subscribe to that stream.
            shard: Takes only the letters in this shard of that stream.
            offsets: Takes only the letters at these offsets of that stream. With several shards, give `shard` too.
            keys: Takes only the letters with one of these keys.
            reason: Takes only the letters whose reason contains this text.
            since: Takes only the jobs that failed since this time, or within this age.
            until: Takes only the jobs that failed before this time, or longer ago than this age.
            republish: Publishes a job again if its record cannot be handed back. All readers of the stream then get it.
            discard: Delivers nothing, and lets later redrives skip these letters.
            dry_run: Changes nothing. The result has what the call would do, and its `notes` name the letters.
        """
        if not isinstance(client, Client):
            raise TypeError(f"client must be a felix.Client, not {client!r}")
        return run(self._redrive(blocking, client._connection, _redrive.encode(stream, group, dead_letters, options)))

    def __repr__(self) -> str:
        return f"<felix.Admin of {self.address}>"
