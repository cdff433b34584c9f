//! Judges pairs of runs, for `pairs`, `table` and `compare`: which pairs count, their ratio, and whether that shows a difference. Pure.

use std::collections::BTreeSet;

use anyhow::Context;
use serde_json::Value;

use super::significance;
use crate::results::printed;
use crate::results::statistics::{self, Spread};

/// The confidence of the intervals of `table` and `pairs`.
const USUAL_CONFIDENCE: f64 = 0.95;

/// Whether the object of a `case`, or a result line of `latency`, says that its run is invalid.
pub(crate) fn is_invalid(object: &Value) -> bool {
    object["invalid"].is_string() || object["detail"]["invalid"].is_string()
}

/// The number above 0 at a path of an object, for example `result.rate`: a ratio needs one.
pub(crate) fn figure(object: &Value, path: &str) -> anyhow::Result<f64> {
    let number = object.pointer(&format!("/{}", path.replace('.', "/")));
    let number = number.and_then(Value::as_f64).filter(|number| *number > 0.0);
    number.with_context(|| format!("{path} is no number above 0"))
}

/// What both sides of a comparison printed, pair by pair.
#[derive(Default)]
pub(crate) struct Pairs(pub(crate) Vec<[Value; 2]>);

impl Pairs {
    /// The pairs without an invalid run.
    pub(crate) fn valid(&self) -> Self {
        let valid = self.0.iter().filter(|pair| !pair.iter().any(is_invalid));
        Self(valid.cloned().collect())
    }

    /// The warnings of all runs.
    pub(crate) fn warnings(&self) -> BTreeSet<String> {
        self.0.iter().flatten().flat_map(printed::warnings).collect()
    }

    /// Judges the figure at a path, with the usual confidence. Every run must have it.
    pub(crate) fn ratio(&self, path: &str) -> anyhow::Result<Ratio> {
        let both = |[a, b]: &[Value; 2]| Ok([figure(a, path)?, figure(b, path)?]);
        let values: Vec<_> = self.0.iter().map(both).collect::<anyhow::Result<_>>()?;
        Ratio::of(&values, USUAL_CONFIDENCE).context("no pair counts")
    }
}

/// One figure of the first side, divided by that of the second.
#[derive(Clone, Copy)]
pub(crate) struct Ratio {
    /// The median of each side.
    pub(crate) sides: [f64; 2],
    /// The median of the pairs' ratios, with its confidence interval. If the pairs are too few for one, with their range.
    pub(crate) spread: Spread,
    pub(crate) has_interval: bool,
}

impl Ratio {
    /// `None` if there are no pairs.
    pub(crate) fn of(pairs: &[[f64; 2]], confidence: f64) -> Option<Self> {
        let ratios = Vec::from_iter(pairs.iter().map(|[a, b]| a / b));
        let interval = significance::interval(&ratios, confidence);
        Some(Self {
            sides: [0, 1].map(|side| statistics::median(pairs.iter().map(|pair| pair[side]).collect())),
            spread: interval.or_else(|| Spread::of(ratios))?,
            has_interval: interval.is_some(),
        })
    }

    /// Whether the interval excludes 1; `None` if there is no interval.
    pub(crate) fn shows_difference(&self) -> Option<bool> {
        self.has_interval
            .then(|| !(self.spread.low..=self.spread.high).contains(&1.0))
    }

    /// For example `0.980 to 1.020`.
    pub(crate) fn ends(&self) -> String {
        format!("{:.3} to {:.3}", self.spread.low, self.spread.high)
    }
}
