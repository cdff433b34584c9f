"""The comparison with many shards: fills Felix's logs, warms Kafka, and lets them take turns. `compare --wide` starts it."""

import argparse
import sys
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import asdict, fields, replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import wide_baseline
from group_client import GroupClient
from measure import elapsed, main, say, settle, setup_of
from processes import Command, RunError
from real_kafka import Tools
from results import Load, Results, Run, Sample, Setup, Shape
from wide_plan import (
    ALL_LOADS,
    CLIENTS,
    LOADS,
    LOW_RATE,
    OWN,
    REPLICAS,
    ROWS,
    WIDE_FORMS,
    HalfRates,
    Turn,
    needs_warming,
    retention_bytes,
    rival,
    turns,
)
from wide_runs import KafkaClientRuns, OwnClientRuns, fill_logs, jit_share
from wide_sites import Felix, Kafka, disk_bytes

# The options that take a number, with the least one.
LEAST = dict.fromkeys(["rounds", *(one.name for one in fields(Shape))], 1) | {"shards": 2, "payload": 64, "keys": 1000}


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--clients", type=lambda text: text.split(","), default=list(CLIENTS))
    parser.add_argument("--rows", type=lambda text: text.split(","), default=list(ROWS))
    parser.add_argument("--loads", type=lambda text: text.replace("-", " ").split(","), default=list(LOADS))
    for name in LEAST:
        parser.add_argument(f"--{name.replace('_', '-')}", type=int)


def check_options(options: argparse.Namespace) -> None:
    for name, known in (("clients", list(CLIENTS)), ("rows", list(ROWS)), ("loads", list(LOADS))):
        if not set(getattr(options, name)) <= set(known):
            raise RunError(f"--{name} takes some of {','.join(known).replace(' ', '-')}")
    if {"half rate", "backlog"} & set(options.loads) and not set(ALL_LOADS) <= set(options.loads):
        raise RunError("--loads takes half-rate and backlog only together, and with highest-rate")
    for name, least in LEAST.items():
        if (value := getattr(options, name)) is not None and value < least:
            raise RunError(f"--{name.replace('_', '-')} must be at least {least}")


def client_command(name: str, options: argparse.Namespace, tools: Tools) -> Command:
    if name == "java":
        return tools.jvm("-Xms2G", "-Xmx2G", Path(__file__).with_name("GroupClient.java"))
    return [options.client, "-mode=group"]


def warm_kafka(kafka: Kafka, clients: list[GroupClient], shape: Shape, goes_on: Callable[[list[float], float], bool]) -> str:
    """Returns a note. A cycle is a short turn at a low rate, which makes many requests and leaves time for the compilers.

    `goes_on` gets the JIT's share of each cycle, and the seconds so far.
    """
    shape = replace(shape, seconds=min(shape.seconds, 3), backlog_mib=min(shape.backlog_mib, 256))
    shares: list[float] = []
    began = elapsed()
    while goes_on(shares, elapsed() - began):
        client = clients[len(shares) % len(clients)]
        with kafka.turn(shape.shards) as site, client.opened(site.address, site.topic, site.shards):
            runs, cpu = KafkaClientRuns(client, site, shape), site.cpu_seconds()
            runs.fill(shape.backlog_mib << 20)
            runs.half_rate_and_backlog(LOW_RATE)
            shares.append(jit_share(site, cpu))
        say(f"Kafka: the JIT has {shares[-1]:.0%} of the processor time")
    return f"Kafka: after {elapsed() - began:.0f} s of warming up, the JIT had {shares[-1]:.1%} of the processor time."


