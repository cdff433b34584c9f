"""Tests the plan of the comparison with many shards, and what it concludes from made-up results."""

import math
from dataclasses import replace

import pytest

import markdown
from counts import BUCKETS_SCALE, Counts, Windows
from results import LOAD_OF, Figure, Results, Run, Sample, Setup
from wide_plan import (
    CLIENTS,
    IN_FLIGHT_BYTES,
    OWN,
    REPLICAS,
    ROWS,
    SHAPE,
    WIDE_FORMS,
    HalfRates,
    WideSide,
    needs_warming,
    retention_bytes,
    rival,
    turns,
)
from wide_targets import targets

# Of Felix with one shard, Felix with many, and Kafka.
FIGURES: dict[Figure, tuple[float, float, float]] = {
    "records_per_second": (50_000, 40_000, 80_000),
    "low_rate_p50_microseconds": (1000, 3000, 0),
    "half_rate_p99_microseconds": (0, 20_000, 80_000),
    "half_rate_ack_p99_microseconds": (0, 10_000, 50_000),
    "backlog_ack_p99_microseconds": (0, 15_000, 200_000),
    "backlog_records_per_second": (0, 90_000, 60_000),
}


def made_up_wide(*clients: str) -> Results:
    """All figures grow with the round, so only runs of the same round give the ratios above."""
    runs = []
    for number in range(3):
        for turn in turns(clients, SHAPE.shards, number):
            column = 2 if turn.side.system == "Kafka" else int(turn.side.shards > 1)
            for load in turn.loads:
                figures = {name: row[column] * (number + 1) / 2 for name, row in FIGURES.items() if LOAD_OF[name] == load}
                runs.append(Run(turn.side.name(), REPLICAS, load, number, Sample(figures)))
    return Results(Setup("default", 3, "0.7.0", None, "4.4.0", "Java", "2 cores", SHAPE), [], runs)


def ratios(results: Results, client: str) -> list[float | None]:
    return [one.ratio.median if (one := target.measured[client]) else None for target in targets(results, SHAPE.shards)]


@pytest.mark.parametrize("client", CLIENTS)
def test_each_client_alone_gets_all_its_ratios(client: str) -> None:
    results = Results.from_json(made_up_wide(client).to_json())
    assert ratios(results, client) == ([0.8, 0.5, None, 3, 0.25, 1.5] if client == OWN else [0.8, None, 0.5, None, 0.25, 1.5])
    report = markdown.report(results)
    assert "| 0.50× (0.50–0.50×), **missed** |" in report
    assert "| 0.25× (0.25–0.25×) |" in report


def test_an_interrupted_comparison_has_the_pairs_that_are_complete() -> None:
    whole = made_up_wide("java")
    assert "0.80× (0.80–0.80×), pairs: 2" in markdown.report(replace(whole, runs=whole.runs[:-1]))


def test_a_kafka_that_was_mostly_cold_gives_no_ratio() -> None:
    warm = made_up_wide("java")
    runs = [
        replace(run, sample=replace(run.sample, jit_share=0.5)) if run.side.startswith("Kafka") and run.round < 2 else run
        for run in warm.runs
    ]
    assert ratios(replace(warm, runs=runs), "java") == [0.8, None, None, None, None, 1.5]


def test_each_row_is_divided_by_the_same_row_of_the_baseline() -> None:
    rates = {"wide": (300, 100), "held-wide": (60, 120)}
    runs = [
        Run(side.name(), REPLICAS, "highest rate", 0, Sample({"records_per_second": rate}))
        for name, pair in rates.items()
        for side, rate in zip(ROWS[name].sides(SHAPE.shards), pair, strict=True)
    ]
    report = markdown.report(Results(replace(made_up_wide().setup, baseline="0.7.0"), [], runs))
    assert "| 100 shards: records a second | 300 | 100 | 3.00× (3.00–3.00×) |  |" in report
    assert "| 0.50× (0.50–0.50×) | ≥ 0.5 |" in report


def test_only_a_cold_kafka_warms_up_beyond_the_limit() -> None:
    assert [needs_warming([share, share], 99, 100) for share in (0.01, 0.05, 0.2)] == [False, True, True]
    assert [needs_warming([share, share], 101, 100) for share in (0.01, 0.05, 0.2)] == [False, False, True]
    assert not needs_warming([0.2], 201, 100)


@pytest.mark.parametrize("form", WIDE_FORMS)
def test_retention_keeps_the_records_in_flight_and_the_backlog(form: str) -> None:
    shape = WIDE_FORMS[form].shape
    assert retention_bytes(shape, 1) > IN_FLIGHT_BYTES
    assert retention_bytes(shape, shape.shards) * shape.shards > (shape.backlog_mib << 20) + IN_FLIGHT_BYTES


def test_both_systems_get_the_same_half_rate_in_either_order() -> None:
    rates = HalfRates()
    for number, (highest, expected) in enumerate([(1000, 500), (3000, 500), (4000, 1500)]):
        for turn in turns(list(CLIENTS), SHAPE.shards, number):
            rates.note(turn.side, highest if turn.side == rival(turn.side.client, SHAPE.shards) else 7)
            if "half rate" in turn.loads:
                assert rates.fix(turn.side, number) == expected
    assert HalfRates().fix(WideSide("Felix", OWN, SHAPE.shards), 0) is None


def test_only_the_records_within_the_windows_count() -> None:
    def reading(seconds: float, by_microseconds: dict[int, int]) -> Counts:
        histogram = [0] * 1000
        for microseconds, count in by_microseconds.items():
            histogram[int(BUCKETS_SCALE * math.log(microseconds))] = count
        return Counts(seconds, 0, sum(histogram), 0, histogram, [])

    first = (reading(0, {}), reading(1, {100: 90, 5000: 1, 70_000: 1}))
    second = (reading(5, {100: 90, 5000: 1, 70_000: 50}), reading(6, {100: 98, 5000: 1, 70_000: 50}))
    seen = Windows([first, second])
    assert (seen.delivery_rate(), seen.ack_rate()) == (50, 50)
    assert seen.p99_microseconds("acks") == pytest.approx(5000, rel=0.011)
