"""Result lines of every kind for the test of the page. Every figure is made up by a formula, and the lines say so."""

from collections.abc import Iterator
from typing import Any

Line = dict[str, Any]

NOTE = "Test data: every figure on this page is made up."
TRIALS = {1: 1.0, 2: 0.9, 3: 1.07}
# How fast a system is, and whether it has encryption, acks and no loss.
SYSTEMS = {
    "felix": (1.0, (True, True, True)),
    "nats": (0.7, (True, False, False)),
    "zmq-ipc": (1.5, (False, False, False)),
    "zmq-tcp": (1.2, (False, False, False)),
    "channels": (2.4, (False, False, True)),
}
CLASSES = {"memory": 1.0, "durable": 0.4, "quorum": 0.15}
SWEEPS = {
    "payload": [64, 1024, 4096, 65536, 262144, 1048576],
    "rate": [1000, 2000, 3000, 4000, 5000, 6000],
    "requests": [1, 2, 5, 10, 25, 50, 100, 200, 400],
    "publishers": [1, 2, 4, 8, 12],
    "fan-in": [1, 2, 4, 8, 16, 32, 64],
    "topics": [1, 10, 100],
    "work": [1, 2, 8, 32],
    "outstanding": [1, 4, 16, 64, 256, 1024, 4096],
    "shapes": [256, 4096, 65536],
}
# The first sweep's point where Felix's trials are invalid, and where those of NATS fail.
INVALID_AT, FAILED_AT = 4096, 1048576


def header(kind: str, session: str) -> Line:
    environment = {
        "kernel": "0.0.0-test",
        "cpus": 2,
        "cpuModel": "made-up processor",
        "node": "a-node-with-a-very-long-name-0123456789abcdef0123456789abcdef.example.invalid",
        "nodes": ["node-1", "node-2"],
        "sharedNodeWithBroker": True,
        "memoryLimitBytes": 1 << 30,
        "udpReceiveGrantedBytes": 212992,
        "udpSendGrantedBytes": 8 << 20,
        "mtu": 1452,
        "profile": "release",
    }
    tool = {"version": "0.0.0", "commit": "test-data"}
    return {
        "schema": 1,
        "kind": kind,
        "session": session,
        "startedAt": "2000-01-01T12:00:00Z",
        "tool": tool,
        "environment": environment,
    }


def sweep_figures(sweep: str, x: int, speed: float) -> Line:
    size = x if sweep in ("payload", "shapes") else 65536 if sweep == "publishers" else 256
    rate = speed / (1e-6 + size / 1e9) * (1 if size == x else x / (x + 3))
    backlog = sweep == "rate" and x > 3400 * speed
    if sweep == "rate":
        rate = 500 * min(x, 3400 * speed)
    p50 = (x * 5e4 if backlog else 1e5 + x * 500) / speed
    if sweep == "outstanding":
        p50 = x / rate * 1e9
    return {
        "recordsPerSecond": rate,
        "bytesPerSecond": rate * size,
        "p50Nanoseconds": p50,
        "p99Nanoseconds": 2 * p50,
        "p999Nanoseconds": 3 * p50,
        "ackP50Nanoseconds": p50,
        "ackP99Nanoseconds": 2 * p50,
        "littleNanoseconds": 1.3 * p50,
        "workerDeviationOverMean": 0 if speed > 1.07 else (x - 1) / 400 / speed,
        "cpuNanosecondsPerRecord": (900 + 40 * x) / speed,
        "backlog": backlog,
    }


def curves(sweep: str) -> list[tuple[str, str, str, float]]:
    """System, class, series and speed."""
    if sweep == "outstanding":
        return [("felix", name, name, speed) for name, speed in CLASSES.items()]
    if sweep == "shapes":
        batches = {"single": 0.3, "batches of 64": 1.0}.items()
        return [("felix", name, f"{name}, {how}", speed * gain) for name, speed in CLASSES.items() for how, gain in batches]
    return [(system, "memory", "", speed) for system, (speed, _) in SYSTEMS.items()]


def sweeps() -> Iterator[Line]:
    for sweep, values in SWEEPS.items():
        for system, stream_class, series, speed in curves(sweep):
            promises = dict(zip(("encryption", "acknowledgement", "noLoss"), SYSTEMS[system][1], strict=True))
            for x, trial in ((x, trial) for x in values for trial in TRIALS):
                place = (sweep, system, x)
                yield {
                    **header("sweep", "made-up-sweeps"),
                    **{"sweep": sweep, "series": series, "x": x, "xLabel": "", "system": system, "promises": promises},
                    **{"class": stream_class, "brokers": 3 if stream_class == "quorum" else 1, "trial": trial, "seconds": 1},
                    **sweep_figures(sweep, x, speed * TRIALS[trial]),
                    "invalid": "the generator was late" if place == ("payload", "felix", INVALID_AT) else None,
                    "failure": "1,300 records were lost" if place == ("payload", "nats", FAILED_AT) else None,
                    "warnings": ["the run is smaller than the buffers"] if place == ("fan-in", "felix", 8) else [],
                }


