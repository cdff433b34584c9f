"""Tests what the table of targets concludes from made-up results, and when a row ends."""

from dataclasses import replace

import markdown
from results import Figure, Results, Run, Sample, Setup
from target_rows import FELIX, KAFKA, KAFKA_SECONDS, MOST_ROUNDS, ROWS, has_time_for_round
from wide_plan import SHAPE

# Of the sides that differ from 100.
RATES = {FELIX: 150, "JetStream with fast ingest": 120}


def made_up_targets() -> Results:
    """All figures grow with the round, so only runs of the same round give the ratios of `RATES`."""
    runs = []
    for row in ROWS:
        for number in range(3):
            for side in row.sides(number):
                figures: dict[Figure, float] = {line.figure: RATES.get(side, 100) * (number + 1) for line in row.lines}
                figures |= {line.divisor: 300 * (number + 1) for line in row.lines if line.divisor}
                runs.append(Run(row.side_name(side), row.brokers, row.load(), number, Sample(figures)))
    setup = Setup("short", 3, "0.8.0", "0.7.0", "4.4.0", "Java", "2 cores", SHAPE, [row.name for row in ROWS], "2.15.3")
    return Results(setup, [], runs)


def test_each_line_has_both_figures_the_ratio_and_the_target() -> None:
    report = markdown.report(Results.from_json(made_up_targets().to_json()))
    assert "| 300/s | 200/s | NATS with TLS | 1.50 (1.50–1.50) | 3 | ≥ 1.1 |" in report
    assert "| 300/s | 200/s | Felix 0.7.0 | 1.50 (1.50–1.50), **missed** | 3 | ≥ 3 |" in report
    assert "| 300 µs | 200 µs | Felix with one shard | 1.50 (1.50–1.50) | 3 | ≤ 2 |" in report
    assert "acknowledged | 300/s | 600/s | Felix | 0.50 (0.50–0.50), **missed** | 3 | ≥ 0.95 |" in report
    assert "| 300/s | 240/s | JetStream with fast ingest | 1.25 " in report


def test_a_failed_way_or_a_cold_kafka_costs_only_its_own_line() -> None:
    samples = {"sync-batches: JetStream": Sample(failure="it has ended"), "four: Kafka": Sample(jit_share=0.5)}
    whole = made_up_targets()
    report = markdown.report(replace(whole, runs=[replace(run, sample=samples.get(run.side, run.sample)) for run in whole.runs]))
    assert [line.split("`")[1] for line in report.splitlines() if "not measured" in line] == ["sync-batches", "four"]
    assert "it has ended" in report


def test_a_row_has_two_rounds_and_as_many_more_as_fit() -> None:
    assert has_time_for_round([10], -5)
    assert [has_time_for_round([10, 10], left) for left in (9, 11)] == [False, True]
    assert not has_time_for_round([1] * MOST_ROUNDS, 100)


def test_the_short_form_plans_12_minutes_and_3_without_kafka() -> None:
    assert KAFKA_SECONDS + sum(row.seconds for row in ROWS) < 12 * 60
    assert sum(row.seconds for row in ROWS if KAFKA not in row.sides()) < 3 * 60
