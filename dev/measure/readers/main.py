"""Publishers saturate one quorum shard. Each kind of reader joins them for a window, between two windows without it."""

import argparse
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from subprocess import DEVNULL
from tempfile import TemporaryDirectory
from urllib.request import ProxyHandler, build_opener

from brokers import Brokers, running, wait_for
from consumer import Consumer
from processes import Command, RunError, started

STREAM = "readers"
RECORD_BYTES = 1024
RETENTION_BYTES = 1 << 30


@dataclass(frozen=True)
class Case:
    name: str
    # The part of their rate that the publishers must keep. Two windows differ by a tenth without any reason.
    least_ratio: float
    readers: int = 1
    # What a reader waits after each response.
    pause_seconds: float = 0
    seconds_per_record: float = 0
    has_stopped: bool = False


CASES = (
    Case("a slow reader", 0.85, pause_seconds=0.2),
    Case("a reader on a link of 50 MB/s", 0.8, seconds_per_record=RECORD_BYTES / 50e6),
    Case("a stopped reader", 0.85, has_stopped=True),
    Case("a reader that catches up", 0.5),
    Case("twenty that replay", 0.5, readers=20),
)


@dataclass(frozen=True)
class Window:
    """All figures are for one second."""

    published: float
    held_back_seconds: float


def metric(brokers: Brokers, name: str) -> float:
    """The value at the leader; 0 for a metric that an older broker lacks."""
    address = brokers.address(brokers.leader(STREAM), "metrics")
    with build_opener(ProxyHandler({})).open(f"http://{address}/metrics") as page:
        return sum(float(line.split()[1]) for line in page.read().decode().splitlines() if line.startswith(f"{name} "))


def watch(brokers: Brokers, seconds: float) -> Window:
    def counters() -> list[float]:
        names = ("felix_publish_records_total", "felix_publish_held_back_seconds_total")
        return [*(metric(brokers, name) for name in names), time.monotonic()]

    first = counters()
    time.sleep(seconds)
    records, held_back, elapsed = (after - before for before, after in zip(first, counters(), strict=True))
    if not records:
        raise RunError("nothing was published in a window")
    return Window(records / elapsed, held_back / elapsed)


def read(address: str, case: Case, until: float) -> int:
    """Reads from the middle of the log, and again whenever it reaches either end. Returns the number of its records."""
    records = 0
    with closing(Consumer(address, STREAM)) as consumer:
        while time.monotonic() < until:
            offsets = consumer.offsets()
            offset = offsets[len(offsets) // 2]
            if case.has_stopped:
                consumer.send_fetch(offset)
                time.sleep(max(0, until - time.monotonic()))
            while time.monotonic() < until and offset in offsets and (following := consumer.fetch(offset)):
                records += following - offset
                time.sleep(case.pause_seconds + case.seconds_per_record * (following - offset))
                offset = following
    return records


def beside(brokers: Brokers, case: Case, seconds: float) -> tuple[Window, float]:
    """Also returns the records that all readers get in a second."""
    address, until = brokers.address(brokers.leader(STREAM)), time.monotonic() + seconds
    with ThreadPoolExecutor(case.readers) as threads:
        readers = [threads.submit(read, address, case, until) for _ in range(case.readers)]
        return watch(brokers, seconds), sum(reader.result() for reader in readers) / seconds


def publishers(bench: Path, brokers: Brokers) -> Command:
    """They have a subscriber of their own, which checks the records and never falls behind."""
    where = [f"--address={brokers.address(1, 'quic')}", f"--ca={brokers.ca}", f"--stream={STREAM}", "--write-into-stream"]
    load = ["--pattern=keyed", "--publishers=4", "--own-connections", f"--payload={RECORD_BYTES}", "--seconds=600"]
    return [bench, "case", "--target=felix", "--transport=auto", *where, *load]


def compare(brokers: Brokers, seconds: float) -> bool:
    """Prints the table, and returns whether the publishers have kept enough in each row."""
    print("| publishers beside | alone, records/s | beside | ratio | least | read, records/s | held back, s/s |")
    print("|---|--:|--:|--:|--:|--:|--:|")
    has_passed, after = True, watch(brokers, seconds)
    for case in CASES:
        before, (window, read_rate), after = after, beside(brokers, case, seconds), watch(brokers, seconds)
        alone = (before.published + after.published) / 2
        ratio = window.published / alone
        has_passed &= ratio >= case.least_ratio
        cells = [case.name, f"{alone:,.0f}", f"{window.published:,.0f}", f"{ratio:.2f}", f"{case.least_ratio:.2f}"]
        print("|", " | ".join([*cells, f"{read_rate:,.0f}", f"{window.held_back_seconds:.2f}"]), "|", flush=True)
    return has_passed


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--programs", type=Path, required=True)
    parser.add_argument("--seconds", type=float, default=5)
    parser.add_argument("--data-dir", type=Path, default=Path("/var/tmp"))
    options = parser.parse_args()
    with (
        TemporaryDirectory(prefix="felix-readers-", dir=options.data_dir) as folder,
        running(options.programs / "felix-broker", Path(folder), flags=["--kafka-plaintext"]) as brokers,
    ):
        brokers.create_stream(STREAM, {"class": "quorum", "retention": {"bytes": RETENTION_BYTES}})
        with started(publishers(options.programs / "felix-bench", brokers), DEVNULL, sys.stderr):
            wait_for("the log to fill", lambda: metric(brokers, "felix_publish_bytes_total") > RETENTION_BYTES)
            if not compare(brokers, options.seconds):
                raise RunError("the publishers have lost too much of their rate")


if __name__ == "__main__":
    try:
        main()
    except RunError as error:
        sys.exit(f"readers: {error}")
