"""Each bank transfer counts exactly once, while leaders, the coordinator and the tellers are killed and paused.

FELIX_FAULTS sets the number of faults, and FELIX_SEEDS repeats their choice.
"""

import itertools
import json
import os
import random
import signal
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import pytest

import guide
from bank import ENTRIES, PARTITIONS, Bank
from broker_faults import GROUPS_STREAM, MAX_FAULT_SECONDS, inject, shuffled_rounds
from brokers import Brokers
from closed import Closed, closed_cluster
from processes import Command
from programs import Program, java, prefixed, program, write_properties

HERE = Path(__file__).parent
RULES = [{"serviceAccount": "shop/clicks", "prefix": "bank", "may": ["publish", "subscribe", "manage"]}]
ROUND = list(itertools.product(["kill", "pause"], ["leader", "coordinator", "teller"]))
# Longer than the session and the transaction of a teller in a group, so that it comes back as a zombie.
TELLER_PAUSE_SECONDS = 13
ENTRIES_BETWEEN_FAULTS = 60
MAX_EXTRA_KILLS = 10


class Tellers:
    """The processes of an application. None of them may end by itself."""

    def __init__(self, commands: list[Command], folder: Path, cleanup: ExitStack) -> None:
        self._commands = commands
        self._logs = (folder / f"teller-{number}.log" for number in itertools.count())
        self._cleanup = cleanup
        self._running = [self._start(command) for command in commands]

    def inject(self, fault: str, chance: random.Random) -> None:
        index = chance.randrange(len(self._running))
        process = self._running[index].process
        if fault == "pause":
            process.send_signal(signal.SIGSTOP)
            time.sleep(TELLER_PAUSE_SECONDS)
            process.send_signal(signal.SIGCONT)
        else:
            process.kill()
            process.wait()
            self._running[index] = self._start(self._commands[index])

    def wait_for_entries(self, bank: Bank, further: int = ENTRIES_BETWEEN_FAULTS) -> None:
        count = len(bank.expected) + further
        for teller in self._running:
            teller.wait_for(f"{count} entries", lambda: bank.has_booked(count))

    def _start(self, command: Command) -> Program:
        return self._cleanup.enter_context(program(command, next(self._logs)))


def client_json(felix: Closed) -> str:
    return json.dumps(felix.topics.settings | {"sasl.password": felix.token, "log_level": 5})


def librdkafka(felix: Closed, _: Path) -> list[Command]:
    return [[sys.executable, HERE / "teller.py", client_json(felix), name] for name in ("one", "other")]


def quix(felix: Closed, folder: Path) -> list[Command]:
    python = Path(os.environ["TOOLS_QUIX"], "python")
    return [[python, HERE / "quix/quix_teller.py", client_json(felix), folder / name] for name in ("one", "other")]


def client_properties(felix: Closed, folder: Path) -> Path:
    return write_properties(folder / "client.properties", felix.java_settings("bank", felix.token))


def streams(felix: Closed, folder: Path) -> list[Command]:
    return [java("streams", "streams.Teller", client_properties(felix, folder), folder / name) for name in ("one", "other")]


def flink(felix: Closed, folder: Path, naming: str = "INCREMENTING") -> list[Command]:
    return [java("flink", "flink.Teller", client_properties(felix, folder), folder / "flink", naming)]


def flink_with_pooled_ids(felix: Closed, folder: Path) -> list[Command]:
    return flink(felix, folder, "POOLING")


def spring(felix: Closed, folder: Path) -> list[Command]:
    settings = prefixed("spring.kafka.properties.", felix.java_settings("bank", felix.token))
    settings["spring.kafka.bootstrap-servers"] = settings.pop("spring.kafka.properties.bootstrap.servers")
    settings["spring.kafka.consumer.auto-offset-reset"] = "earliest"
    settings["spring.kafka.consumer.properties.session.timeout.ms"] = "6000"
    settings["spring.kafka.producer.transaction-id-prefix"] = "bank-"
    file = write_properties(folder / "application.properties", settings)
    return [java("spring", "bank.Teller", f"--spring.config.location={file}")]


def inject_all(brokers: Brokers, tellers: Tellers, bank: Bank, chance: random.Random) -> int:
    """Returns the number of faults."""
    count = int(os.environ.get("FELIX_FAULTS", len(ROUND)))
    tellers.wait_for_entries(bank)
    for fault, role in itertools.islice(shuffled_rounds(ROUND, chance), count):
        print(f"{time.strftime('%T')} {fault} a {role}", flush=True)
        if role == "teller":
            tellers.inject(fault, chance)
        else:
            stream, shard = (ENTRIES, chance.randrange(PARTITIONS)) if role == "leader" else (GROUPS_STREAM, 0)
            inject(brokers, fault, brokers.leader(stream, shard), chance.uniform(0, MAX_FAULT_SECONDS))
        tellers.wait_for_entries(bank)
    # Without an aborted entry, the audit would prove little.
    for kills in range(MAX_EXTRA_KILLS):
        if bank.repeated_entries():
            return count + kills
        tellers.inject("kill", chance)
        tellers.wait_for_entries(bank)
    raise AssertionError("no fault has aborted a transaction")


@pytest.mark.parametrize(
    ("application", "stream_class"),
    [
        (librdkafka, "quorum"),
        (librdkafka, "durable"),
        (streams, "quorum"),
        (quix, "quorum"),
        (flink, "quorum"),
        (flink_with_pooled_ids, "durable"),
        (spring, "quorum"),
    ],
)
def test_each_transfer_counts_once(
    application: Callable[[Closed, Path], list[Command]], stream_class: str, tmp_path: Path
) -> None:
    seed = int(os.environ.get("FELIX_SEEDS", random.randrange(1 << 32)))
    print(f"\nFELIX_SEEDS={seed}; the logs are in {tmp_path}")
    rules = guide.rules("rights of Quix Streams") if application is quix else RULES
    with closed_cluster(tmp_path, rules) as felix, ExitStack() as cleanup:
        bank = Bank(felix, stream_class, cleanup)
        tellers = Tellers(application(felix, tmp_path), tmp_path, cleanup)
        with bank.transferring():
            faults = inject_all(felix.brokers, tellers, bank, random.Random(seed))
        tellers.wait_for_entries(bank, further=0)
        bank.audit_entries()
        if application in (streams, quix, flink, flink_with_pooled_ids):
            bank.audit_balances()
        print(
            f"{application.__name__}, {stream_class}: {len(bank.expected) // 2} transfers, {faults} faults and "
            f"{bank.repeated_entries()} aborted entries. Each transfer counts once for {', '.join(bank.readers)}"
        )
