"""The verdict on made-up hours."""

import io
import random
from collections.abc import Callable

import pytest

from samples import Recorder, Run, parse
from verdict import LAST, SECOND, judge, stolen_share

HOUR = 3600
# The mean and the standard deviation of each measure.
STEADY = {
    "memory_mib": (400, 10),
    "files": (300, 5),
    "threads": (20, 1),
    "disk_mib": (2000, 30),
    "p99_ms": (100, 25),
    "rate": (10_000, 100),
    "data_gb": (7, 0),
    "rounds": (1, 0),
    "untrimmed_shards": (0, 0),
}


def hour(seed: int = 0, **additions: Callable[[float], float]) -> Run:
    chance = random.Random(seed)
    run = Run(HOUR, 10_000, has_ended=True)
    for name, (mean, deviation) in STEADY.items():
        added = additions.get(name, lambda _: 0)
        run.series[name] = {"it": [(at, chance.gauss(mean, deviation) + added(at)) for at in range(0, HOUR, 5)]}
    return run


def test_noise_passes() -> None:
    assert [seed for seed in range(50) if judge(hour(seed)).complaints] == []


@pytest.mark.parametrize(
    ("name", "in_an_hour"), [("memory_mib", 24), ("files", 12), ("threads", 3), ("disk_mib", 70), ("p99_ms", 60)]
)
def test_a_leak_that_stays_within_the_scatter_of_single_samples_fails(name: str, in_an_hour: float) -> None:
    for seed in range(10):
        (complaint,) = judge(hour(seed, **{name: lambda at: in_an_hour * at / HOUR})).complaints
        assert "has become worse" in complaint


def test_a_warm_up_a_fall_a_sawtooth_and_one_stall_pass() -> None:
    run = hour(
        memory_mib=lambda at: min(at, 600),
        files=lambda at: -at / 60,
        disk_mib=lambda at: at % 460,
        p99_ms=lambda at: 5000 * (at == 3300),
    )
    assert judge(run).complaints == []


@pytest.mark.parametrize(
    ("name", "added", "expected"),
    [
        pytest.param("p99_ms", lambda at: 5000 * (at == 900) + at / 36, "worse in p99", id="an early stall hides nothing"),
        pytest.param("p99_ms", lambda at: 1000 * (at > 2000 and at % 120 == 0), "worse in p99", id="stalls become regular"),
        pytest.param("memory_mib", lambda at: max(0, at - 3400), "worse in memory", id="a late rise"),
        ("data_gb", lambda at: 13 * (at == 100), "below 20 GB"),
        ("rate", lambda at: -1000 * (at >= 3000), "records a second in sixth 6"),
        ("untrimmed_shards", lambda at: at < 700, "retention was not at work"),
    ],
)
def test_a_fault_is_named(name: str, added: Callable[[float], float], expected: str) -> None:
    (complaint,) = judge(hour(0, **{name: added})).complaints
    assert expected in complaint


@pytest.mark.parametrize(("name", "expected"), [("rounds", "no round"), ("p99_ms", "too few"), ("rate", "delivered 0")])
def test_samples_that_end_early_or_are_missing_fail(name: str, expected: str) -> None:
    run = hour()
    del run.series[name]["it"][600:]
    (complaint,) = judge(run).complaints
    assert expected in complaint
    del run.series[name]
    assert judge(run).complaints == [f"there is no sample of {name}"]


def test_each_sixth_has_its_own_steal_time() -> None:
    run = hour()
    run.series["stolen_seconds"] = {"all": [(at, 50 + max(0, at - 1800) / 4) for at in range(0, HOUR, 5)]}
    assert [stolen_share(run, sixth) for sixth in (SECOND, LAST)] == [0, 0.25]


def test_the_file_keeps_samples_and_failures_and_shows_that_it_was_cut_off() -> None:
    file = io.StringIO()
    recorder = Recorder(file, HOUR, 5, 10)
    recorder.fail("backups", ValueError("a record is lost"))
    recorder.sample("broker 1", files=7)
    recorder.end()
    run = parse(io.StringIO(file.getvalue()))
    assert (run.seconds, run.rate, run.highest_rate, run.has_ended) == (HOUR, 5, 10, True)
    assert [value for _, value in run.series["files"]["broker 1"]] == [7]
    assert "backups: ValueError: a record is lost" in judge(run).complaints[0]
    assert "the run has not reached its end" in judge(parse(io.StringIO(file.getvalue()[:-5]))).complaints
