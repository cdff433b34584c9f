"""The blocking client of the admin API."""

from typing import TYPE_CHECKING

from ._base_admin import Attempt, BaseAdmin
from ._streams import Group, Stream, StreamChanges, StreamSettings
from ._waiting import blocking, run

if TYPE_CHECKING:
    from typing_extensions import Unpack


class Admin(BaseAdmin):
    """Manages streams, and shows their groups. A stream that does not exist raises `FinalError` with the code `NotFound`."""

    def create_stream(self, name: str, **settings: "Unpack[StreamSettings]") -> Stream:
        """Creates a stream, unless it exists with these settings. The keywords are the fields of `Stream`."""
        return run(self._create(blocking, name, settings))

    def update_stream(self, name: str, **changes: "Unpack[StreamChanges]") -> Stream:
        """Changes the given settings, and keeps all others. `None` lifts a limit, or restores a default."""
        return run(self._update(blocking, name, changes))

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

    def __repr__(self) -> str:
        return f"<felix.Admin of {self.address}>"
