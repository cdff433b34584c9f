//! A comparison that is given as whole command lines. Pure.

use super::against::Against;
use super::figure::Figure;
use super::sides::Sides;
use crate::plan::Transport;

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

impl Row {
    /// The transport of the first command, which is the one under test.
    pub(super) fn transport(&self) -> Transport {
        let has = |flag| {
            self.commands
                .first()
                .is_some_and(|command| command.contains(flag))
        };
        if has("--transport tcp") {
            Transport::Tcp
        } else if has("--transport auto") {
            Transport::Auto
        } else {
            Transport::Udp
        }
    }
}
