"""Warms Kafka, lets the sides take turns, and writes the results. The script `compare` starts it."""

import argparse
import os
import random
import shutil
import signal
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

import markdown
from cluster import Cluster
from compressed import CODECS, codecs_of, with_codec
from go_client import Window
from plan import (
    BROKERS,
    CODEC_WARM_UP_SECONDS,
    FORMS,
    LOADS,
    WARM_UP_CYCLE,
    WAYS,
    Form,
    Times,
    Way,
    best_way,
    first_warm,
    is_warm,
    listener_form,
)
from processes import RunError, output_of
from real_kafka import Tools
from results import (
    BASELINE,
    FELIX,
    FELIX_LISTENER,
    FELIX_UDP,
    KAFKA_DEFAULT,
    KAFKA_SYNCED,
    Load,
    Results,
    Run,
    Sample,
    Setup,
    brokers_text,
)
from sides import FelixSide, KafkaSide, Listener, ListenerSide, Side

DISK_BYTES = 16 << 30
# Kafka removes no file during these runs, so a faster machine writes more. Two cores have written 22 GB.
WIDE_DISK_BYTES = 32 << 30
BEGAN = time.monotonic()

AddOptions = Callable[[argparse.ArgumentParser], None]


def elapsed() -> float:
    return time.monotonic() - BEGAN


def say(text: str) -> None:
    sys.stderr.write(f"    {elapsed():4.0f} s: {text}\n")


def read_options(add_options: AddOptions) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="compare", usage="--help lists the options", add_help=False, allow_abbrev=False)
    for name in ("java", "jars", "client", "programs", "results"):
        parser.add_argument(f"--{name}", type=Path, required=True)
    parser.add_argument("--baseline", type=Path)
    sides = parser.add_mutually_exclusive_group()
    sides.add_argument("--only-listener", action="store_true")
    sides.add_argument("--transactions", action="store_true")
    sides.add_argument("--shares", action="store_true")
    sides.add_argument("--wide", action="store_true")
    sides.add_argument("--targets", action="store_true")
    add_options(parser)
    parser.add_argument("--warm-up", type=float)
    parser.add_argument("--data-dir", type=Path, default=Path("/var/tmp"))
    for form in ("tiny", "short", "long"):
        parser.add_argument(f"--{form}", dest="form", action="store_const", const=form, default="default")
    options = parser.parse_args()
    if options.baseline and (options.only_listener or options.transactions or options.shares):
        parser.error("--baseline goes only with --wide or --targets, or with no other choice of what to measure")
    for flag, folder in (("--programs", options.programs), ("--baseline", options.baseline)):
        if folder and not all(os.access(folder / name, os.X_OK) for name in ("felix-bench", "felix-broker")):
            parser.error(f"{flag} {folder} needs felix-bench and felix-broker")
    if options.results.exists() or not os.access(options.results.parent, os.W_OK):
        parser.error(f"--results {options.results} must be a new file in a folder that you can write to")
    disk_bytes = WIDE_DISK_BYTES if (options.wide or options.targets) and options.form != "tiny" else DISK_BYTES
    if not options.data_dir.is_dir() or shutil.disk_usage(options.data_dir).free < disk_bytes:
        parser.error(f"--data-dir {options.data_dir} must be a folder with {disk_bytes >> 30} GiB free")
    return options


def setup_of(options: argparse.Namespace, tools: Tools) -> Setup:
    def version(programs: Path) -> str:
        return output_of([programs / "felix-bench", "--version"]).removeprefix("felix-bench").strip()

    models = [line.partition(": ")[2] for line in Path("/proc/cpuinfo").read_text().splitlines() if line.startswith("model name")]
    return Setup(
        form=options.form,
        rounds=FORMS[options.form].rounds,
        felix=version(options.programs),
        baseline=version(options.baseline) if options.baseline else None,
        kafka=tools.kafka_version(),
        java=output_of([tools.java, "--version"]).splitlines()[0],
        machine=f"{len(os.sched_getaffinity(0))} cores of {models[0] if models else os.uname().machine}",
    )


def settle(data: Path) -> None:
    """Writes the dirty pages of the last run, at the cost of no side."""
    output_of(["sync", "--file-system", data])


def warm_up(name: str, cluster: Cluster, form: Form) -> str:
    """Returns a note."""
    cluster.create_topics()
    shares: list[float] = []
    while not shares or (not is_warm(shares) and elapsed() < form.warm_up_limit):
        way = WAYS[len(shares) % len(WAYS)]
        windows = [cluster.run(brokers, load, Times(0, seconds), way) for brokers, load, seconds in WARM_UP_CYCLE]
        codec = CODECS[name][len(shares) % len(CODECS[name])]
        windows.append(cluster.run(3, "throughput", Times(0, CODEC_WARM_UP_SECONDS), replace(way, codec=codec)))
        shares.append(sum(window.jit_seconds for window in windows) / sum(window.cpu_seconds for window in windows))
        say(f"{name}: the JIT has {shares[-1]:.0%} of the processor time")
    cluster.end_warm_up()
    return f"{name}: after {elapsed():.0f} s of warming up, the JIT had {shares[-1]:.1%} of the processor time."


def choose_way(name: str, codec: str, run: Callable[[Times, Way], Window], form: Form, data: Path) -> tuple[Way, str]:
    """Returns the fastest, and a note."""
    rates: dict[Way, list[float]] = {way: [] for way in WAYS}
    for way in WAYS * form.tries:
        settle(data)
        window = run(form.try_times, replace(way, codec=codec))
        rates[way].append(window.delivered_bytes / window.seconds / 1e6)
    best = best_way(rates)
    tried = "; ".join(f"{way.batch_bytes >> 10} KiB: {', '.join(f'{rate:.0f}' for rate in rates[way])}" for way in WAYS)
    note = f"{name}: batches of {best.batch_bytes >> 10} KiB, {best.in_flight_bytes >> 20} MiB in flight (MB/s with {tried})."
    say(note)
    return replace(best, codec=codec), note


