//! The command line of `felix-bench`: the only place that names a flag, and the checks that need no network.

mod case;
mod consent;
pub(crate) mod exit;
mod job;
mod latency;
mod sweep;

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
pub use felix_latency::{Class, PolicyChoice};

use crate::host::loopback;
pub use case::{CaseArgs, RoleArgs};
pub use consent::Consent;
pub use job::JobArgs;
pub use latency::LatencyArgs;
pub(crate) use latency::latency_settings;
pub use sweep::{Shape, SweepArgs};

/// Measures Felix: publish to delivery latency and sustained rates, every delivery verified.
#[derive(Debug, Parser)]
#[command(name = "felix-bench", version = felix_latency::environment::LONG_VERSION)]
pub struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// The commands of `felix-bench`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run rows of the latency matrix against a broker.
    Latency(Box<LatencyArgs>),
    /// Vary one parameter, and measure Felix, libzmq, channels and NATS in turns at each value.
    Sweep(Box<SweepArgs>),
    /// Measure one case for a second or two: a broker, or what it is compared with.
    Case(Box<CaseArgs>),
    /// A child process of a case; it reads its requests from standard input.
    #[command(hide = true)]
    Role(RoleArgs),
    /// A child process of a sweep, which measures the system `disk`.
    #[command(hide = true)]
    Disk(DiskArgs),
    /// Print the events of `case --compression`, so that the clients of other systems can publish the same.
    #[command(hide = true)]
    Events,
    /// Turn result lines into one self-contained HTML page, or into CSV, Markdown and SVG.
    Report(ReportArgs),
}

/// The name of a value in flags.
pub(crate) fn value_name(value: &impl ValueEnum) -> String {
    let possible = value.to_possible_value();
    possible.map(|value| value.get_name().into()).unwrap_or_default()
}

pub(crate) fn seconds(text: &str) -> Result<f64, String> {
    let seconds: f64 = text
        .parse()
        .map_err(|_| format!("{text:?} is not a number of seconds"))?;
    if (0.05..=600.0).contains(&seconds) {
        Ok(seconds)
    } else {
        Err("must be between 0.05 and 600".into())
    }
}

fn clients(text: &str) -> Result<usize, String> {
    bounded(text, 1, 1000)
}

/// QUIC needs packets of 1,280 bytes.
pub(crate) fn packet(text: &str) -> Result<u32, String> {
    let bytes = bounded(text, 1280, loopback::USUAL_MTU as usize)?;
    u32::try_from(bytes).map_err(|error| error.to_string())
}

pub(crate) fn bounded(text: &str, min: usize, max: usize) -> Result<usize, String> {
    let number: usize = text
        .parse()
        .map_err(|_| format!("{text:?} is not a whole number"))?;
    if (min..=max).contains(&number) {
        Ok(number)
    } else {
        Err(format!("must be between {min} and {max}"))
    }
}

/// `felix-bench disk`.
#[derive(Clone, Debug, Args)]
pub struct DiskArgs {
    /// Bytes that are written for each sync.
    #[arg(long, value_name = "BYTES", value_parser = |text: &str| bounded(text, 1, 16 << 20))]
    pub write: usize,
    /// Duration of the measurement, in seconds.
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    pub seconds: f64,
    /// Folder on the disk that is measured. It needs up to 2 GiB.
    #[arg(long, value_name = "FOLDER")]
    pub data_dir: PathBuf,
}

/// `felix-bench report`.
#[derive(Clone, Debug, Args)]
pub struct ReportArgs {
    /// Files of result lines, as written by `--json` or found in the results ConfigMap.
    #[arg(required = true, value_name = "RESULTS.jsonl")]
    pub results: Vec<PathBuf>,
    /// Page to write. The default is report.html, unless another format is asked for.
    #[arg(short, long, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Write each table as a CSV file into this folder.
    #[arg(long, value_name = "FOLDER")]
    pub csv: Option<PathBuf>,
    /// Write text and tables as Markdown. With --svg, it shows the charts too.
    #[arg(long, value_name = "FILE")]
    pub markdown: Option<PathBuf>,
    /// Write each chart as an SVG file into this folder.
    #[arg(long, value_name = "FOLDER")]
    pub svg: Option<PathBuf>,
    /// Write the short form: a small table for each kind of comparison, and one chart for each sweep.
    #[arg(long)]
    pub short: bool,
    /// Show all runs, not only the latest of each matrix, sweep and comparison.
    #[arg(long)]
    pub all_sessions: bool,
    /// Show the run whose id begins with this. May be repeated.
    #[arg(long, value_name = "ID", conflicts_with = "all_sessions")]
    pub session: Vec<String>,
    /// A sentence for the top of the page, such as what the cluster was like.
    #[arg(long, value_name = "TEXT")]
    pub note: Option<String>,
}
