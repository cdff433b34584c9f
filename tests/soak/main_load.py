"""Keyed records of 1 KiB on a quorum stream of 100 shards. `felix-bench case` sends them, and verifies each delivery."""

import json
from statistics import median
from typing import Any

from brokers import Brokers
from clients import felix_program
from processes import RunError, output_of
from scene import Scene

STREAM = "wide"
SHARDS = 100
SHAPE = ("--pattern=keyed", "--payload=1024", "--publishers=4", "--own-connections", "--fanout=4", "--transport=auto")
# The start of new clients must not decide the p99.
WARMUP_SHARE = 0.15
PROBE_SECONDS = 10
PROBES = 3
MAX_FILLING_PROBES = 12
# A case gives one p99, so the load is a series of cases. Each block of the verdict gets about one.
WINDOW_SHARE_OF_RUN = 1 / 80
MAX_WINDOW_SECONDS = 45


def create_stream(brokers: Brokers, retention_bytes: int) -> None:
    brokers.create_stream(STREAM, {"class": "quorum", "shards": SHARDS, "retention": {"bytes": retention_bytes}})


def untrimmed_shards(brokers: Brokers) -> int:
    """The shards of which retention has removed nothing yet."""
    return sum(shard["state"] == "open" and shard["firstOffset"] == 0 for shard in brokers.shards(STREAM))


def highest_rate(brokers: Brokers) -> int:
    """Fills the stream first, because a rate without retention at work would not last."""

    def probe(purpose: str) -> float:
        rate: float = case(brokers, PROBE_SECONDS)["deliveriesPerSecond"]
        print(f"{purpose}: {rate:,.0f} records a second", flush=True)
        return rate

    for _ in range(MAX_FILLING_PROBES):
        if untrimmed_shards(brokers):
            probe("filling the stream")
    return round(median(probe("the highest rate") for _ in range(PROBES)))


def hold(rate: int, scene: Scene) -> None:
    for _ in scene.rounds(0):
        result = case(scene.brokers, min(MAX_WINDOW_SECONDS, WINDOW_SHARE_OF_RUN * scene.seconds), f"--rate={rate}")
        scene.recorder.sample(
            scene.name,
            rate=result["deliveriesPerSecond"],
            p50_ms=result["p50Nanoseconds"] / 1e6,
            p99_ms=result["p99Nanoseconds"] / 1e6,
            delivered=result["delivered"],
            untrimmed_shards=untrimmed_shards(scene.brokers),
        )


def case(brokers: Brokers, seconds: float, *flags: str) -> Any:
    given = (f"--address={brokers.address(1, 'quic')}", f"--ca={brokers.ca}", f"--stream={STREAM}", "--write-into-stream")
    times = (f"--warmup={WARMUP_SHARE * seconds}", f"--seconds={seconds}")
    output = output_of([felix_program("felix-bench"), "case", "--target=felix", *SHAPE, *given, *times, *flags])
    result = json.loads(output.splitlines()[-1])
    if not result["verified"] or any(result["faults"].values()):
        raise RunError(f"felix-bench could not verify the deliveries: {result['faults']}")
    return result
