//! The flags of `backup` and `restore`.

use std::{path::PathBuf, time::Duration};

use clap::{
    Args, Subcommand,
    builder::{BoolishValueParser, PossibleValuesParser, TypedValueParser as _},
};
use felix_admin::StreamClass;
use felix_backup::Location;
use jiff::Timestamp;

use super::{Origin, values};

#[derive(Args)]
#[command(disable_help_subcommand = true, subcommand_negates_reqs = true)]
pub(crate) struct Backup {
    /// s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///FOLDER; one for each cluster
    #[arg(required = true)]
    pub(crate) url: Option<Location>,
    /// Delete older backups, but never the newest of a stream
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = values::duration)]
    pub(crate) keep: Duration,
    /// Copy again what is missing from earlier backups. One run of each day does that anyway
    #[arg(long)]
    pub(crate) heal: bool,
    /// After a success, write the warnings to this file, one a line
    #[arg(long, value_name = "FILE", env = "FELIX_WARNINGS_FILE")]
    pub(crate) warnings_file: Option<PathBuf>,
    #[command(subcommand)]
    pub(crate) action: Option<Action>,
}

#[derive(Subcommand)]
pub(crate) enum Action {
    /// Show what can be restored
    List {
        /// Where the backups are
        url: Location,
    },
    /// Read all backups, and check them
    Verify {
        /// Where the backups are
        url: Location,
        /// Warn only of the choices that `restore --exclusive` would ask for
        #[arg(long, env = "FELIX_RESTORE_EXCLUSIVE", value_parser = BoolishValueParser::new())]
        exclusive: bool,
    },
    /// Delete all backups of one stream
    Forget {
        /// Where the backups are
        url: Location,
        /// Name of the stream
        stream: String,
        /// Its incarnation, as `backup list` shows it
        #[arg(value_parser = id)]
        incarnation: String,
    },
}

#[derive(Args)]
#[group(skip)]
pub(crate) struct Restore {
    /// Name of the stream [default: all that were not deleted]
    #[arg(value_parser = values::stream)]
    pub(crate) stream: Option<String>,
    /// Restore it under this name
    #[arg(long = "as", value_name = "NAME", requires = "stream", value_parser = values::stream)]
    pub(crate) name: Option<String>,
    /// Give Kafka's groups their offsets under that name too. Their members then need the right to subscribe to it
    #[arg(long, requires = "name")]
    pub(crate) kafka_offsets: bool,
    /// Leave out the records after this time, such as 2026-05-04T12:00Z, or this age, such as 10m
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) until: Option<Timestamp>,
    /// Take this one of several streams of that name; `backup list` shows them
    #[arg(long, value_name = "ID", requires = "stream", value_parser = id)]
    pub(crate) incarnation: Option<String>,
    /// Take only the backups of this cluster, if several have written to the store; `backup list` shows them
    #[arg(long, value_name = "ID", value_parser = id)]
    pub(crate) writer: Option<String>,
    /// Restore with this class [default: that of the backup]
    #[arg(long, ignore_case = true, value_parser = PossibleValuesParser::new(["durable", "quorum"]).try_map(|name| serde_json::from_value::<StreamClass>(name.to_lowercase().into())))]
    pub(crate) class: Option<StreamClass>,
    /// Restore with this retention, which counts from when a record was first stored. It shortens only that of a named stream [default: that of the backup]
    #[arg(long, value_name = "DURATION", value_parser = values::seconds, allow_negative_numbers = true)]
    pub(crate) retention_age: Option<u64>,
    /// Restore a gap in place of each object that is damaged or missing
    #[arg(long)]
    pub(crate) skip_damaged: bool,
    /// Succeed although an existing stream may lack records of its backup, as when it was restored from an earlier one
    #[arg(long, env = "FELIX_ALLOW_INCOMPLETE", value_parser = BoolishValueParser::new())]
    pub(crate) allow_incomplete: bool,
    /// Recover a whole cluster: fail if it has a stream from another store or writer, restore expired backups as empty streams, and exit with 5 if there is no backup
    #[arg(long, env = "FELIX_RESTORE_EXCLUSIVE", value_parser = BoolishValueParser::new())]
    pub(crate) exclusive: bool,
}

impl Restore {
    /// The flags as another `felix` reads them.
    pub(crate) fn to_arguments(&self) -> Vec<String> {
        let class = self
            .class
            .as_ref()
            .map(|class| crate::json::text(&serde_json::json!(class)).to_owned());
        let flags = [
            ("as", self.name.clone()),
            ("until", self.until.map(|time| time.to_string())),
            ("incarnation", self.incarnation.clone()),
            ("writer", self.writer.clone()),
            ("class", class),
            (
                "retention-age",
                self.retention_age.map(|seconds| format!("{seconds}s")),
            ),
        ];
        let flags = flags
            .into_iter()
            .filter_map(|(flag, value)| Some(format!("--{flag}={}", value?)));
        let skip = self.skip_damaged.then(|| "--skip-damaged".to_owned());
        let allow = self.allow_incomplete.then(|| "--allow-incomplete".to_owned());
        let exclusive = self.exclusive.then(|| "--exclusive".to_owned());
        let offsets = self.kafka_offsets.then(|| "--kafka-offsets".to_owned());
        // A name may begin with `-`.
        let stream = self
            .stream
            .iter()
            .flat_map(|name| ["--".to_owned(), name.clone()]);
        flags
            .chain(skip)
            .chain(allow)
            .chain(exclusive)
            .chain(offsets)
            .chain(stream)
            .collect()
    }
}

/// Ids are hexadecimal, and their beginning is enough.
fn id(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" => Err("write an id as `backup list` shows it, or its beginning"),
        id => Ok(id.to_lowercase()),
    }
}

fn time(text: &str) -> Result<Timestamp, &'static str> {
    match values::origin(text) {
        Ok(Origin::Time(time)) => Ok(time),
        Ok(Origin::Latest | Origin::Earliest | Origin::Offset(_)) | Err(_) => {
            Err("write a time with its zone such as 2026-05-04T12:00Z, or an age such as 10m")
        }
    }
}
