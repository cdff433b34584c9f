//! The files that a run leaves. The operator copies `summary.json` into the status of a FelixBenchmark.

use std::collections::BTreeSet;
use std::path::Path;

use felix_latency::Class;
use felix_latency::environment::{Environment, Tool};
use felix_latency::outcome::{RowSummary, SCHEMA};
use serde::Serialize;

use crate::results::Line;
use crate::results::statistics::median;
use crate::results::sweep::Sweep;

/// The longest reason of a failure, in characters.
const FAILURE_MAX: usize = 1000;

/// The most warnings in a summary, and the characters of each.
const WARNINGS_MAX: usize = 10;
const WARNING_MAX: usize = 300;

/// What `latency` or `sweep` has measured.
pub(crate) struct Outcome {
    /// One for each trial that ran.
    pub(crate) lines: Vec<Line>,
    /// The medians over the trials.
    pub(crate) rows: Vec<SummaryRow>,
    pub(crate) trials: u32,
    pub(crate) sweep: Option<Sweep>,
    /// Why the run ended early, if it did.
    pub(crate) errors: Vec<String>,
}

/// The contents of the files.
pub(super) struct Files {
    pub(super) summary: String,
    pub(super) lines: Vec<String>,
    /// `None` if there are no results to show.
    pub(super) page: Option<String>,
}

impl Files {
    pub(super) const SUMMARY: &str = "summary.json";
    pub(super) const LINES: &str = "results.jsonl";
    pub(super) const PAGE: &str = "report.html";

    /// The summary is written last: whoever sees it finds the others in place.
    pub(super) fn write_to(&self, folder: &Path) -> std::io::Result<()> {
        let lines: String = self.lines.iter().flat_map(|line| [line, "\n"]).collect();
        std::fs::write(folder.join(Self::LINES), lines)?;
        std::fs::write(folder.join(Self::PAGE), self.page.as_deref().unwrap_or_default())?;
        std::fs::write(folder.join(Self::SUMMARY), &self.summary)
    }
}

/// The medians of a row, or of a point of a sweep.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct SummaryRow {
    #[serde(flatten)]
    pub(crate) figures: RowSummary,
    #[serde(flatten)]
    pub(crate) point: Option<SweepPoint>,
}

/// The medians of the trials that are `counted`, and the sums of the faults of `all`. It has passed if all have.
pub(crate) fn over_trials(counted: &[&RowSummary], all: &[&RowSummary]) -> RowSummary {
    let middle = |of: fn(&RowSummary) -> u64| {
        median(counted.iter().map(|row| of(row) as f64).collect()).round() as u64
    };
    let sum = |of: fn(&RowSummary) -> u64| all.iter().map(|row| of(row)).sum();
    RowSummary {
        records: middle(|row| row.records),
        p50_nanoseconds: middle(|row| row.p50_nanoseconds),
        p99_nanoseconds: middle(|row| row.p99_nanoseconds),
        p999_nanoseconds: middle(|row| row.p999_nanoseconds),
        delivered_per_second: middle(|row| row.delivered_per_second),
        delivered_bytes_per_second: middle(|row| row.delivered_bytes_per_second),
        published_per_second: middle(|row| row.published_per_second),
        dropped: sum(|row| row.dropped),
        lost: sum(|row| row.lost),
        duplicates: sum(|row| row.duplicates),
        reordered: sum(|row| row.reordered),
        passed: all.iter().all(|row| row.passed),
        ..all.first().copied().cloned().unwrap_or_default()
    }
}

/// What only the row of a sweep has.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SweepPoint {
    pub(crate) x: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ack_p99_nanoseconds: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) catch_up_per_second: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) catch_up_ack_p99_nanoseconds: Option<u64>,
    pub(crate) backlog: bool,
    /// Whether a trial is invalid, and none is usable.
    pub(crate) invalid: bool,
}

/// `summary.json`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Summary<'a> {
    schema: u32,
    tool: Tool,
    environment: &'a Environment,
    nodes: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    shared_node_with_broker: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    class: Option<Class>,
    trials: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    sweep: Option<Sweep>,
    rows: &'a [SummaryRow],
    passed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

