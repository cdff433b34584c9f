"""The options of an `Admin`, and the requests behind its calls, which are the same in both interfaces."""

import json
from collections.abc import Awaitable, Callable, Iterable, Mapping
from os import PathLike
from pathlib import Path
from random import SystemRandom
from time import monotonic
from typing import TypeVar

from . import _arguments as check
from . import _groups, _job_list, _native, _streams, _turns
from ._arguments import Seconds
from ._connection import Connection, log
from ._errors import FelixError, FinalError, RetryError, UnknownOutcomeError
from ._groups import GroupSettings
from ._job_list import JobList
from ._redrive import Redriven
from ._streams import Group, Json, Stream
from ._turns import Turns
from ._waiting import Wait, blocking

T = TypeVar("T")

OWNER = "felix-python"
"""The catalogue records an owner for each stream. New streams get this one."""

OPERATOR_OWNER = "FelixStream/"
"""The prefix of the owner of every stream that the operator manages."""

NO_REVISION = "none"
"""The revision of a stream that does not exist."""

CONNECT_TIMEOUT = 5.0
"""After this many seconds without a connection, the next address is tried."""

FIRST_PAUSE, LONGEST_PAUSE = 0.05, 1.0
"""The upper limit of the random pause before a retry doubles from the first to the second, in seconds."""


class Attempt:
    """The requests of one attempt of a call, to one broker. A spec is written only if its stream is still as it was read."""

    def __init__(self, native: _native.Admin, wait: Wait, may_be_done: bool) -> None:
        self._native = native
        self._wait = wait
        self._may_be_done = may_be_done

    async def streams(self) -> list[Stream]:
        return [_streams.stream(found) for found in (await self._json(self._native.streams()))["streams"]]

    async def stream(self, name: str) -> Stream:
        return _streams.stream((await self._json(self._native.stream(name)))["stream"])

    async def groups(self, stream: str) -> list[Group]:
        return [_streams.group(found) for found in (await self._json(self._native.groups(stream)))["groups"]]

    async def jobs(self, stream: str, group: str, query: str) -> JobList:
        return _job_list.decode(await self._json(self._native.jobs(stream, group, query)))

    async def declare_group(self, stream: str, name: str, changes: Json, is_new: bool) -> GroupSettings:
        try:
            declared = await self._json(self._native.declare_group(stream, name, json.dumps(changes), is_new))
        except FinalError as error:
            if error.code in ("NoSuchPath", "MethodNotAllowed"):
                raise FinalError("this broker stores no settings of groups; upgrade it to 0.8.0 or later", error.code) from None
            if error.code == "OwnedByAnother":
                raise
            raise FinalError(_groups.with_keywords(str(error)), error.code) from None
        return _groups.settings(declared["settings"])

    async def reset_group(self, stream: str, name: str, to: str | None, offsets: dict[int, int]) -> None:
        await self._json(self._native.reset_group(stream, name, to, offsets))

    async def create(self, name: str, settings: Json) -> Stream:
        # The version is read first, so that a stream which is created after the look at it causes a conflict, and is not changed.
        broker = await self._json(self._native.broker())
        try:
            found = (await self._json(self._native.stream(name)))["stream"]
        except FinalError as error:
            if error.code != "NotFound":
                raise
            spec = _streams.changed({}, settings)
            if spec.get("class") is None and broker["version"].startswith("0.7."):
                raise FinalError("a broker of 0.7.0 does not choose the class; give stream_class") from None
            read = {"catalogueVersion": broker["catalogueVersion"], "revision": NO_REVISION}
            found = await self._put(name, OWNER, read, spec)
        else:
            _streams.check_existing(found, settings)
        return _accepted(found, settings)

    async def update(self, name: str, settings: Json, discard_records: bool) -> Stream:
        read, owner = await self._unmanaged(name)
        before = _streams.stream(read["stream"])
        grows = (settings.get("shards") or 1) > before.shards
        if grows and before.stream_class == "memory" and not discard_records:
            raise FinalError("a memory stream loses its records when it gets more shards; allow that with discard_records=True")
        if settings.get("retention_bytes", 0) is None and "defaultRetentionBytes" in read["stream"]:
            # The cluster's default applies until the stream has had a size of its own.
            own_size = _streams.changed(read["stream"]["spec"], {"retention_bytes": read["stream"]["defaultRetentionBytes"]})
            await self._put(name, owner, read, own_size)
            read, owner = await self._unmanaged(name)
        spec = _streams.changed(read["stream"]["spec"], settings)
        found = await self._put(name, owner, read, spec, discard_records=grows and discard_records)
        return _accepted(found, settings)

    async def delete(self, name: str, missing_ok: bool) -> None:
        try:
            # The broker checks the owner, and nothing else that was read matters.
            _, owner = await self._unmanaged(name)
            await self._json(self._native.delete_stream(name, owner))
        except FinalError as error:
            if error.code != "NotFound" or not (missing_ok or self._may_be_done):
                raise

    async def _unmanaged(self, name: str) -> tuple[Json, str]:
        """The response that shows a stream, and its owner. Refuses a stream that the operator manages."""
        response = await self._json(self._native.stream(name))
        owner = response["stream"]["owner"] or OWNER
        if owner.startswith(OPERATOR_OWNER):
            raise FinalError(f"it belongs to {owner}, so the operator would undo this; change that resource", "OwnedByAnother")
        return response, owner

    async def _put(self, name: str, owner: str, read: Json, spec: Json, *, discard_records: bool = False) -> Json:
        request = self._native.put_stream(
            name, owner, read["catalogueVersion"], read.get("revision"), json.dumps(spec), discard_records
        )
        found: Json = (await self._json(request))["stream"]
        return found

    async def _json(self, operation: _native.Operation[str]) -> Json:
        response: Json = json.loads(await self._wait(operation, None))
        return response


