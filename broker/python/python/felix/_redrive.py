"""The options and the result of a redrive."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from typing import TypedDict

from . import _arguments as check
from ._arguments import Seconds
from ._base_client import Patterns


class RedriveOptions(TypedDict, total=False):
    """The optional keywords of `Admin.redrive`."""

    shard: int | None
    offsets: int | Iterable[int] | None
    keys: Patterns | None
    reason: str | None
    since: datetime | Seconds | None
    until: datetime | Seconds | None
    republish: bool
    discard: bool
    dry_run: bool


@dataclass(frozen=True, slots=True)
class Redriven:
    """What a redrive has done, and what it has left. After a dry run, what it would do."""

    redriven: int
    """The records that the group has got back."""
    republished: int
    """The jobs that were published again."""
    discarded: int
    not_chosen: int
    """The dead letters that did not meet the conditions. They wait for a later redrive."""
    left: int
    """The chosen dead letters that could not be handed back. The next redrive tries them again."""
    gaps: int
    """The gaps in the dead-letter stream. Dead letters may have been lost there."""
    notes: list[str]
    """The first 100 explanations, such as which dead letter is left and why."""


def encode(stream: str, group: str, dead_letters: str, given: RedriveOptions) -> dict[str, object]:
    """Checks the arguments of a call, and gives them the form that the native module takes."""
    known = RedriveOptions.__annotations__
    if unknown := given.keys() - known.keys():
        raise TypeError(f"redrive has no keyword {min(unknown)!r}; it takes {', '.join(known)}")
    options: dict[str, object] = {"stream": stream, "group": group, "dead_letters": dead_letters}
    for name, value in options.items():
        if not check.text(name, value):
            raise ValueError(f"{name} is empty; give its name")
    options["offsets"] = _ranges(given.get("offsets"))
    options["keys"] = check.patterns("keys", given.get("keys"))
    for name in ("offsets", "keys"):
        # The native module would take this for no condition, and redrive everything.
        if given.get(name) is not None and not options[name]:
            raise ValueError(f"{name} is empty, so no dead letter would match; give at least one, or leave it out")
    for name, checked in [("shard", check.unsigned), ("reason", check.text), ("since", check.earlier), ("until", check.earlier)]:
        value = given.get(name)
        options[name] = None if value is None else checked(name, value)
    for name in ("republish", "discard", "dry_run"):
        options[name] = check.boolean(name, given.get(name, False))
    return options


def _ranges(given: object) -> list[tuple[int, int]]:
    """The first and the last offset of each range."""
    if given is None:
        return []
    if isinstance(given, range) and given and given.step == 1:
        return [(check.unsigned("offsets", given[0]), check.unsigned("offsets", given[-1]))]
    each = given if isinstance(given, Iterable) and not isinstance(given, bytes) else [given]
    offsets = [check.unsigned("each of offsets", offset) for offset in each]
    return [(offset, offset) for offset in offsets]