def kafka_sides(clusters: dict[str, Cluster], form: Form, data: Path, cleanup: ExitStack) -> tuple[list[Side], list[str]]:
    """Returns them at their best, and notes on how they got there."""
    # Both warm up at once, so that no processor idles while one waits for the disk. After an error the threads are awaited last,
    # because they end only when their brokers have.
    threads = cleanup.enter_context(ThreadPoolExecutor())
    for cluster in clusters.values():
        cluster.start(cleanup)
    notes = list(threads.map(lambda name: warm_up(name, clusters[name], form), clusters))
    sides: list[Side] = []
    for name, cluster in clusters.items():
        for codec in codecs_of(name):
            side, ways = with_codec(name, codec), {}
            for brokers in BROKERS:
                run = partial(cluster.run, brokers, "throughput")
                ways[brokers], note = choose_way(f"{side}, {brokers_text(brokers)}", codec, run, form, data)
                notes.append(note)
            sides.append(KafkaSide(side, cluster, ways, LOADS if codec == "none" else ("throughput",)))
    return sides, notes


def listener_sides(listener: Listener, form: Form) -> tuple[list[Side], list[str]]:
    """Its client gets the same choice as against Kafka."""
    sides: list[Side] = []
    notes = []
    for codec in codecs_of(FELIX_LISTENER):
        side, ways = with_codec(FELIX_LISTENER, codec), {}
        for brokers in BROKERS:
            with listener.started(brokers, codec) as client:
                run = partial(client.run, "throughput")
                ways[brokers], note = choose_way(f"{side}, {brokers_text(brokers)}", codec, run, form, listener.data)
                notes.append(note)
        sides.append(ListenerSide(side, listener, ways))
    return sides, notes


def felix_sides(options: argparse.Namespace, data: Path) -> list[Side]:
    sides: list[Side] = [
        FelixSide(FELIX, options.programs, "tcp", data),
        FelixSide(FELIX_UDP, options.programs, "udp", data, loads=("throughput",)),
    ]
    sides += [
        FelixSide(with_codec(FELIX, codec), options.programs, "tcp", data, ("throughput",), codec) for codec in CODECS[FELIX]
    ]
    if options.baseline:
        sides.append(FelixSide(BASELINE, options.baseline, "tcp", data))
    return sides


def run_once(side: Side, brokers: int, load: Load, times: Times) -> Sample:
    try:
        return side.measure(brokers, load, times)
    except RunError as error:
        say(f"{side.name}, {brokers_text(brokers)}, {load}: {error}")
        return Sample(failure=str(error))


def take_round(sides: Mapping[str, Callable[[], Sample]], cold_runs_max: int, data: Path) -> Iterator[tuple[str, Sample]]:
    """Each side runs until it has a warm run, in random order, so that a slow phase of the machine affects all of them."""

    def settled(side: str) -> Sample:
        settle(data)
        return sides[side]()

    for side in random.sample(list(sides), len(sides)):
        yield side, first_warm(partial(settled, side), cold_runs_max)


def take_turns(sides: list[Side], form: Form, data: Path) -> Iterator[Run]:
    """A run that fails is kept and not repeated, because that would hide a loss."""
    for number in range(form.rounds):
        say(f"round {number + 1} of {form.rounds}")
        for load, brokers in product(form.times, BROKERS):
            runs = {side.name: partial(run_once, side, brokers, load, form.times[load]) for side in sides if load in side.loads}
            for name, sample in take_round(runs, form.cold_runs_max, data):
                yield Run(name, brokers, load, number, sample)


def measure(options: argparse.Namespace) -> Results:
    tools, form = Tools(options.java, options.jars), FORMS[options.form]
    if options.only_listener:
        form = listener_form(form)
    if options.warm_up is not None:
        form = replace(form, warm_up_limit=options.warm_up)
    setup = setup_of(options, tools)
    with TemporaryDirectory(prefix="felix-kafka-", dir=options.data_dir) as folder, ExitStack() as cleanup:
        data = Path(folder).resolve()
        events = data / "events.json"
        events.write_text(output_of([options.programs / "felix-bench", "events"]))
        clusters = {KAFKA_SYNCED: Cluster(tools, options.client, data / "synced", 9100, is_synced=True, events=events)}
        sides: list[Side] = []
        if not options.only_listener:
            clusters[KAFKA_DEFAULT] = Cluster(tools, options.client, data / "default", 9200, is_synced=False, events=events)
            sides = felix_sides(options, data)
        kafkas, notes = kafka_sides(clusters, form, data, cleanup)
        listeners, more_notes = listener_sides(Listener(options.programs, options.client, data, events), form)
        return Results(setup, notes + more_notes, list(take_turns([*sides, *listeners, *kafkas], form, data)))


def main(compare: Callable[[argparse.Namespace], Results], add_options: AddOptions = lambda _: None) -> int:
    options = read_options(add_options)
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    try:
        results = compare(options)
    except RunError as error:
        sys.exit(f"compare: {error}")
    except KeyboardInterrupt:
        return 130
    options.results.write_text(results.to_json())
    say(f"written: {options.results}")
    print(markdown.report(results), end="")
    return 1 if results.refusals() else 0


if __name__ == "__main__":
    sys.exit(main(measure))
