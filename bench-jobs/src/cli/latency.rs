//! The flags of `latency`, and the rows that they describe.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::Context;
use clap::parser::ValueSource;
use clap::{Args, CommandFactory};
use felix_latency::row::{self, Preset, Row, RowError, RowSize};

use super::{Class, Cli, JobArgs, PolicyChoice};
use crate::host::disk;

/// Flags that choose whole sets of rows. They conflict with the flags that describe a single row.
const ROWS_OF_THEIR_OWN: [&str; 3] = ["all", "preset", "row"];

/// Flags that do not influence the figures, and may change when a run is resumed.
const NO_SETTINGS: [&str; 15] = [
    "binary",
    "ca",
    "token-file",
    "broker",
    "json",
    "print-json",
    "no-table",
    "results-configmap",
    "results-dir",
    "attempt",
    "join-seconds",
    "metrics-bind",
    "deadline-seconds",
    "resume",
    "write-into-stream",
];

/// `felix-bench latency`.
#[derive(Clone, Debug, Args)]
pub struct LatencyArgs {
    /// Records published before measuring starts; they are verified and never counted.
    #[arg(long, value_name = "RECORDS", conflicts_with = "row")]
    pub warmup: Option<u64>,
    /// Records measured. Without it, a row of batches is sized well past the 16 MiB that the client's QUIC may buffer.
    #[arg(long, value_name = "RECORDS", conflicts_with = "row")]
    pub total: Option<u64>,
    /// Bytes of a record's value. The first 32 are the verification header, so 0 means the header alone.
    #[arg(long, value_name = "BYTES", conflicts_with_all = ROWS_OF_THEIR_OWN)]
    pub payload: Option<u32>,
    /// Subscribers; each gets every record.
    #[arg(long, value_name = "SUBSCRIBERS", conflicts_with_all = ROWS_OF_THEIR_OWN)]
    pub fanout: Option<u32>,
    /// Records in a batch. 1 measures latency, one record in flight; more measures sustained rate.
    #[arg(long, value_name = "RECORDS", conflicts_with_all = ROWS_OF_THEIR_OWN)]
    pub batch: Option<u32>,
    /// Records a second. Each gets an intended send time, and its latency counts from there. The publisher does not wait for acks.
    /// Unless set, five seconds are measured after one of warm-up.
    #[arg(long, value_name = "RECORDS", conflicts_with_all = ROWS_OF_THEIR_OWN, conflicts_with = "await_delivery")]
    pub rate: Option<u64>,
    /// Has no effect: Felix has one encoding, and it is binary.
    #[arg(long)]
    pub binary: bool,
    /// The whole matrix: payload 0, 256, 1024, 4096 by fan-out 1, 10 by batch 1, 64.
    #[arg(long, conflicts_with_all = ["preset", "row"])]
    pub all: bool,
    /// A named set of rows. `quick` is the default where no row is described.
    #[arg(long, value_enum, conflicts_with = "row")]
    pub preset: Option<Preset>,
    /// One row, for example `payload=1024,fanout=10,batch=64,total=200000,warmup=1000`, or with `rate=5000`. May be repeated.
    #[arg(long, value_name = "K=V,...")]
    pub row: Vec<String>,
    /// The broker at an address, the pods and their outputs.
    #[command(flatten)]
    pub job: JobArgs,
    /// Start a broker inside this process and measure that. The default where no address is given.
    #[arg(long, conflicts_with = "address")]
    pub embedded: bool,
    /// Class of the stream where no address is given. For `quorum`, three brokers are started as processes instead of the embedded
    /// one. A broker at an address says what class its stream has.
    #[arg(long, value_enum, default_value = "memory", conflicts_with = "address")]
    pub class: Class,
    /// The broker's program, which runs as a process in place of the embedded broker. Without it, `--class quorum` takes `felix-broker`
    /// beside this one.
    #[arg(long, value_name = "FILE", requires = "class", conflicts_with = "address")]
    pub broker: Option<PathBuf>,
    /// Folder in which that stream is kept during the run. A durable one needs up to 3 GiB, a quorum stream 5 GiB.
    #[arg(long, value_name = "FOLDER", default_value = disk::USUAL_FOLDER, conflicts_with = "address")]
    pub data_dir: PathBuf,
    /// What subscribers of a memory stream ask for when they lag. Those of other classes ask for nothing.
    #[arg(long, value_enum, default_value = "block")]
    pub policy: PolicyChoice,
    /// Connections that the subscribers share. 0 gives each its own.
    #[arg(long, value_name = "CONNECTIONS", default_value_t = 0)]
    pub sub_conns: u32,
    /// At batch 1, also wait for all deliveries (not the ack alone) before the next record leaves.
    #[arg(long)]
    pub await_delivery: bool,
    /// Measure each row this many times, each trial in a fresh process unless this is a Job or one of several pods. The table then has medians and ranges.
    #[arg(long, value_name = "TRIALS", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub trials: Option<u32>,
    /// Continue the latest run of the file of --json. It must have the same build, machine and settings.
    #[arg(long, requires_all = ["trials", "json"])]
    pub resume: bool,
    /// This process is a trial of the row with this index: it prints that row's JSON line and writes nothing else.
    #[arg(long, hide = true, value_name = "INDEX", requires = "trials")]
    pub trial_of_row: Option<usize>,
    /// Append one JSON line per row and trial to this file.
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
    /// Print the JSON line of each row below it.
    #[arg(long)]
    pub print_json: bool,
    /// Print the JSON lines alone.
    #[arg(long, requires = "print_json")]
    pub no_table: bool,
}

