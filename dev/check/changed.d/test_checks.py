"""The table of checks is complete, and dev/test-long can choose from it."""

import re

import pytest

from checks import CHECKS, LONG_CHECKS, ROOT, named

# What these call is run for every change, is a measurement, or is a step of another check.
OTHER_CALLERS = ("Makefile", "dev/check/debian-13", "dev/lib/releases.sh", "dev/lint", "dev/measure/parts", "dev/test-all")


def test_each_script_is_run_by_a_check() -> None:
    """A script that nothing runs would go stale unnoticed."""
    called = {script for check in CHECKS for script in check.scripts()}
    for caller in OTHER_CALLERS:
        called.update(re.findall(r"^[^#\n]*(dev/check/[\w-]+)", (ROOT / caller).read_text(encoding="utf-8"), re.MULTILINE))
    scripts = {f"dev/check/{script.name}" for script in (ROOT / "dev/check").iterdir() if script.is_file()}
    assert scripts - called == set(), "add a check to dev/checks.toml"


def test_each_check_has_commands_and_paths() -> None:
    assert [check.name for check in CHECKS if not check.run or not check.paths] == []


def test_a_word_names_only_one_part_or_check() -> None:
    words = [*{check.part for check in CHECKS}, *(check.name for check in CHECKS)]
    assert [word for word in words if words.count(word) > 1] == []


def test_parts_and_names_choose_each_check_once() -> None:
    assert named([]) == LONG_CHECKS
    assert [check.name for check in named(["soak"])] == ["soak"]
    assert named(["soak", "disks"]) == [check for check in LONG_CHECKS if check.part == "disks"]


def test_an_unknown_word_is_refused() -> None:
    with pytest.raises(SystemExit, match=r"no part or long check 'sook'.*--list"):
        named(["log", "sook"])
