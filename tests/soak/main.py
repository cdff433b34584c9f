"""Runs the loads on three brokers, and writes samples.jsonl and the brokers' logs to a folder. report.py judges the samples."""

import argparse
import re
import signal
import tempfile
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import main_load
import reference
import side_loads
from brokers import DEADLINE_SECONDS, Brokers
from clients import felix_program
from periods import SIXTHS
from pods import MIB, disk_bytes, limited_brokers, usage
from processes import RunError
from samples import Recorder
from scene import Scene
from stream_codecs import metrics
from verdict import MAX_DATA_GB

SAMPLE_SECONDS = 5
LEAST_SAMPLES = 60


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--results", type=Path, required=True, help="the folder for samples and logs")
    parser.add_argument("--minutes", type=positive, default=60, help="the length of the run")
    parser.add_argument("--rate", type=positive, help="records a second, in place of half of the highest rate")
    parser.add_argument("--retention-mib", type=positive, default=16, help="what each shard of the main load keeps")
    parser.add_argument("--data-dir", type=Path, default=Path("/var/tmp"), help=f"a folder on a disk with {MAX_DATA_GB} GB free")
    return parser.parse_args()


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError("give a whole number above 0")
    return int(text)


def main() -> None:
    options = arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    results, seconds = options.results.resolve(), 60 * options.minutes
    with tempfile.TemporaryDirectory(prefix="felix-soak-", dir=options.data_dir.resolve()) as folder:
        # The logs outlive the data.
        for log in ("1.log", "2.log", "3.log"):
            Path(folder, log).symlink_to(results / log)
        with limited_brokers(felix_program("felix-broker"), Path(folder)) as brokers:
            main_load.create_stream(brokers, options.retention_mib * MIB)
            highest = 0 if options.rate else main_load.highest_rate(brokers)
            rate = options.rate or highest // 2
            with (results / "samples.jsonl").open("x") as file:
                soak(brokers, Recorder(file, seconds, rate, highest or None), seconds, rate, results)


def soak(brokers: Brokers, recorder: Recorder, seconds: float, rate: int, results: Path) -> None:
    ending = threading.Event()
    loads: dict[str, Callable[[Scene], None]] = {load.__name__: load for load in side_loads.ALL}
    loads["main load"] = partial(main_load.hold, rate)
    threads = [
        threading.Thread(target=Scene(name, brokers, recorder, seconds, ending).run, args=[load], name=name, daemon=True)
        for name, load in loads.items()
    ]
    for thread in threads:
        thread.start()
    try:
        for sixth in range(1, SIXTHS + 1):
            print(f"sixth {sixth} begins, at {rate:,} records a second", flush=True)
            while recorder.now() < seconds * sixth / SIXTHS:
                sample(brokers, recorder)
                time.sleep(min(SAMPLE_SECONDS, seconds / LEAST_SAMPLES))
            keep_metrics(brokers, recorder, results, sixth)
    except RunError as error:
        recorder.fail("the run", error)
        return
    finally:
        ending.set()
    deadline = time.monotonic() + DEADLINE_SECONDS
    for thread in threads:
        thread.join(deadline - time.monotonic())
        if thread.is_alive():
            recorder.fail(thread.name, RunError(f"it has not ended within {DEADLINE_SECONDS} s"))
    for number in brokers.numbers:
        # A task that panics may leave its broker running.
        if panic := re.search(r".*panicked.*", (results / f"{number}.log").read_text()):
            recorder.fail(f"broker {number}", RunError(panic[0]))
    recorder.end()


def sample(brokers: Brokers, recorder: Recorder) -> None:
    """Raises the only two failures that end a run: a broker has ended, or the data is too large."""
    data_bytes: float = disk_bytes(brokers.folder / side_loads.STORE)
    for number in brokers.numbers:
        used = usage(brokers, number)
        recorder.sample(f"broker {number}", **used)
        data_bytes += used["disk_mib"] * MIB
    recorder.sample("all", data_gb=data_bytes / 1e9, **reference.measure(brokers.folder / "reference"))
    if data_bytes / 1e9 >= MAX_DATA_GB:
        raise RunError("it ends early, so that the disk does not fill")


def keep_metrics(brokers: Brokers, recorder: Recorder, results: Path, sixth: int) -> None:
    """If something creeps, they show which stream or which share of the memory it is."""
    for number in brokers.numbers:
        try:
            (results / f"{number}-sixth-{sixth}.metrics").write_text(metrics(brokers, number))
        except Exception as error:
            recorder.fail(f"the metrics of broker {number}", error)


if __name__ == "__main__":
    main()
