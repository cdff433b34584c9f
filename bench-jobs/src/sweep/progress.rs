//! Says on standard error how long the sweeps will take, and how far they are.

use std::collections::BTreeMap;
use std::io::IsTerminal;

use felix_latency::Class;
use felix_logging::{eprint, eprintln};

use super::plan::{Run, Workload, workloads};
use super::run::WARMUP_SHARE;
use super::{preset, search, table};
use crate::cli::SweepArgs;
use crate::results::sweep::{Sweep, SweepLine};

/// What is still to do.
pub(super) struct Progress {
    /// The expected seconds of each sweep.
    left: BTreeMap<Sweep, f64>,
    planned: usize,
    done: usize,
}

impl Progress {
    pub(super) fn new(runs: &[Run], args: &SweepArgs) -> Self {
        let long = args.long;
        let mut planned = 0;
        let mut left = BTreeMap::new();
        for Run { workload, .. } in runs {
            let sweep = workload.sweep;
            let count = if sweep.is_preset() {
                1 + preset::shares(sweep).len()
            } else {
                1
            };
            let seconds = workload.seconds(args.seconds(sweep));
            *left.entry(sweep).or_default() += count as f64 * expected_seconds(workload, seconds);
            planned += count;
        }
        if let Some(left) = left.get_mut(&Sweep::Rate) {
            // The search is expected to add half of the rates that it may.
            *left *= 1.0 + 0.5 * search::rounds(long) as f64 / workloads(Sweep::Rate, long).len() as f64;
        }
        Self {
            left,
            planned,
            done: 0,
        }
    }

    pub(super) fn announcement(&self) -> String {
        let more = if self.left.contains_key(&Sweep::Rate) {
            " and the search for the knee"
        } else {
            ""
        };
        format!("{} runs{more} take about {}.", self.planned, self.time_left())
    }

    pub(super) fn run_ended(&mut self, run: &Run, line: &SweepLine) {
        if let Some(left) = self.left.get_mut(&line.sweep) {
            *left = (*left - expected_seconds(&run.workload, line.seconds)).max(0.0);
        }
        self.done += 1;
        let verdict = if line.failure.is_some() { " FAILED" } else { "" };
        let sweep = line.sweep.name();
        let run = table::describe(line);
        let left = self.time_left();
        let text = format!("run {}, {left} left: {sweep}, {run}{verdict}", self.done);
        if std::io::stderr().is_terminal() {
            eprint!("\r\x1b[2K{text}");
        } else {
            eprintln!("{text}");
        }
    }

    /// Also clears the line of a terminal for the table.
    pub(super) fn sweep_ended(&mut self, sweep: Sweep) {
        self.left.remove(&sweep);
        if std::io::stderr().is_terminal() {
            eprint!("\r\x1b[2K");
        }
    }

    fn time_left(&self) -> String {
        match self.left.values().sum::<f64>() {
            seconds if seconds < 90.0 => format!("{seconds:.0} s"),
            seconds => format!("{:.0} min", seconds / 60.0),
        }
    }
}

/// Window and warm-up, and a rough time for starting servers, connecting and draining.
fn expected_seconds(workload: &Workload, seconds: f64) -> f64 {
    let around = match (workload.sweep, workload.class) {
        (Sweep::Rate, _) => 1.1,
        // Every second run piles up a backlog and reads it.
        (Sweep::Backlog, _) => 120.0,
        (_, Class::Quorum) => 0.5,
        _ => 0.15,
    };
    seconds * (1.0 + WARMUP_SHARE) + around
}
