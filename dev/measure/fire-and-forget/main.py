"""main.py PROGRAMS NATS_SERVER runs interleaved pairs with Felix and NATS, and times single calls from Python."""

import logging
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import felix
from publisher import VALUE

from brokers import Brokers, free_ports, running, wait_for
from processes import Command, output_of, started

PAIRS = 7
CALLS = 20_000


def rate(program: Path, publisher: Command, target: Command) -> float:
    with started([*publisher, *target], subprocess.DEVNULL, subprocess.DEVNULL):
        return float(output_of([program, "receive", *target]))


def compare(language: str, program: Path, publisher: Command, ours: Command, theirs: Command) -> None:
    pairs = [(rate(program, publisher, ours), rate(program, publisher, theirs)) for _ in range(PAIRS)]
    ratios = [one / other for one, other in pairs]
    of_felix, of_nats = (statistics.median(rates) for rates in zip(*pairs, strict=True))
    ratio = f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
    print(f"| records a second, from {language} | {of_felix:,.0f} | {of_nats:,.0f} | {ratio} | ≥ 2 |", flush=True)


def time_calls(what: str, brokers: Brokers, pause: float) -> None:
    """With a pause, each call finds the client's thread asleep, and has to wake it."""
    times = []
    with felix.Client(brokers.address(1, "quic"), ca_file=brokers.ca, connect_in_background=True) as client:
        publisher = client.fire_and_forget("logs")
        for _ in range(CALLS if pause else 50 * CALLS):
            begun = time.perf_counter_ns()
            publisher.send(VALUE)
            times.append(time.perf_counter_ns() - begun)
            if pause:
                time.sleep(pause)
        publisher.close(0)
    print(f"| p99 of a call from Python, {what} | {statistics.quantiles(times, n=100)[-1] / 1000:.1f} µs | | | ≤ 20 µs |")


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def main(programs: Path, nats_server: Path) -> None:
    logging.getLogger("felix").setLevel(logging.ERROR)
    program, (port,) = programs / "felix-bench-fire-and-forget", free_ports("127.0.0.1", 1)
    nats: Command = [nats_server, "--addr", "127.0.0.1", "--port", str(port)]
    with (
        tempfile.TemporaryDirectory() as folder,
        running(programs / "felix-broker", Path(folder), 1) as brokers,
        started(nats, subprocess.DEVNULL, subprocess.DEVNULL),
    ):
        wait_for("NATS", lambda: is_listening(port))
        brokers.create_stream("logs", {"class": "memory"})
        ours: Command = [brokers.address(1, "quic"), brokers.ca]
        theirs: Command = [f"127.0.0.1:{port}"]
        print("| | Felix | NATS | ratio | target |\n|---|--:|--:|--:|--:|")
        compare("Rust", program, [program, "publish"], ours, theirs)
        compare("Python", program, [sys.executable, Path(__file__).with_name("publisher.py")], ours, theirs)
        time_calls("in a loop", brokers, 0)
        time_calls("one each 0.5 ms", brokers, 0.0005)
        brokers.kill(1)
        time_calls("in a loop without a broker", brokers, 0)


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
