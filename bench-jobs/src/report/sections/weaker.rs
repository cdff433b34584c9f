//! Says whether Felix needs a mode with a weaker promise, from the comparisons in which NATS promises less. Pure.

use crate::report::figure::Unit;
use crate::report::model::Block;
use crate::report::runs::grouped;
use crate::results::comparison::{ComparisonLine, Measured, Section};

/// A workload that was measured, and has a bound.
struct Workload<'a> {
    title: &'a str,
    /// Felix's throughput divided by that of NATS, with its confidence interval.
    measured: &'a Measured,
    /// The lowest ratio that is good enough.
    bound: f64,
}

impl<'a> Workload<'a> {
    fn of(line: &'a ComparisonLine) -> Option<Self> {
        Some(Self {
            title: &line.workload,
            measured: line.measured.as_ref()?,
            bound: line.bound?,
        })
    }

    fn meets_bound(&self) -> bool {
        self.measured.ratio >= self.bound
    }

    fn surely_meets_bound(&self) -> bool {
        self.measured.low >= self.bound
    }

    fn surely_misses_bound(&self) -> bool {
        self.measured.high < self.bound
    }
}

/// A verdict for each weaker promise among these lines. Only lines with a bound count.
pub(super) fn verdicts<'a>(lines: impl Iterator<Item = &'a ComparisonLine>) -> Vec<Block> {
    let judged = lines.filter(|line| line.section == Section::WeakerPromise && line.bound.is_some());
    let promises = grouped(judged, |line| line.against.clone());
    promises
        .iter()
        .map(|lines| Block::Answer(verdict(lines)))
        .collect()
}

/// The workload with the lowest ratio decides.
fn verdict(lines: &[&ComparisonLine]) -> String {
    let against = &lines[0].against;
    let workloads: Vec<_> = lines.iter().copied().filter_map(Workload::of).collect();
    let are_all_measured = workloads.len() == lines.len();
    let worst = workloads
        .iter()
        .min_by(|a, b| a.measured.ratio.total_cmp(&b.measured.ratio));
    // One missed bound decides even if another workload could not be measured.
    let Some(worst) = worst.filter(|worst| are_all_measured || !worst.meets_bound()) else {
        return format!("Against {against}, not all workloads could be measured, so there is no verdict.");
    };
    let ratio = Unit::Ratio.text(worst.measured.ratio);
    let bound = Unit::Ratio.tick(worst.bound);
    let mut text = if worst.meets_bound() {
        format!(
            "Against {against}, Felix keeps {ratio} of the throughput or more with its stronger promise. The bound is {bound}, so \
             Felix needs no mode with that weaker promise."
        )
    } else {
        format!(
            "Against {against}, Felix keeps only {ratio} of the throughput ({}). The bound is {bound}, so Felix needs more speed \
             there, or a mode with that weaker promise. It has none.",
            worst.title
        )
    };
    let is_certain = if worst.meets_bound() {
        workloads.iter().all(Workload::surely_meets_bound)
    } else {
        workloads.iter().any(Workload::surely_misses_bound)
    };
    if !is_certain {
        text.push_str(" A confidence interval includes the bound, so this is not certain.");
    }
    text
}
