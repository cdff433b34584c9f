//! The results of a run with trials as text: a line for each trial, and a table of medians and ranges. Pure.

use felix_latency::outcome::{ResultLine, RowSummary};
use felix_latency::units::{count, grouped, size, time, volume};

use super::matrix::Matrix;
use crate::results::statistics::Spread;
use crate::results::text_table::{self, TextTable};

const HEADING: [&str; 10] = [
    "payload",
    "fanout",
    "batch",
    "trials",
    "p50",
    "p99",
    "p999",
    "delivered/s",
    "bytes/s",
    "verdict",
];

const LEGEND: &str = "Each figure is the median of the trials that count, with the lowest and the highest in brackets. Failed and invalid\n\
                      trials do not count. Rows that publish as fast as they can have no latencies.";

/// The table of all rows, with the warnings of their trials.
pub(super) fn table(matrix: &Matrix) -> String {
    let rows = (0..matrix.rows().len()).map(|row| cells(matrix, row));
    let warnings = text_table::warnings(matrix.lines().iter().flat_map(|line| &line.detail.warnings));
    format!("{}{warnings}{LEGEND}", TextTable::new(&HEADING, rows).aligned())
}

fn cells(matrix: &Matrix, index: usize) -> Vec<String> {
    let row = matrix.row(index);
    let all = matrix.lines_of(index);
    let usable = || all.iter().filter(|line| line.is_usable());
    let figure = |figure: fn(&RowSummary) -> u64, unit: fn(u64) -> String| {
        let Some(Spread { median, low, high }) = Spread::of(usable().map(|line| figure(&line.result) as f64))
        else {
            return "-".to_owned();
        };
        format!(
            "{} ({} to {})",
            unit(median as u64),
            unit(low as u64),
            unit(high as u64)
        )
    };
    let latency = |of: fn(&RowSummary) -> u64| {
        if row.is_latency() {
            figure(of, time)
        } else {
            "-".into()
        }
    };
    vec![
        size(row.value_bytes() as u64),
        row.fanout.to_string(),
        row.batch.to_string(),
        format!("{} of {}", usable().count(), matrix.trials()),
        latency(|row| row.p50_nanoseconds),
        latency(|row| row.p99_nanoseconds),
        latency(|row| row.p999_nanoseconds),
        figure(|row| row.delivered_per_second, count),
        figure(|row| row.delivered_bytes_per_second, volume),
        verdict(&all, matrix.trials() as usize),
    ]
}

fn verdict(lines: &[&ResultLine], trials: usize) -> String {
    let count = |test: fn(&ResultLine) -> bool| lines.iter().filter(|line| test(line)).count();
    let remarks = [
        (count(|line| !line.result.passed), "FAILED"),
        (count(|line| line.result.passed && !line.is_usable()), "invalid"),
        (count(|line| line.detail.has_backlog()), "with backlog"),
        (trials - lines.len(), "not run"),
    ];
    let remarks = remarks.iter().filter(|(count, _)| *count > 0);
    let remarks: Vec<_> = remarks.map(|(count, what)| format!("{count} {what}")).collect();
    if remarks.is_empty() {
        "ok".into()
    } else {
        remarks.join(", ")
    }
}

/// A finished trial in a few words.
pub(super) fn outcome(line: &ResultLine) -> String {
    let row = &line.result;
    let outcome = match line.detail.invalid() {
        _ if !row.passed => felix_latency::verdict(row, &line.detail),
        Some(why) => format!("INVALID: {why}"),
        None if line.is_latency() => format!("p50 {}", time(row.p50_nanoseconds)),
        None => format!("{} deliveries/s", grouped(row.delivered_per_second)),
    };
    format!(
        "trial {}, payload {}, fanout {}, batch {}: {outcome}",
        line.trial.unwrap_or(1),
        size(row.value_bytes()),
        row.fanout,
        row.batch
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::latency::trials::matrix::tests::matrix;

    #[test]
    fn a_row_shows_median_and_range_and_what_does_not_count() {
        let matrix = matrix(&[10, 0, 90, 40, 20]);
        let first = cells(&matrix, 0);
        let second = cells(&matrix, 1);
        assert_eq!(
            [&first[3], &first[4], &first[9]],
            ["3 of 3", "20 ns (10 ns to 90 ns)", "ok"]
        );
        assert_eq!(
            [&second[3], &second[4], &second[9]],
            ["1 of 3", "-", "1 FAILED, 1 not run"]
        );
        assert!(outcome(&matrix.lines()[1]).ends_with("FAILED: lost 1"));
    }
}