impl Outcome {
    pub(super) fn has_passed(&self) -> bool {
        self.errors.is_empty() && self.rows.iter().all(|row| row.figures.passed)
    }

    pub(super) fn error(&self) -> Option<String> {
        (!self.errors.is_empty()).then(|| self.errors.join("; "))
    }

    /// The environment of the last line, because that includes the transport and the MTU of the connection.
    pub(super) fn environment(&self) -> Environment {
        let last = self.lines.last();
        let of_row = last.and_then(Line::latency).map(|line| &line.environment);
        let of_sweep = last.and_then(Line::sweep).map(|line| &line.header.environment);
        of_row.or(of_sweep).cloned().unwrap_or_else(Environment::read)
    }

    pub(super) fn json_lines(&self) -> serde_json::Result<Vec<String>> {
        self.lines.iter().map(serde_json::to_string).collect()
    }

    pub(super) fn summary(&self, environment: &Environment) -> serde_json::Result<String> {
        let of_a_line = || self.lines.iter().find_map(failure_of);
        let failure = self.error().or_else(of_a_line);
        serde_json::to_string(&Summary {
            schema: SCHEMA,
            tool: Tool::this(),
            environment,
            nodes: &environment.nodes,
            shared_node_with_broker: environment.shared_node_with_broker,
            class: self.lines.iter().find_map(class_of),
            trials: self.trials,
            sweep: self.sweep,
            rows: &self.rows,
            passed: self.has_passed(),
            failure: failure.map(|why| why.chars().take(FAILURE_MAX).collect()),
            warnings: self.warnings(),
        })
    }

    /// The warnings of all lines, each once.
    fn warnings(&self) -> Vec<String> {
        let of_rows = self
            .lines
            .iter()
            .filter_map(Line::latency)
            .flat_map(|line| &line.detail.warnings);
        let of_sweep = self
            .lines
            .iter()
            .filter_map(Line::sweep)
            .flat_map(|line| &line.warnings);
        let distinct = BTreeSet::from_iter(of_rows.chain(of_sweep));
        let shortened = distinct
            .into_iter()
            .map(|text| text.chars().take(WARNING_MAX).collect());
        shortened.take(WARNINGS_MAX).collect()
    }
}

/// The class of the stream. A row that never reached the broker does not know it, and has the default in its place.
fn class_of(line: &Line) -> Option<Class> {
    let of_row = || {
        let row = line.latency()?;
        row.environment.transport.is_some().then_some(row.workload.class)
    };
    line.sweep().map(|line| line.class).or_else(of_row)
}

/// Why a line has failed. A row that has failed only by lost or damaged records has counts, but no such text.
fn failure_of(line: &Line) -> Option<String> {
    let of_row = || line.latency()?.detail.failure.clone();
    line.sweep().and_then(|line| line.failure.clone()).or_else(of_row)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::results::sweep::{SweepLine, System};

    #[test]
    fn a_summary_has_each_warning_once_and_only_measured_latencies() {
        let mut line = SweepLine::example(Sweep::Backlog, System::Felix, 50);
        line.warnings.push("not caught up".into());
        let figures = RowSummary {
            p99_nanoseconds: 7,
            ..RowSummary::default()
        };
        let outcome = Outcome {
            lines: vec![Line::Sweep(line.clone().into()), Line::Sweep(line.into())],
            rows: vec![SummaryRow { figures, point: None }],
            trials: 2,
            sweep: Some(Sweep::Backlog),
            errors: Vec::new(),
        };
        let summary: Value = serde_json::from_str(&outcome.summary(&outcome.environment()).unwrap()).unwrap();
        assert_eq!(summary["warnings"], json!(["not caught up"]));
        assert_eq!(summary["rows"][0].get("p50Nanoseconds"), None);
        assert_eq!(summary["rows"][0]["p99Nanoseconds"], 7);
    }
}
