//! Prints the points of a sweep as a text table. Pure.

use std::collections::BTreeSet;

use crate::results::sweep::points::{Knee, Point, points};
use crate::results::sweep::{Sweep, SweepLine};
use crate::results::text_table::{self, TextTable};

/// The table of one sweep, with what each system promises above it, and failures, warnings and knees below.
pub(crate) fn table(sweep: Sweep, lines: &[SweepLine]) -> String {
    let mut points = points(lines);
    let systems: BTreeSet<_> = points.iter().map(|point| point.system).collect();
    let fixed = lines.first().map_or_else(|| sweep.fixed(), SweepLine::fixed);
    let mut text = format!("{}: {fixed}\n", sweep.name());
    for system in &systems {
        text += &format!("  {}: {}\n", system.label(), system.promises().words());
    }
    for series in points.chunk_by_mut(|a, b| a.series == b.series) {
        series.sort_by_key(|point| (point.x, point.system));
    }
    let mut heading = vec!["stream", sweep.x_label(), "system"];
    heading.extend(sweep.figures().iter().map(|figure| figure.label()));
    heading.insert(4, "range of the trials");
    heading.push("notes");
    let table = TextTable::new(&heading, points.iter().map(row));
    text += &format!("\n{}", table.without_empty_columns().aligned());
    for line in lines {
        if let Some(why) = &line.failure {
            text += &format!("FAILED: {}: {why}\n", describe(line));
        }
    }
    text += &text_table::warnings(lines.iter().flat_map(|line| &line.warnings));
    if points.iter().any(|point| point.invalid() > 0) {
        text += "Invalid trials are left out: the benchmark itself sent late, for lack of processor time.\n";
    }
    if sweep == Sweep::Rate {
        for system in systems {
            let knee = Knee::of(system, &points);
            text += &format!("knee of {}: {}\n", system.label(), knee.words());
        }
    }
    text
}

/// Which run a line is, for example `Felix, record size 4 KiB, trial 2`.
pub(super) fn describe(line: &SweepLine) -> String {
    let x = format!("{} {}", line.x_label, line.sweep.show_x(line.x));
    let parts = [
        line.system.label(),
        &line.series,
        &x,
        &format!("trial {}", line.trial),
    ];
    Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join(", ")
}

/// The medians of all figures, and the range of the first.
fn row(point: &Point<'_>) -> Vec<String> {
    let mut cells = vec![
        point.series.into(),
        point.sweep.show_x(point.x),
        point.system.label().into(),
    ];
    for (index, figure) in point.sweep.figures().iter().enumerate() {
        let spread = point.spread(*figure);
        cells.push(spread.map_or_else(|| "-".into(), |spread| figure.show(spread.median)));
        if index == 0 {
            let range = spread.filter(|spread| spread.low < spread.high);
            let range =
                range.map(|range| format!("{} to {}", figure.show(range.low), figure.show(range.high)));
            cells.push(range.unwrap_or_default());
        }
    }
    let of_all = |count, what| (count > 0).then(|| format!("{count} of {} {what}", point.trials.len()));
    let notes = [
        of_all(point.failed(), "FAILED"),
        of_all(point.invalid(), "invalid"),
        point.has_backlog().then(|| "backlog".into()),
        (!point.warnings().is_empty()).then(|| "warning".into()),
    ];
    cells.push(Vec::from_iter(notes.into_iter().flatten()).join(", "));
    cells
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::sweep::System::{Felix, ZmqIpc};

    #[test]
    fn a_table_has_promises_medians_and_failures_and_no_figure_of_a_failed_run() {
        let mut lines = [
            (Felix, 8, 10.0),
            (Felix, 8, 30.0),
            (ZmqIpc, 8, 999.0),
            (ZmqIpc, 1, 5.0),
        ]
        .map(|(system, x, rate)| {
            let mut line = SweepLine::example(Sweep::FanIn, system, x);
            line.figures.records_per_second = Some(rate);
            line
        });
        lines[2].failure = Some("3 lost".into());
        let expected = "\
fan-in: 1 subscriber, 256 B, full speed
  Felix: encrypted, acknowledged, no loss
  libzmq ipc: not encrypted, no acks, may lose records

publishers  system      records/s  range of the trials  notes
----------  ------      ---------  -------------------  -----
1           libzmq ipc  5
8           Felix       20         10 to 30
8           libzmq ipc  -                               1 of 1 FAILED
FAILED: libzmq ipc, publishers 8, trial 1: 3 lost
";
        assert_eq!(table(Sweep::FanIn, &lines), expected);
    }
}
