//! The flags of `sweep`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, ValueEnum, value_parser};

use super::case::payload;
use super::{JobArgs, bounded, clients, seconds};
use crate::host::disk;
use crate::plan::keyed::{BACKLOG_MIB_MAX, KEYS, KEYS_MAX, SHARDS_MAX};
use crate::results::sweep::{Sweep, System};

/// Flags that are for a given stream, and those for the servers that a sweep starts.
const ONLY_WITH_ADDRESS: [&str; 7] = [
    "transport",
    "stream",
    "results_configmap",
    "results_dir",
    "metrics_bind",
    "deadline_seconds",
    "stall_seconds",
];
const ONLY_WITHOUT_ADDRESS: [&str; 6] = ["all", "shards", "systems", "workers", "data_dir", "broker"];

/// `felix-bench sweep`.
#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("job").args(ONLY_WITH_ADDRESS).multiple(true).requires("address")))]
#[command(mut_arg("address", |address| address.conflicts_with_all(ONLY_WITHOUT_ADDRESS)))]
pub struct SweepArgs {
    /// The sweeps to run.
    #[arg(
        value_name = "NAME",
        value_enum,
        ignore_case = true,
        value_delimiter = ',',
        required_unless_present = "all"
    )]
    pub names: Vec<Sweep>,
    /// Run all but open-messaging and backlog, in about 10 minutes.
    #[arg(long, conflicts_with = "names")]
    pub all: bool,
    /// The systems that take part, with commas between them. Without it, all that this build has.
    #[arg(
        long,
        value_name = "SYSTEM,...",
        value_enum,
        ignore_case = true,
        value_delimiter = ','
    )]
    pub systems: Vec<System>,
    /// Runs of each system at each point.
    #[arg(long, value_name = "TRIALS", default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    pub trials: u32,
    /// How long each run measures, in seconds; those of `rate` measure twice as long. Without it 0.5, and 2 with --long or --address.
    /// In open-messaging and backlog, 10.
    #[arg(long, value_name = "SECONDS", value_parser = window)]
    pub seconds: Option<f64>,
    /// Measure more points, for longer, and find the knee more closely.
    #[arg(long)]
    pub long: bool,
    /// Append one JSON line per run to this file.
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
    /// Threads of each process with publishers or subscribers. On a machine with many cores, one thread may be the limit.
    #[arg(long, value_name = "THREADS", default_value_t = 1, value_parser = |text: &str| bounded(text, 1, 64))]
    pub workers: usize,
    /// Folder on the disk that durable and quorum streams are measured on. It needs up to 5 GiB during a run, and 24 GiB for open-messaging
    /// and backlog.
    #[arg(long, value_name = "FOLDER", default_value = disk::USUAL_FOLDER)]
    pub data_dir: PathBuf,
    /// The broker's program. Without it, `felix-broker` beside this one.
    #[arg(long, value_name = "FILE")]
    pub broker: Option<PathBuf>,
    /// The NATS server's program; `dev/measure/nats/build` builds one.
    #[arg(long, value_name = "FILE", env = "FELIX_BENCH_NATS_SERVER")]
    pub nats_server: Option<PathBuf>,
    /// With an address, Felix alone is measured, on a stream of that broker.
    #[command(flatten)]
    pub job: JobArgs,
    /// The load of the presets.
    #[command(flatten)]
    pub shape: Shape,
}

/// The load of the presets `open-messaging` and `backlog`.
#[derive(Clone, Copy, Debug, Args, Eq, PartialEq)]
#[command(next_help_heading = "The sweeps open-messaging and backlog")]
pub struct Shape {
    /// Shards of the quorum stream. With --address, the given stream has its own.
    #[arg(long, default_value_t = Self::USUAL.shards, value_parser = value_parser!(u32).range(1..=SHARDS_MAX))]
    pub shards: u32,
    /// Each record gets one of this many keys at random.
    #[arg(long, default_value_t = Self::USUAL.keys, value_parser = value_parser!(u32).range(1..=KEYS_MAX))]
    pub keys: u32,
    /// Publishers, each a client of its own.
    #[arg(long, default_value_t = Self::USUAL.publishers, value_parser = clients)]
    pub publishers: usize,
    /// Consumers, which divide the shards among them.
    #[arg(long, default_value_t = Self::USUAL.consumers, value_parser = clients)]
    pub consumers: usize,
    /// Bytes of a record's value.
    #[arg(long, value_name = "BYTES", default_value_t = Self::USUAL.payload, value_parser = payload)]
    pub payload: usize,
    /// What piles up in the sweep backlog. Choose several times the memory of a broker.
    #[arg(long, value_name = "MIB", default_value_t = Self::USUAL.backlog_mib, value_parser = value_parser!(u64).range(1..=BACKLOG_MIB_MAX))]
    pub backlog_mib: u64,
}

impl Shape {
    /// That of the OpenMessaging Benchmark. The backlog is three times the default memory limit of a broker's pod.
    pub(crate) const USUAL: Self = Self {
        shards: 100,
        keys: KEYS,
        publishers: 4,
        consumers: 4,
        payload: 1024,
        backlog_mib: 3072,
    };
}

impl SweepArgs {
    /// The sweeps that were asked for, each once.
    pub(crate) fn sweeps(&self) -> Vec<Sweep> {
        let all = Sweep::value_variants().iter().copied();
        all.filter(|sweep| (self.all && !sweep.is_preset()) || self.names.contains(sweep))
            .collect()
    }

    /// The length of a usual window.
    pub(crate) fn seconds(&self, sweep: Sweep) -> f64 {
        if sweep.is_preset() {
            return self.seconds.unwrap_or(10.0);
        }
        let is_long = self.long || self.job.address.is_some();
        self.seconds.unwrap_or(if is_long { 2.0 } else { 0.5 })
    }
}

/// The limit is lower than that of `case`, because the sweep `rate` measures for longer than `--seconds`.
fn window(text: &str) -> Result<f64, String> {
    let seconds = seconds(text).ok().filter(|seconds| *seconds <= 300.0);
    seconds.ok_or_else(|| "must be a number of seconds between 0.05 and 300".into())
}
