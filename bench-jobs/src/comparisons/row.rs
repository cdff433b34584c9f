//! A comparison that is given as whole command lines. Pure.

use super::against::Against;
use super::figure::Figure;
use super::sides::Sides;

/// Commands that run alternately, and the lines of the table that follow from them.
pub(super) struct Row {
    pub(super) name: &'static str,
    /// The workload, for people who do not know the benchmark.
    pub(super) title: &'static str,
    /// Arguments of `felix-bench`.
    pub(super) commands: &'static [&'static str],
    /// Against what, how, which figure, and the bound of the ratio if it has one.
    pub(super) lines: &'static [(Against, Sides, Figure, Option<f64>)],
}
