"""Programs that were written for released versions run with today's package and broker."""

import subprocess
import sys
from pathlib import Path

import pytest

from real_broker import Broker

PROGRAMS = sorted((Path(__file__).parents[3] / "tests/released").glob("*/program.py"))
assert PROGRAMS


@pytest.mark.parametrize("program", PROGRAMS, ids=lambda program: program.parent.name)
def test_the_program_of_a_release_runs(broker: Broker, program: Path) -> None:
    broker.put_stream("orders", {"ringBytes": 65536, "slowSubscriber": {"windowBytes": 4096, "allowBlock": True}})
    broker.put_stream("payments", {"class": "durable"})
    subprocess.run([sys.executable, program, broker.address, broker.ca_file], check=True)
