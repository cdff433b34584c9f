//! The command line of `felix-experiments`.

mod compare;
mod durable;
mod table;

use clap::Parser;

pub(super) use compare::{CompareArgs, CompareCase};
pub(super) use durable::{AcksArgs, AcksTarget, DurableArgs, Measurement, Table};
pub(super) use table::{PairsArgs, TableArgs};

/// Compares Felix with other systems, and with another build of itself.
#[derive(Debug, Parser)]
#[command(name = "felix-experiments", version = felix_latency::environment::LONG_VERSION)]
pub(super) enum Experiment {
    /// Tell whether one build is slower than another.
    Compare(CompareArgs),
    /// Compare two commands by many short pairs in random order.
    Pairs(PairsArgs),
    /// Measure acks without subscribers, a late joiner of a compacted stream, or a start after a crash.
    Durable(DurableArgs),
    /// Compare the broker with NATS, case by case, and check the ratios against their bounds.
    Table(Box<TableArgs>),
}