class BaseAdmin:
    def __init__(
        self,
        address: str | Iterable[str],
        *,
        ca_file: str | PathLike[str] | None = None,
        ca_pem: str | bytes | None = None,
        server_name: str | None = None,
        token_file: str | PathLike[str] | None = None,
        token: str | None = None,
        timeout: Seconds = 15,
    ) -> None:
        """Takes the address of a broker's admin API as `host:port`, or those of several brokers of one cluster.

        Each call connects anew and reads the files again. So there is nothing to close, and threads and processes may share it.

        Args:
            ca_file: The certificate authorities of the admin API. Or give `ca_pem`.
            server_name: The name in the broker's certificate, if it is not the host.
            token_file: A file with the admin token. Or give `token`.
            timeout: For how long a call is retried while brokers are down, or other changes get in its way.
        """
        if (ca_file is None) == (ca_pem is None):
            raise ValueError("give either ca_file or ca_pem, with the certificate authority of the admin API")
        if (token_file is None) == (token is None):
            raise ValueError("give either token_file or token, with the admin token")
        self.address = check.addresses(address)
        self._ca_file, self._ca_pem = check.path("ca_file", ca_file), check.data("ca_pem", ca_pem or b"")
        self._token_file, self._token = check.path("token_file", token_file), check.text("token", token) or ""
        self._server_name = check.text("server_name", server_name)
        self._timeout = check.seconds("timeout", timeout)
        if self._timeout == 0:
            raise ValueError("timeout must be more than 0 seconds")

    async def _create(self, wait: Wait, name: str, settings: Mapping[str, object]) -> Stream:
        encoded = _streams.encode(settings, is_new=True)
        created = await self._change(wait, name, lambda attempt: attempt.create(name, encoded))
        _warn_of_none(encoded, created)
        return created

    async def _update(self, wait: Wait, name: str, changes: Mapping[str, object], discard_records: bool) -> Stream:
        encoded = _streams.encode(changes, is_new=False)
        check.boolean("discard_records", discard_records)
        updated = await self._change(wait, name, lambda attempt: attempt.update(name, encoded, discard_records))
        _warn_of_none(encoded, updated)
        return updated

    async def _declare_group(
        self, wait: Wait, stream: str, name: str, given: Mapping[str, object], *, is_new: bool
    ) -> GroupSettings:
        _groups.check_name(name)
        changes = _groups.encode(given, is_new=is_new)
        return await self._call_on(wait, stream, lambda attempt: attempt.declare_group(stream, name, changes, is_new))

    async def _reset_group(self, wait: Wait, stream: str, name: str, to: object, offsets: object) -> None:
        _groups.check_name(name)
        start = None if to is None else _groups.start("to", to)
        by_shard = {} if offsets is None else _groups.offsets("offsets", offsets)
        if (start is None) == (not by_shard):
            raise ValueError("give either to or offsets")
        await self._call_on(wait, stream, lambda attempt: attempt.reset_group(stream, name, start, by_shard))

    async def _redrive(self, wait: Wait, connection: Connection, options: dict[str, object]) -> Redriven:
        brokers = [self._options(address.strip(), self._timeout) for address in self.address.split(",")]
        operation = connection.parts.client.redrive(options | {"brokers": brokers, "timeout": self._timeout})
        result = Redriven(**await wait(operation, None))
        if (result.left or result.gaps) and not options["dry_run"]:
            log.warning("the redrive has left %d dead letters and met %d gaps; %s", result.left, result.gaps, result.notes[0])
        return result

    async def _change(self, wait: Wait, stream: str, call: Callable[[Attempt], Awaitable[T]]) -> T:
        """A call that takes turns with the other changes that this process makes."""
        shared_turns = _turns.of_threads if wait is blocking else _turns.of_tasks
        return await self._call_on(wait, stream, call, shared_turns(self.address, self._timeout))

    async def _call_on(self, wait: Wait, stream: str, call: Callable[[Attempt], Awaitable[T]], turns: Turns | None = None) -> T:
        """A call whose errors name its stream."""
        if not check.text("the stream's name", stream):
            raise ValueError("the stream's name is empty")
        try:
            return await self._call(wait, call, turns)
        except FelixError as error:
            explained = _streams.explain(error) if isinstance(error, FinalError) else error
            raise type(explained)(f'stream "{stream}": {explained}', *explained.args[1:]) from None

    async def _call(self, wait: Wait, call: Callable[[Attempt], Awaitable[T]], turns: Turns | None = None) -> T:
        """Retries with one address after the other. Every call may be repeated, because it first reads what it would change."""
        turns = turns or Turns(self.address)
        deadline, longest = monotonic() + self._timeout, FIRST_PAUSE
        worst: FelixError | None = None
        while True:
            queued_at = monotonic()
            async with turns:
                # Waiting behind calls that get through does not count, however many they are.
                deadline += max(0, turns.last_end - queued_at)
                if monotonic() >= deadline:
                    raise worst or RetryError(f"the timeout passed while earlier calls were tried: {turns.last_error}")
                native = self._native(turns.address, max(0, deadline - monotonic()))
                try:
                    result = await call(Attempt(native, wait, isinstance(worst, UnknownOutcomeError)))
                except (RetryError, UnknownOutcomeError) as error:
                    turns.record_failure(error)
                    worst = max(error, worst or error, key=_weight)
                except FinalError:
                    turns.record_end()
                    raise
                else:
                    turns.record_end()
                    return result
            # An attempt that has no time left would only hide the reason behind a timeout.
            if deadline - monotonic() < 2 * longest:
                raise worst
            await wait(native.pause(SystemRandom().uniform(0, longest)), None)
            longest = min(2 * longest, LONGEST_PAUSE)

    def _native(self, address: str, timeout: float) -> _native.Admin:
        return _native.Admin(self._options(address, timeout))

    def _options(self, address: str, timeout: float) -> dict[str, object]:
        return {
            "address": address,
            "server_name": self._server_name or address.rsplit(":", 1)[0].strip("[]"),
            "ca_pem": self._ca_pem if self._ca_file is None else _read("ca_file", self._ca_file),
            "token": self._token if self._token_file is None else _read("token_file", self._token_file).decode(errors="replace"),
            "connect_timeout": CONNECT_TIMEOUT,
            "request_timeout": timeout,
        }


def _accepted(found: Json, settings: Json) -> Stream:
    """The stream that a call with these settings has created or changed."""
    _streams.check_forever(found, settings)
    for warning in found.get("warnings", ()):
        log.warning('stream "%s": %s', found["name"], warning)
    return _streams.stream(found)


def _warn_of_none(settings: Json, stream: Stream) -> None:
    """`None` lifts the other limits, so a caller may expect that of the age too."""
    if settings.get("retention_age", 0) is None and stream.retention_age not in (None, _streams.FOREVER):
        message = """stream "%s": with retention_age=None, its records expire after %s; to keep them for good, give 'forever'"""
        log.warning(message, stream.name, stream.retention_age)


def _weight(error: FelixError) -> tuple[bool, bool]:
    """An unknown outcome must be told. Otherwise a broker's response says more than that another broker is down."""
    return isinstance(error, UnknownOutcomeError), error.code is not None


def _read(name: str, path: str) -> bytes:
    try:
        return Path(path).read_bytes()
    except OSError as error:
        raise FinalError(f"{name} cannot be read: {error}") from None
