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
    /// Arguments of `felix-bench` if they begin with `case`, and otherwise of this program.
    pub(super) commands: &'static [&'static str],
    /// Each becomes a line of the table.
    pub(super) lines: &'static [Ratio],
}

/// One figure of a row's command, divided by that of the other side.
pub(super) struct Ratio {
    pub(super) against: Against,
    /// Which of the row's commands are divided.
    pub(super) sides: Sides,
    pub(super) figure: Figure,
    /// What the ratio should be: at least this if more is better, otherwise at most this.
    pub(super) bound: Option<f64>,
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
