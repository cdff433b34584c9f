"""Reads dev/checks.toml. As a program, it answers dev/test-long:

checks.py list               prints the part, name and purpose of each long check
checks.py names [WORD...]    prints the names of the long checks that these parts and names choose; by default all
checks.py commands NAME      prints the commands of one
"""

import sys
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]


@dataclass(frozen=True)
class Check:
    """The head of dev/checks.toml explains the fields."""

    part: str
    name: str
    about: str
    run: Sequence[str]
    paths: Sequence[str]
    crates: Sequence[str] = ()

    def scripts(self) -> list[str]:
        """The files of this repository that its commands name."""
        return [word for command in self.run for word in command.split() if "/" in word]


def load_checks() -> list[Check]:
    parts = tomllib.loads((ROOT / "dev/checks.toml").read_text(encoding="utf-8"))
    return [Check(part, name, **fields) for part, checks in parts.items() for name, fields in checks.items()]


CHECKS = load_checks()
SUITES = [check for check in CHECKS if check.part == "test"]
LONG_CHECKS = [check for check in CHECKS if check.part != "test"]


def named(words: Sequence[str]) -> list[Check]:
    """The long checks that have one of these names or are in one of these parts. No word chooses all."""
    for word in words:
        if not any(word in (check.part, check.name) for check in LONG_CHECKS):
            sys.exit(f"there is no part or long check '{word}'; make test-long PART=--list shows them")
    return [check for check in LONG_CHECKS if not words or check.part in words or check.name in words]


def answer(arguments: Sequence[str]) -> list[str]:
    match arguments:
        case ["list"]:
            return [f"{check.part:12} {check.name:16} {check.about}" for check in LONG_CHECKS]
        case ["names", *words]:
            return [check.name for check in named(words)]
        case ["commands", name]:
            return [command for check in named([name]) for command in check.run]
    sys.exit(__doc__)


if __name__ == "__main__":
    print(*answer(sys.argv[1:]), sep="\n")
