//! The flags of `compare`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use crate::cli::{bounded, seconds};

/// `felix-experiments compare`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "Exit codes: 0 nothing is worse, 1 a run failed, 2 bad flags, 3 a figure is worse, 4 too little data."
)]
pub(crate) struct CompareArgs {
    /// Folder with `felix-bench` and `felix-broker` of the build before the change.
    #[arg(value_name = "BASELINE")]
    pub(crate) baseline: PathBuf,
    /// Folder with those of the build after it.
    #[arg(value_name = "CANDIDATE")]
    pub(crate) candidate: PathBuf,
    /// The cases, with commas between them.
    #[arg(
        long,
        value_name = "CASE,...",
        value_enum,
        ignore_case = true,
        value_delimiter = ',',
        default_value = "latency,throughput"
    )]
    pub(crate) case: Vec<CompareCase>,
    /// Pairs of runs for each case. More pairs find smaller differences; a verdict needs about 15.
    #[arg(long, value_name = "PAIRS", default_value_t = Self::PAIRS, value_parser = |text: &str| bounded(text, 1, 10_000))]
    pub(crate) pairs: usize,
    /// How long each run measures, in seconds. Its warm-up takes half as long.
    #[arg(long, value_name = "SECONDS", default_value_t = 0.1, value_parser = seconds)]
    pub(crate) seconds: f64,
    /// Write the table to this file as Markdown, for a comment.
    #[arg(long, value_name = "FILE")]
    pub(crate) markdown: Option<PathBuf>,
    /// Append one JSON line per figure to this file.
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Repeats the order of a former run.
    #[arg(long, value_name = "NUMBER")]
    pub(crate) seed: Option<u64>,
}

impl CompareArgs {
    /// Many short runs tell more than few long ones: most of the noise is between processes, not within one.
    pub(crate) const PAIRS: usize = 40;

    /// The cases that were asked for, each once.
    pub(crate) fn cases(&self) -> Vec<CompareCase> {
        let all = CompareCase::value_variants().iter().copied();
        all.filter(|case| self.case.contains(case)).collect()
    }
}

/// A workload of `compare`, on a memory stream.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(crate) enum CompareCase {
    /// One record of 256 B in flight, one subscriber.
    Latency,
    /// Batches of 64 records of 256 B at full speed, one subscriber.
    Throughput,
    /// Batches of 64 records of 1 KiB at full speed, ten subscribers.
    Fanout,
}