class Comparison:
    def __init__(self, options: argparse.Namespace, tools: Tools, shape: Shape, data: Path, cleanup: ExitStack) -> None:
        self._shape, self._data, self._bench = shape, data, options.programs / "felix-bench"
        self._kafka = Kafka(tools, options.client, data / "kafka", cleanup)
        self._clients = {
            name: GroupClient(client_command(name, options, tools), data / f"{name}.log", shape, cleanup)
            for name in sorted({rival(client, shape.shards).client for client in options.clients})
        }
        self._felix = Felix(options.programs / "felix-broker", data / "felix", cleanup)
        self._half_rates = HalfRates()
        self.most_disk_bytes = 0

    def fill_felix(self) -> None:
        """That also warms Java's client."""
        client = self._clients.get("java") or self._clients["franz-go"]
        for shards in (1, self._shape.shards):
            self._felix.create_stream(shards, retention_bytes(self._shape, shards))
            fill_logs(self._felix, client, self._shape, shards)
        say("Felix's logs are full")

    def warm_kafka(self, limit: float) -> str:
        return warm_kafka(self._kafka, list(self._clients.values()), self._shape, partial(needs_warming, limit=limit))

    def take(self, turn: Turn, number: int) -> list[Run]:
        """A turn that fails is kept and not repeated, because that would hide a loss."""
        settle(self._data)
        try:
            samples = self._measure(turn, number)
        except RunError as error:
            samples = dict.fromkeys(turn.loads, Sample(failure=str(error)))
        for load, sample in samples.items():
            figures = ", ".join(f"{name} {value:,.0f}" for name, value in sample.figures.items())
            say(f"{turn.side.name()}, {load}: {sample.failure or figures}{' (cold)' if sample.is_cold() else ''}")
        return [Run(turn.side.name(), REPLICAS, load, number, sample) for load, sample in samples.items()]

    def _measure(self, turn: Turn, number: int) -> dict[Load, Sample]:
        side = turn.side
        samples: dict[Load, Sample] = {}
        with (self._kafka if side.system == "Kafka" else self._felix).turn(side.shards) as site, ExitStack() as session:
            runs: OwnClientRuns | KafkaClientRuns
            if side.client == OWN:
                runs = OwnClientRuns(self._bench, self._felix.brokers, site, self._shape)
                if "low rate" in turn.loads:
                    samples["low rate"] = runs.low_rate()
            else:
                runs = KafkaClientRuns(self._clients[side.client], site, self._shape)
                session.enter_context(runs.client.opened(site.address, site.topic, site.shards))
            if "highest rate" in turn.loads:
                samples["highest rate"] = runs.highest_rate()
                self._half_rates.note(side, samples["highest rate"].figures["records_per_second"])
            if "half rate" in turn.loads:
                if not (rate := self._half_rates.fix(side, number)):
                    raise RunError("Kafka's highest rate is unknown, because its runs have failed")
                samples |= runs.half_rate_and_backlog(rate)
            self.most_disk_bytes = max(self.most_disk_bytes, disk_bytes(self._data))
        return samples


def saved(results: Results, file: Path) -> Results:
    unfinished = Path(f"{file}.part")
    unfinished.write_text(results.to_json())
    unfinished.replace(file)
    return results


def beside_kafka(options: argparse.Namespace, tools: Tools, setup: Setup, shape: Shape) -> Results:
    results = Results(setup, [], [])
    with TemporaryDirectory(prefix="felix-kafka-", dir=options.data_dir) as folder, ExitStack() as cleanup:
        comparison = Comparison(options, tools, shape, Path(folder).resolve(), cleanup)
        comparison.fill_felix()
        warmth = comparison.warm_kafka(WIDE_FORMS[options.form].warm_up_limit if options.warm_up is None else options.warm_up)
        for number in range(setup.rounds):
            say(f"round {number + 1} of {setup.rounds}")
            for turn in turns(options.clients, shape.shards, number, options.loads):
                runs = results.runs + comparison.take(turn, number)
                disk = f"At the end of a turn, all data took at most {comparison.most_disk_bytes / 1e9:.1f} GB."
                results = saved(Results(replace(setup, rounds=number + 1), [warmth, disk], runs), options.results)
        say("all runs are saved; removing the logs")
    return results


def measure(options: argparse.Namespace) -> Results:
    check_options(options)
    tools, form = Tools(options.java, options.jars), WIDE_FORMS[options.form]
    shape = Shape(**{name: getattr(options, name) or default for name, default in asdict(form.shape).items()})
    setup = replace(setup_of(options, tools), shape=shape, rounds=options.rounds or form.rounds)
    if not setup.baseline:
        return beside_kafka(options, tools, setup, shape)
    results = Results(setup, [], [])
    for run in wide_baseline.runs(options, shape, setup.rounds, release=setup.baseline.split()[0]):
        results = saved(replace(results, runs=[*results.runs, run]), options.results)
    return results


if __name__ == "__main__":
    sys.exit(main(measure, add_options))