impl LatencyArgs {
    /// The rows asked for, checked. Fails where a row is out of bounds or `--row` cannot be read.
    pub fn rows(&self) -> Result<Vec<Row>, RowError> {
        if !self.row.is_empty() {
            return self.row.iter().map(|text| row::parse(text)).collect();
        }
        if self.all {
            return self.overridden(row::preset(Preset::Full));
        }
        if let Some(preset) = self.preset {
            return self.overridden(row::preset(preset));
        }
        let described = self.payload.is_some()
            || self.fanout.is_some()
            || self.batch.is_some()
            || self.total.is_some()
            || self.rate.is_some();
        if !described {
            return self.overridden(row::preset(Preset::Quick));
        }
        let row = Row::sized(
            self.payload.unwrap_or(0),
            self.fanout.unwrap_or(1),
            self.batch.unwrap_or(1),
            RowSize {
                total: self.total,
                warmup: self.warmup,
                rate: self.rate,
            },
        )?;
        Ok(vec![row])
    }

    /// `--total` and `--warmup` beside a preset replace the preset's own figures.
    fn overridden(&self, mut rows: Vec<Row>) -> Result<Vec<Row>, RowError> {
        for row in &mut rows {
            row.total = self.total.unwrap_or(row.total);
            row.warmup = self.warmup.unwrap_or(row.warmup);
            row.check()?;
        }
        Ok(rows)
    }
}

/// The flags of a command line of `latency` that influence its figures and differ from their defaults. A new flag counts
/// unless it is added to [`NO_SETTINGS`].
pub(crate) fn latency_settings(
    line: impl IntoIterator<Item = impl Into<OsString> + Clone>,
) -> anyhow::Result<BTreeMap<String, String>> {
    let cli = Cli::command();
    let matches = cli.clone().try_get_matches_from(line)?;
    let (name, matches) = matches.subcommand().context("no command")?;
    let flags = cli.find_subcommand(name).context("no command")?.get_arguments();
    let settings = flags.filter_map(|flag| {
        let id = flag.get_id().as_str();
        let long = flag.get_long()?;
        let values: Vec<_> = matches.get_raw(id)?.collect();
        let is_default = matches.value_source(id) == Some(ValueSource::DefaultValue)
            || flag
                .get_default_values()
                .iter()
                .map(|value| value.as_os_str())
                .eq(values.iter().copied());
        let values: Vec<_> = values.iter().map(|value| value.to_string_lossy()).collect();
        (!is_default && !NO_SETTINGS.contains(&long)).then(|| (long.to_owned(), values.join(" ")))
    });
    Ok(settings.collect())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::Command;

    fn latency(args: &[&str]) -> Box<LatencyArgs> {
        let line = ["felix-bench", "latency"].iter().chain(args);
        let Command::Latency(args) = Cli::try_parse_from(line).unwrap().command else {
            panic!("not a latency command")
        };
        args
    }

    #[test]
    fn the_single_row_flags_describe_one_row() {
        let args = latency(&[
            "--warmup",
            "500",
            "--total",
            "20000",
            "--payload",
            "1024",
            "--fanout",
            "10",
            "--batch",
            "64",
            "--binary",
        ]);
        let rows = args.rows().unwrap();
        assert_eq!(rows.len(), 1);
        assert_eq!((rows[0].payload, rows[0].fanout, rows[0].batch), (1024, 10, 64));
        assert_eq!((rows[0].total, rows[0].warmup), (20_000, 500));
    }

    #[test]
    fn settings_are_the_flags_that_influence_the_figures() {
        let line = "felix-bench latency --all --trials 5 --policy block --class durable --json a --resume --print-json";
        let settings = latency_settings(line.split(' ')).unwrap();
        let expected = [("all", "true"), ("class", "durable"), ("trials", "5")];
        assert_eq!(
            settings,
            expected
                .map(|(flag, value)| (flag.to_owned(), value.to_owned()))
                .into()
        );
    }

    #[test]
    fn all_is_the_matrix_of_sixteen() {
        assert_eq!(latency(&["--all", "--embedded"]).rows().unwrap().len(), 16);
    }

    #[test]
    fn nothing_described_is_the_quick_preset() {
        assert_eq!(latency(&[]).rows().unwrap(), row::preset(Preset::Quick));
    }

    #[test]
    fn figures_beside_a_set_of_rows_replace_its_own_within_the_bounds() {
        let rows = latency(&["--all", "--total", "64", "--warmup", "0"])
            .rows()
            .unwrap();
        assert!(rows.iter().all(|row| (row.total, row.warmup) == (64, 0)));
        assert!(latency(&["--all", "--total", "0"]).rows().is_err());
        assert!(
            latency(&["--preset", "quick", "--warmup", "9999999999"])
                .rows()
                .is_err()
        );
    }

    #[test]
    fn a_flag_that_would_do_nothing_is_refused() {
        let all = [
            "--all --payload 1",
            "--address a:1 --ca a.crt --class durable",
            "--preset quick --fanout 2",
            "--row payload=1 --batch 2",
            "--row payload=1 --total 9",
            "--all --rate 9",
            "--rate 9 --await-delivery",
            "--row payload=1 --warmup 9",
        ];
        for flags in all {
            let line = ["felix-bench", "latency"].into_iter().chain(flags.split(' '));
            assert!(Cli::try_parse_from(line).is_err(), "{flags}");
        }
    }

    #[test]
    fn an_address_needs_a_ca() {
        assert!(Cli::try_parse_from(["felix-bench", "latency", "--address", "a:1"]).is_err());
        assert!(Cli::try_parse_from(["felix-bench", "latency", "--all", "--row", "payload=1"]).is_err());
    }
}
