"""Publishers saturate one quorum shard. Each kind of reader joins them for a window, between two windows without it.

Then a lone publisher writes to another stream of the same broker, one record at a time, while the first stream is replayed.
"""

import argparse
import sys
import time
from collections.abc import Sequence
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
SPEC: dict[str, object] = {"class": "quorum", "retention": {"bytes": RETENTION_BYTES}}
FLOOD = ("--pattern=keyed", "--publishers=4", "--own-connections", f"--payload={RECORD_BYTES}")
LONE_PUBLISHERS = {"one publisher of 512 KiB": 512 << 10, "one publisher of 1 KiB": 1 << 10}
ROUNDS = 3


@dataclass(frozen=True)
class Case:
    name: str
    # The part of their rate that the publishers must keep. Two windows differ by a sixth without any reason.
    least_ratio: float
    # Whether the broker may make the publishers wait at all. Unlike the rate, that has no noise.
    may_hold_back: bool = True
    readers: int = 1
    # What a reader waits after each response.
    pause_seconds: float = 0
    seconds_per_record: float = 0
    has_stopped: bool = False


CASES = (
    Case("a slow reader", 0.85, may_hold_back=False, pause_seconds=0.2),
    Case("a reader on a link of 50 MB/s", 0.8, seconds_per_record=RECORD_BYTES / 50e6),
    Case("a stopped reader", 0.85, may_hold_back=False, has_stopped=True),
    Case("a reader that catches up", 0.5),
    Case("twenty that replay", 0.5, readers=20),
)


@dataclass(frozen=True)
class Window:
    """All figures are for one second."""

    published: float
    publishers_waited: float
    readers_waited: float


def metric(brokers: Brokers, name: str) -> float:
    """The value at the leader; 0 for a metric that an older broker lacks."""
    address = brokers.address(brokers.leader(STREAM), "metrics")
    with build_opener(ProxyHandler({})).open(f"http://{address}/metrics") as page:
        return sum(float(line.split()[1]) for line in page.read().decode().splitlines() if line.startswith(f"{name} "))


def watch(brokers: Brokers, seconds: float) -> Window:
    def counters() -> list[float]:
        names = (
            "felix_publish_records_total",
            "felix_publish_held_back_seconds_total",
            "felix_subscribe_held_back_seconds_total",
        )
        return [*(metric(brokers, name) for name in names), time.monotonic()]

    first = counters()
    time.sleep(seconds)
    records, publishers, readers, elapsed = (after - before for before, after in zip(first, counters(), strict=True))
    if not records:
        raise RunError("nothing was published in a window")
    return Window(records / elapsed, publishers / elapsed, readers / elapsed)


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


def publishers(bench: Path, brokers: Brokers, stream: str, load: Sequence[str]) -> Command:
    """They have a subscriber of their own, which checks the records and never falls behind."""
    where = [f"--address={brokers.address(1, 'quic')}", f"--ca={brokers.ca}", f"--stream={stream}", "--write-into-stream"]
    return [bench, "case", "--target=felix", "--transport=auto", *where, *load, "--seconds=600"]


def create_beside(brokers: Brokers) -> str:
    """Creates streams until one has the leader of the stream that is read."""
    for number in range(2 * len(brokers.numbers)):
        brokers.create_stream(name := f"beside-{number}", SPEC)
        if brokers.leader(name) == brokers.leader(STREAM):
            return name
    raise RunError("no second stream has the same leader")


def compare(brokers: Brokers, case: Case, seconds: float) -> bool:
    """Prints a row with the round of the median ratio, and returns whether the publishers have kept enough."""
    rounds, after = [], watch(brokers, seconds)
    for _ in range(ROUNDS):
        before, (window, read_rate), after = after, beside(brokers, case, seconds), watch(brokers, seconds)
        alone = (before.published + after.published) / 2
        rounds.append((window.published / alone, alone, window, read_rate))
    rounds.sort(key=lambda measured: measured[0])
    ratio, alone, window, read_rate = rounds[ROUNDS // 2]
    cells = [case.name, f"{alone:,.0f}", f"{ratio:.2f} ({rounds[0][0]:.2f} to {rounds[-1][0]:.2f})", f"{case.least_ratio:.2f}"]
    cells += [f"{read_rate:,.0f}", f"{window.publishers_waited:.2f}", f"{window.readers_waited:.2f}"]
    print("|", " | ".join(cells), "|", flush=True)
    has_held_back = any(window.publishers_waited for _, _, window, _ in rounds)
    return ratio >= case.least_ratio and (case.may_hold_back or not has_held_back)


def compare_all(bench: Path, brokers: Brokers, seconds: float) -> bool:
    brokers.create_stream(STREAM, SPEC)
    print("| publishers beside | alone, records/s | ratio | least | read, records/s | publishers wait, s/s | readers wait |")
    print("|---|--:|--:|--:|--:|--:|--:|")
    with started(publishers(bench, brokers, STREAM, FLOOD), DEVNULL, sys.stderr):
        wait_for("the log to fill", lambda: metric(brokers, "felix_publish_bytes_total") > RETENTION_BYTES)
        verdicts = [compare(brokers, case, seconds) for case in CASES]
    other_stream = create_beside(brokers)
    for name, payload in LONE_PUBLISHERS.items():
        load = ["--outstanding=1", f"--payload={payload}"]
        with started(publishers(bench, brokers, other_stream, load), DEVNULL, sys.stderr):
            time.sleep(seconds)  # its warm-up
            case = Case(f"twenty that replay another stream: {name}", 0.5, readers=20)
            verdicts.append(compare(brokers, case, seconds))
    return all(verdicts)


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
        if not compare_all(options.programs / "felix-bench", brokers, options.seconds):
            raise RunError("the publishers have lost too much of their rate")


if __name__ == "__main__":
    try:
        main()
    except RunError as error:
        sys.exit(f"readers: {error}")
