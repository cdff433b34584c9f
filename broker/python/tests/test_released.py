"""Programs that were written for the last release run with today's package and broker."""

import subprocess
import sys
from pathlib import Path

import pytest

PROGRAMS = sorted((Path(__file__).parents[3] / "tests/released").glob("*/python/*.py"))
assert PROGRAMS


@pytest.mark.parametrize("program", PROGRAMS, ids=lambda program: program.stem)
def test_a_program_of_the_last_release_runs(program: Path) -> None:
    subprocess.run([sys.executable, program], check=True)