def row(size: int, fanout: int, batch: int, trial: int) -> Line:
    p50 = int((20_000 + 4 * size + 5_000 * fanout) * TRIALS[trial])
    rate = int(fanout**0.4 / (1e-6 + size / 1e9) * TRIALS[trial])
    workload = {"warmupRecords": 1, "valueBytes": size, "subscriberConnections": fanout, "pacing": "ack", "policy": "block"}
    result = {
        **{"payloadBytes": size, "fanout": fanout, "batch": batch, "records": 10_000, "passed": True},
        **{"p50Nanoseconds": p50, "p99Nanoseconds": 2 * p50, "p999Nanoseconds": 4 * p50},
        **{"deliveredPerSecond": rate, "deliveredBytesPerSecond": rate * size, "publishedPerSecond": rate},
        **dict.fromkeys(("dropped", "lost", "duplicates", "reordered"), 0),
    }
    detail = {
        **dict.fromkeys(("windowNanoseconds", "publishNanoseconds", "deliveredRecords", "corrupt", "lostPackets"), 0),
        **{"maxNanoseconds": 9 * p50, "meanNanoseconds": p50, "deliveredPerSubscriberPerSecond": rate // fanout},
        **{"cpuNanoseconds": 1, "cpuNanosecondsPerGigabyte": 10**18 // (rate * size), "warnings": []},
        "percentiles": [(0.5, p50), (0.9, p50 * 5 // 4), (0.99, 2 * p50), (0.999, 4 * p50), (0.9999, 7 * p50)],
    }
    line = {"target": "embedded", "workload": workload, "result": result, "detail": detail, "trial": trial}
    return header("latency", "made-up-matrix") | line


def matrix() -> Iterator[Line]:
    for trial in TRIALS:
        yield from (row(size, fanout, batch, trial) for batch in (1, 64) for size in (32, 1024, 4096) for fanout in (1, 10))


def comparisons() -> Iterator[Line]:
    for section, size, ratio in [
        ("memory", 64, 3.0),
        ("memory", 256, 1.02),
        ("memory", 512, 0.6),
        ("durable", 64, 12),
        ("durable", 256, 0),
    ]:
        measured = {"felix": 1e8 * ratio, "other": 1e8, "ratio": ratio, "low": 0.9 * ratio, "high": 1.15 * ratio, "pairs": 7}
        yield {
            **header("comparison", "made-up-pairs"),
            **{"name": f"{section}/{size}", "section": section, "workload": f"batches of 64 records of {size} B, 10 subscribers"},
            **{"figure": "throughput", "against": "a made-up system", "unit": "bytesPerSecond", "mtu": 1500, "bound": 1.0},
            "differs": "The other system does not acknowledge, and disconnects a subscriber that is too slow. <b>No markup.</b>",
            "measured": measured | {"ways": [("its best way", 1e8), ("another way", 5e7)]} if ratio else None,
            "failure": None if ratio else "the server did not start",
            "warnings": [],
        }


def earlier_commits() -> Iterator[Line]:
    """The history of one row, with a change of the machine in it."""
    for commit, trial in ((commit, trial) for commit in range(12) for trial in TRIALS):
        line: Line = row(32, 1, 1, trial) | {"session": f"made-up-{commit}", "startedAt": f"1999-12-{commit + 1:02}T12:00:00Z"}
        line["tool"]["commit"] = f"test{commit:03}"
        line["environment"]["cpus"] = 4 if commit < 5 else 2
        line["result"]["p50Nanoseconds"] += commit % 4 * 2_000
        yield line


def changes() -> Iterator[Line]:
    for figure, ratio, verdict in [("rate", 1.0, "noDifferenceSeen"), ("p99", 0.8, "better"), ("brokerCpu", 1.2, "worse")]:
        measured = {"baseline": 1e5, "candidate": 1e5 * ratio, "ratio": ratio, "interval": [0.97 * ratio, 1.03 * ratio]}
        yield {
            **header("change", "made-up-change"),
            **{"baseline": "0.0.0 (test-before)", "candidate": "0.0.0 (test-data)", "case": "made-up", "figure": figure},
            **{"pairs": 20, "measured": measured | {"confidence": 0.99, "welchP": 0.01}, "verdict": verdict, "remarks": []},
        }


def lines() -> list[Line]:
    return [*earlier_commits(), *changes(), *matrix(), *sweeps(), *comparisons()]
