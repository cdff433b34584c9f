//! The lines of the table: ratios with their intervals, beside what they must be.

use std::collections::BTreeSet;

use felix_latency::units::grouped;
use felix_logging::eprintln;
use serde_json::Value;

use super::against::Against;
use super::figure::Figure;
use crate::loopback::USUAL_MTU;
use crate::plan::Transport;
use crate::results::Header;
use crate::results::comparison::{ComparisonLine, Measured, Section};
use crate::rounds;
use crate::statistics::{self, Spread};

pub(super) const HEAD: &str = "\
| case | layout | against | Felix | the other | ratio | 95 % interval | processor time a GB, ratio | must be | reached | still differs |
|---|---|---|---|---|---|---|---|---|---|---|
";

/// How a comparison is called, in `table.jsonl` and in the table.
pub(super) struct Names {
    pub(super) name: String,
    pub(super) section: Section,
    /// The workload.
    pub(super) title: &'static str,
    pub(super) layout: u8,
    pub(super) mtu: u32,
    /// That of Felix.
    pub(super) transport: Transport,
    pub(super) against: Against,
}

impl Names {
    /// The title, with the transport where both are measured.
    fn workload(&self) -> String {
        let over = match self.transport {
            Transport::Tcp => ", over TCP",
            Transport::Udp if self.section == Section::Memory => ", over UDP",
            Transport::Udp => "",
        };
        format!("{}{over}", self.title)
    }

    /// The first cell of a line, which has no heading above it that would name the class.
    fn case(&self) -> String {
        let mtu = (self.mtu != USUAL_MTU).then(|| format!("MTU {}: ", grouped(self.mtu.into())));
        let class = [(Section::Durable, "durable, "), (Section::Quorum, "quorum, ")];
        let class = class.iter().find(|(section, _)| *section == self.section);
        format!(
            "{}{}{}",
            mtu.unwrap_or_default(),
            class.map_or("", |(_, name)| name),
            self.workload()
        )
    }
}

/// What both sides of a comparison printed, pair by pair.
#[derive(Default)]
pub(super) struct Runs {
    a: Vec<Value>,
    b: Vec<Value>,
    /// If the other side has several ways, each with its median. These are the runs of the first.
    pub(super) ways: Vec<(String, f64)>,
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
            .filter(|(a, b)| !rounds::is_invalid(a) && !rounds::is_invalid(b))
            .unzip();
        Self {
            a,
            b,
            ..Self::default()
        }
    }

    /// What a reader should know about these runs.
    fn warnings(&self) -> Vec<String> {
        let all = || self.a.iter().chain(&self.b);
        let warnings = all().filter_map(|run| run["warnings"].as_array()).flatten();
        let mut remarks: BTreeSet<_> = warnings.filter_map(Value::as_str).collect();
        remarks.extend(all().any(|run| run["backlog"] == true).then_some("backlog"));
        remarks.into_iter().map(String::from).collect()
    }
}

/// One line, for the result file and in Markdown.
pub(super) struct TableLine {
    pub(super) result: ComparisonLine,
    pub(super) text: String,
}

/// Makes the table's lines, and counts the bounds that are met.
pub(super) struct Lines {
    pub(super) header: Header,
    /// Ratios that have a bound.
    pub(super) measured: usize,
    /// Ratios that meet their bound.
    pub(super) kept: usize,
    /// Comparisons that could not be measured.
    pub(super) failed: Vec<String>,
}

impl Lines {
    pub(super) fn new() -> Self {
        Self {
            header: Header::new("comparison"),
            measured: 0,
            kept: 0,
            failed: Vec::new(),
        }
    }

