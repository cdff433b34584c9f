//! The flags of `table` and `pairs`.

use std::path::PathBuf;

use clap::Args;

use crate::cli::{bounded, packet, seconds};
use crate::host::disk;

/// `felix-experiments table`.
#[derive(Clone, Debug, Args)]
pub(crate) struct TableArgs {
    /// Compare only where the name holds this text, for example `1to10-1024` or `durable`; several texts with commas
    /// between them must all be in it. May be repeated. `--list` shows the names.
    #[arg(long, value_name = "TEXT,...")]
    pub(crate) only: Vec<String>,
    /// Show what would be compared.
    #[arg(long)]
    pub(crate) list: bool,
    /// Fail if a ratio misses its bound.
    #[arg(long)]
    pub(crate) strict: bool,
    /// Run only the main comparisons, in about 15 minutes: Felix with core NATS over TLS and with JetStream.
    #[arg(long, conflicts_with = "only")]
    pub(crate) short: bool,
    /// Bytes of the loopback's packets. May be repeated. Without it, 1500, which most pods' networks carry, and the 65536 of
    /// the machine's own loopback. Other sizes than that need root, or a system that lets all users have network namespaces.
    /// Durable streams, clusters and patterns are measured only with the largest.
    #[arg(long, value_name = "BYTES", value_parser = packet)]
    pub(crate) mtu: Vec<u32>,
    /// Number of pairs for each comparison; fewer than 21 say little, and fewer than 6 get their range in place of an interval. Without it 21, 12 with --short, and 7 for durable
    /// streams, clusters and patterns.
    #[arg(long, value_name = "PAIRS", value_parser = pairs)]
    pub(crate) pairs: Option<usize>,
    /// How long each run measures, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 1.0, value_parser = seconds)]
    pub(crate) seconds: f64,
    /// Folder on the disk that durable and quorum streams are measured on. It needs 6 GiB during the run.
    #[arg(long, value_name = "FOLDER", default_value = disk::USUAL_FOLDER)]
    pub(crate) data_dir: PathBuf,
    /// Where the table is written, in Markdown.
    #[arg(short, long, value_name = "FILE", default_value = "table.md")]
    pub(crate) output: PathBuf,
    /// The result file for `report`, which is appended to. It gets each line of the table, and the pairs of runs behind it.
    #[arg(long, value_name = "FILE", default_value = "table.jsonl")]
    pub(crate) json: PathBuf,
    /// The broker's program. Without it, `felix-broker` beside this one.
    #[arg(long, value_name = "FILE")]
    pub(crate) broker: Option<PathBuf>,
    /// The NATS server's program; `dev/measure/nats/build` builds one.
    #[arg(long, value_name = "FILE", env = "FELIX_BENCH_NATS_SERVER")]
    pub(crate) nats_server: Option<PathBuf>,
    /// Repeats the order of a former run.
    #[arg(long, value_name = "NUMBER")]
    pub(crate) seed: Option<u64>,
}

/// `felix-experiments pairs`.
#[derive(Clone, Debug, Args)]
pub(crate) struct PairsArgs {
    /// First command, run by `sh -c`. It prints a JSON object; the last one counts.
    #[arg(long, value_name = "COMMAND")]
    pub(crate) a: String,
    /// Second command.
    #[arg(long, value_name = "COMMAND")]
    pub(crate) b: String,
    /// Path of the figure in the object, for example `result.deliveredBytesPerSecond`.
    #[arg(long, value_name = "PATH")]
    pub(crate) field: String,
    /// Path of a second figure that is compared likewise, for example processor time.
    #[arg(long, value_name = "PATH")]
    pub(crate) cost: Option<String>,
    /// Number of pairs; fewer than 21 say little, and fewer than 6 get their range in place of an interval.
    #[arg(long, value_name = "PAIRS", default_value_t = 21, value_parser = pairs)]
    pub(crate) pairs: usize,
    /// Append every pair to this file.
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Repeats the order of a former run.
    #[arg(long, value_name = "NUMBER")]
    pub(crate) seed: Option<u64>,
}

fn pairs(text: &str) -> Result<usize, String> {
    bounded(text, 1, 10_000)
}
