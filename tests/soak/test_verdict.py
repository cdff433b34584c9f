"""The verdict on made-up hours."""

import io
import random
from collections.abc import Callable

import pytest

from samples import Recorder, Run, parse
from verdict import judge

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
    "processor_us": (4000, 200),
    "sync_us": (3000, 500),
}
# By how much each counter grows in a second.
COUNTERS = {"cpu_seconds": 1, "written_bytes": 3e7, "stolen_seconds": 0.01}


def hour(seed: int = 0, **additions: Callable[[float], float]) -> Run:
    chance = random.Random(seed)
    run = Run(HOUR, 10_000, has_ended=True)
    for name, (mean, deviation) in STEADY.items():
        added = additions.get(name, lambda _: 0)
        run.series[name] = {"it": [(at, chance.gauss(mean, deviation) + added(at)) for at in range(0, HOUR, 5)]}
    for name, each_second in COUNTERS.items():
        added = additions.get(name, lambda _: 0)
        run.series[name] = {"it": [(at, each_second * at + added(at)) for at in range(0, HOUR, 5)]}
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


def during(sixth: int, added: float) -> Callable[[float], float]:
    return lambda at: added * (at // 600 == sixth)


def counted_during(sixth: int, each_second: float) -> Callable[[float], float]:
    return lambda at: each_second * min(max(at - 600 * sixth, 0), 600)


@pytest.mark.parametrize(
    "host",
    [{"processor_us": during(3, 1000)}, {"sync_us": during(3, 1000)}, {"stolen_seconds": counted_during(3, 0.2)}],
    ids=["processor", "disk", "steal"],
)
def test_a_dip_that_the_reference_shows_too_is_reported_as_the_hosts(host: dict[str, Callable[[float], float]]) -> None:
    verdict = judge(hour(0, rate=during(3, -1100), **host))
    assert verdict.complaints == []
    (finding,) = verdict.of_host
    assert "of 10,000 records a second in sixth 4; the reference took" in finding


@pytest.mark.parametrize(
    ("more", "expected"),
    [
        pytest.param({}, "does not explain", id="the brokers alone"),
        pytest.param({"sync_us": during(2, 1000)}, "does not explain", id="the host is slow at another time"),
        pytest.param({"sync_us": lambda at: 1000 * (at >= 1800)}, "does not explain", id="the brokers cope with it later"),
        pytest.param({"sync_us": lambda at: 1e6 * (at == 2000)}, "does not explain", id="one sync stalls"),
        pytest.param({"sync_us": during(3, 1000), "rate": during(3, -5000)}, "does not explain", id="the dip is deeper"),
        pytest.param({"sync_us": during(3, 1000), "cpu_seconds": counted_during(3, 0.5)}, "processor time", id="they spin"),
        pytest.param({"sync_us": during(3, 1000), "written_bytes": counted_during(3, 3e7)}, "wrote more", id="they write"),
        pytest.param({"sync_us": during(3, 1000), "rate": lambda _: -1100}, "no sixth", id="always"),
    ],
)
def test_any_other_dip_fails(more: dict[str, Callable[[float], float]], expected: str) -> None:
    verdict = judge(hour(0, **{"rate": during(3, -1100)} | more))
    assert verdict.of_host == []
    assert expected in verdict.complaints[0]


def test_a_slow_host_explains_the_p99_of_its_dip_and_no_leak() -> None:
    verdict = judge(hour(0, rate=during(5, -1100), sync_us=during(5, 1000), p99_ms=during(5, 900), files=during(5, 50)))
    assert verdict.complaints == ["it has become worse in open files"]
    assert verdict.of_host[1:] == ["it has become worse in p99, ms"]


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