    /// The line of one figure of a comparison. It says why if there is no ratio.
    pub(super) fn of(
        &mut self,
        names: &Names,
        (figure, bound): (Figure, Option<f64>),
        runs: Result<&Runs, &str>,
    ) -> TableLine {
        let one_process = if names.layout == 1 { ", in one process" } else { "" };
        let mut result = ComparisonLine {
            header: self.header.now(),
            name: names.name.clone(),
            section: names.section,
            workload: format!("{}{one_process}", names.workload()),
            figure: figure.words().into(),
            against: names.against.words.into(),
            unit: figure.unit(),
            transport: names.transport,
            mtu: names.mtu,
            bound,
            differs: names.against.differs.map(String::from),
            measured: None,
            failure: None,
            warnings: Vec::new(),
        };
        let runs = runs.map_err(|why| anyhow::anyhow!("{why}"));
        let cells = runs.and_then(|runs| self.measure(figure, runs, &mut result));
        let cells = cells.unwrap_or_else(|error| {
            eprintln!("{}: {error:#}", names.name);
            if !self.failed.contains(&names.name) {
                self.failed.push(names.name.clone());
            }
            let why = result.failure.insert(format!("{error:#}"));
            format!("not measured: {} | | | | | | no", why.replace(['\n', '|'], " "))
        });
        let in_brackets = |text: &String| format!(" ({text})");
        let remarks: String = result.warnings.iter().map(in_brackets).collect();
        let best = result
            .measured
            .as_ref()
            .and_then(|measured| measured.ways.first());
        let text = format!(
            "| {}{remarks} | {} | {}{} | {cells} | {} |\n",
            names.case(),
            names.layout,
            names.against.id,
            best.map_or_else(String::new, |(way, _)| in_brackets(way)),
            names.against.differs.unwrap_or_default()
        );
        TableLine { result, text }
    }

    /// Puts the figures and the warnings into `result`, and returns the cells from `Felix` to `reached`.
    fn measure(&mut self, figure: Figure, all: &Runs, result: &mut ComparisonLine) -> anyhow::Result<String> {
        let valid = all.valid();
        let invalid = all.a.len() - valid.a.len();
        // The benchmark's own lateness falsifies latencies and rates, but is no part of the broker's processor time.
        let (runs, fate) = if figure.is_cost_of_broker() {
            (all, "with invalid latencies")
        } else {
            (&valid, "left out as invalid")
        };
        anyhow::ensure!(
            !runs.a.is_empty(),
            "every pair has an invalid run: the benchmark had too little processor time"
        );
        result.warnings = all.warnings();
        result
            .warnings
            .extend((invalid > 0).then(|| format!("pairs {fate}: {invalid}")));
        let cost =
            Self::ratio(runs, Figure::Cost.path()).map_or_else(|_| "unknown".into(), |cost| describe(&cost));
        let Spread { median, low, high } = Self::ratio(runs, figure.path())?;
        let measured = result.measured.insert(Measured {
            felix: statistics::median(values(&runs.a, figure.path())?),
            other: statistics::median(values(&runs.b, figure.path())?),
            ratio: median,
            low,
            high,
            pairs: runs.a.len(),
            ways: all.ways.clone(),
        });
        let (own, other) = (figure.describe(measured.felix), figure.describe(measured.other));
        let verdict = result
            .bound
            .map_or_else(|| "– | –".into(), |bound| self.judge(figure, median, bound));
        Ok(format!(
            "{own} | {other} | {median:.3} | {low:.3} to {high:.3} | {cost} | {verdict}"
        ))
    }

    /// Counts a ratio that has a bound, and returns the cells `must be` and `reached`.
    fn judge(&mut self, figure: Figure, ratio: f64, bound: f64) -> String {
        let keeps = figure.keeps(ratio, bound);
        self.measured += 1;
        self.kept += usize::from(keeps);
        let reached = if keeps { "yes" } else { "no" };
        format!("{} | {reached}", figure.describe_bound(bound))
    }

    /// The median of the pairs' ratios.
    fn ratio(runs: &Runs, path: &str) -> anyhow::Result<Spread> {
        let (a, b) = (values(&runs.a, path)?, values(&runs.b, path)?);
        let ratios: Vec<f64> = a.iter().zip(&b).map(|(a, b)| a / b).collect();
        Ok(statistics::interval_or_range(&ratios))
    }
}

fn values(runs: &[Value], path: &str) -> anyhow::Result<Vec<f64>> {
    runs.iter().map(|run| rounds::figure(run, path)).collect()
}

fn describe(Spread { median, low, high }: &Spread) -> String {
    format!("{median:.3} ({low:.3} to {high:.3})")
}
