//! The lines of the table: ratios with their intervals, beside what they must be.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use felix_logging::eprintln;
use rand::{SeedableRng, rngs::StdRng};
use serde_json::Value;

use super::figure::Figure;
use crate::pairs::{self, Estimate};

pub(super) const HEAD: &str = "\
| case | layout | against | Felix | the other | ratio | 95 % interval | processor time a GB, ratio | must be | reached |
|---|---|---|---|---|---|---|---|---|---|
";

/// How a comparison is called, in `table.jsonl` and in the table.
pub(super) struct Names {
    pub(super) name: String,
    pub(super) title: String,
    pub(super) layout: String,
    pub(super) against: String,
}

/// What both sides of a comparison printed, pair by pair.
#[derive(Default)]
pub(super) struct Runs {
    a: Vec<Value>,
    b: Vec<Value>,
}

impl Runs {
    pub(super) fn add(&mut self, a: Value, b: Value) {
        self.a.push(a);
        self.b.push(b);
    }

    /// The pairs without an invalid run.
    fn valid(&self) -> Self {
        let pairs = self.a.iter().cloned().zip(self.b.iter().cloned());
        let (a, b) = pairs
            .filter(|(a, b)| !pairs::is_invalid(a) && !pairs::is_invalid(b))
            .unzip();
        Self { a, b }
    }

    /// What a reader should know about these runs, as a text to append to their title.
    fn remarks(&self) -> String {
        let all = || self.a.iter().chain(&self.b);
        let warnings = all().filter_map(|run| run["warnings"].as_array()).flatten();
        let mut remarks: BTreeSet<_> = warnings.filter_map(Value::as_str).collect();
        remarks.extend(all().any(|run| run["backlog"] == true).then_some("backlog"));
        remarks.iter().map(|remark| format!(" ({remark})")).collect()
    }
}

/// Writes the table's lines, and counts the bounds that are met.
pub(super) struct Lines {
    /// For the resampling behind the intervals.
    random: StdRng,
    /// Ratios that have a bound.
    pub(super) measured: usize,
    /// Ratios that meet their bound.
    pub(super) kept: usize,
    /// Comparisons that could not be measured.
    pub(super) failed: Vec<String>,
}

impl Lines {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: StdRng::seed_from_u64(seed),
            measured: 0,
            kept: 0,
            failed: Vec::new(),
        }
    }

    /// A line for each figure of a comparison, or one that says why there is none.
    pub(super) fn of(
        &mut self,
        names: &Names,
        figures: &[(Figure, Option<f64>)],
        runs: anyhow::Result<&Runs>,
    ) -> String {
        let lines = runs.and_then(|runs| self.measured(names, figures, runs));
        lines.unwrap_or_else(|error| {
            eprintln!("{}: {error:#}", names.name);
            if !self.failed.contains(&names.name) {
                self.failed.push(names.name.clone());
            }
            let Names {
                title,
                layout,
                against,
                ..
            } = names;
            let why = format!("{error:#}").replace(['\n', '|'], " ");
            format!("| {title} | {layout} | {against} | not measured: {why} | | | | | | no |\n")
        })
    }

    fn measured(
        &mut self,
        names: &Names,
        figures: &[(Figure, Option<f64>)],
        runs: &Runs,
    ) -> anyhow::Result<String> {
        let valid = runs.valid();
        let invalid = runs.a.len() - valid.a.len();
        // The benchmark's own lateness falsifies latencies and rates, but is no part of the broker's processor time.
        let keeps_invalid = figures.iter().all(|(figure, _)| figure.is_cost_of_broker());
        let (runs, fate) = if keeps_invalid {
            (runs, "with invalid latencies")
        } else {
            (&valid, "left out as invalid")
        };
        anyhow::ensure!(
            !runs.a.is_empty(),
            "every pair has an invalid run: the benchmark had too little processor time"
        );
        let mut title = names.title.clone() + &runs.remarks();
        if invalid > 0 {
            write!(title, " (pairs {fate}: {invalid})")?;
        }
        let cost = self
            .ratio(runs, Figure::Cost.path())
            .map_or_else(|_| "unknown".into(), |cost| describe(&cost));
        let mut lines = String::new();
        for &(figure, bound) in figures {
            let ratio = self.ratio(runs, figure.path())?;
            let middle = |runs| anyhow::Ok(figure.describe(pairs::median(values(runs, figure.path())?)));
            let (own, other) = (middle(&runs.a)?, middle(&runs.b)?);
            let verdict =
                bound.map_or_else(|| "– | –".into(), |bound| self.judge(figure, ratio.median, bound));
            writeln!(
                lines,
                "| {title} | {} | {} | {own} | {other} | {:.3} | {:.3} to {:.3} | {cost} | {verdict} |",
                names.layout, names.against, ratio.median, ratio.low, ratio.high,
            )?;
        }
        Ok(lines)
    }

    /// Counts a ratio that has a bound, and returns the last two cells of its line.
    fn judge(&mut self, figure: Figure, ratio: f64, bound: f64) -> String {
        let keeps = figure.keeps(ratio, bound);
        self.measured += 1;
        self.kept += usize::from(keeps);
        let reached = if keeps { "yes" } else { "no" };
        format!("{} | {reached}", figure.describe_bound(bound))
    }

    /// The median of the pairs' ratios.
    fn ratio(&mut self, runs: &Runs, path: &str) -> anyhow::Result<Estimate> {
        let (a, b) = (values(&runs.a, path)?, values(&runs.b, path)?);
        let ratios: Vec<f64> = a.iter().zip(&b).map(|(a, b)| a / b).collect();
        Ok(pairs::estimate(&ratios, &mut self.random))
    }
}

fn values(runs: &[Value], path: &str) -> anyhow::Result<Vec<f64>> {
    runs.iter().map(|run| pairs::figure(run, path)).collect()
}

fn describe(Estimate { median, low, high }: &Estimate) -> String {
    format!("{median:.3} ({low:.3} to {high:.3})")
}
