"""Measures the table of targets, one row after another. `compare --targets` starts it."""

import argparse
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from measure import elapsed, main, say, settle, setup_of
from plan import first_warm
from processes import RunError, output_of
from real_kafka import Tools
from results import Results, Run, Sample
from target_rows import BASELINE, KAFKA, KAFKA_SECONDS, ROWS, TARGET_FORMS, Row, cells, has_time_for_round
from target_sides import Stage
from wide import saved

WITHOUT_KAFKA = "without-kafka"
# So often a run in which Kafka was cold is repeated.
COLD_RUNS_MAX = 2


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--nats-server", type=Path, required=True)
    parser.add_argument("--rows", type=lambda text: text.split(","))
    parser.add_argument("--rounds", type=int)


def choose_rows(options: argparse.Namespace) -> list[Row]:
    names = [row.name for row in ROWS]
    wanted = set(options.rows or names)
    if not wanted <= {*names, WITHOUT_KAFKA}:
        raise RunError(f"--rows takes some of {','.join(names)}, or {WITHOUT_KAFKA}")
    rows = [row for row in ROWS if row.name in wanted or (WITHOUT_KAFKA in wanted and KAFKA not in row.sides())]
    if not options.baseline and any(BASELINE in row.sides() for row in rows):
        raise RunError("the row fifty-baseline needs --baseline FOLDER; give that, or choose other rows with --rows")
    return rows


def take_turns(stage: Stage, row: Row, rounds: int | None, deadline: float, data: Path) -> Iterator[Run]:
    """The first failure ends the row and is kept, whatever its kind, so that the other rows are still measured."""
    round_seconds: list[float] = []
    side = row.sides()[-1]

    def run_of(sample: Sample) -> Run:
        figures = ", ".join(f"{name} {value:,.0f}" for name, value in sample.figures.items())
        say(f"{row.side_name(side)}: {sample.failure or figures}{' (cold)' if sample.is_cold() else ''}")
        return Run(row.side_name(side), row.brokers, row.load(), len(round_seconds), sample)

    try:
        with ExitStack() as cleanup:
            sides = stage.sides(row, cleanup)

            def settled() -> Sample:
                settle(data)
                return sides[side]()

            while len(round_seconds) < rounds if rounds else has_time_for_round(round_seconds, deadline - elapsed()):
                began = elapsed()
                for side in row.sides(len(round_seconds)):  # noqa: B007 (the functions above use it)
                    yield run_of(first_warm(settled, COLD_RUNS_MAX))
                round_seconds.append(elapsed() - began)
    except Exception as error:
        yield run_of(Sample(failure=str(error) if isinstance(error, RunError) else repr(error)))


def measure(options: argparse.Namespace) -> Results:
    rows, tools, form = choose_rows(options), Tools(options.java, options.jars), TARGET_FORMS[options.form]
    if options.rounds is not None and options.rounds < 1:
        raise RunError("--rounds must be at least 1")
    if options.warm_up is not None:
        form = replace(form, warm_up_limit=options.warm_up)
    rounds = options.rounds or (1 if options.form == "tiny" else None)
    nats = output_of([options.nats_server, "--version"]).strip().rpartition("v")[2]
    results = Results(replace(setup_of(options, tools), shape=form.shape, rows=[row.name for row in rows], nats=nats), [], [])
    first_with_kafka = next((row for row in rows if KAFKA in row.sides()), None)
    # The time that a row leaves goes to the next ones, and so does the time that it lacks.
    deadline = 0
    with TemporaryDirectory(prefix="felix-kafka-", dir=options.data_dir) as folder, ExitStack() as cleanup:
        data = Path(folder).resolve()
        stage = Stage(options, form, data, cleanup)
        for row in rows:
            if row == first_with_kafka:
                deadline += form.length * KAFKA_SECONDS
                try:
                    stage.start_kafka(tools)
                except RunError as error:
                    stage.notes.append(f"Kafka has failed: {error}")
            deadline += form.length * row.seconds
            for run in take_turns(stage, row, rounds, deadline, data):
                setup = replace(results.setup, rounds=max(one.round for one in [*results.runs, run]) + 1)
                results = saved(Results(setup, stage.notes, [*results.runs, run]), options.results)
            for line in cells(results, row):
                say(f"| {' | '.join(line)} |")
    return results


if __name__ == "__main__":
    sys.exit(main(measure, add_options))
