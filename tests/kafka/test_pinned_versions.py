"""A client that does not negotiate versions works with each release of Kafka that it can be set to."""

import os
import subprocess
from pathlib import Path

import pytest

from brokers import DEADLINE_SECONDS, running
from clients import felix_program
from processes import Command

RELEASES = 49


@pytest.mark.long
def test_sarama_works_with_each_version(tmp_path: Path) -> None:
    # With one broker, a busy machine causes no failover. sarama would not retry its LeaveGroup after one.
    with running(felix_program("felix-broker"), tmp_path, 1, ["--kafka-manage-topics"]) as brokers:
        command: Command = [Path(os.environ["KAFKA_GO"], "pinned"), brokers.bootstrap(), brokers.ca]
        passed = subprocess.check_output(command, text=True, timeout=5 * DEADLINE_SECONDS).split()
    assert (min(passed), max(passed), len(passed)) == ("2.1.0", "4.0.0", RELEASES)
