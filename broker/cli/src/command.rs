//! The commands and flags that `felix` and `kubectl felix` share.
//!
//! The plugin sends these types to the `felix` of the broker's image, which may be of another version. So a new field needs a
//! default, and must be left out of the JSON while it has that.

mod access;
pub(crate) mod backup;
mod delete_records;
mod get;
mod group_settings;
mod limits;
mod line;
mod policies;
mod redrive;
mod repair;
mod requests;
mod settings;
mod show_group;
mod table;
mod update;
pub(crate) mod values;
mod words;

use std::{ffi::OsString, fmt, time::Duration};

use clap::Args;
use felix_admin::StreamClass;
use felix_client::{Nanos, Start};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{exit::Failure, publish::LineSet};
pub(crate) use access::{Access, Rights};
pub(crate) use delete_records::DeleteRecords;
pub(crate) use get::GetKey;
pub(crate) use group_settings::{CreateGroup, DeclareGroup, ShardOffsets, UpdateGroup};
pub(crate) use limits::{ClusterLimits, LimitStream, NewLimit};
pub(crate) use line::{CommandLine, Line};
pub(crate) use redrive::Redrive;
pub(crate) use repair::RepairJob;
pub(crate) use requests::{Reply, SendRequest};
pub(crate) use settings::Settings;
pub(crate) use show_group::ShowGroup;
pub(crate) use table::ShowTable;
pub(crate) use update::UpdateStream;

/// What the user asks for.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Request {
    pub(crate) command: Command,
    pub(crate) options: Options,
}

#[derive(Args, Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[command(next_display_order = 100)]
pub(crate) struct Options {
    /// Print JSON, with one object on each line
    #[arg(long, short = 'J', global = true)]
    pub(crate) json: bool,
    /// How long to wait for the broker, for example 30s [default: 5s to connect, 60s for a response, 10s for a reply]
    #[arg(long, global = true, value_name = "DURATION", value_parser = values::duration)]
    pub(crate) timeout: Option<Duration>,
}

/// A command with its flags. [`CommandLine`] has the help texts.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) enum Command {
    Publish(Publish),
    Tail(Tail),
    Table(ShowTable),
    Get(GetKey),
    Request(SendRequest),
    Reply(Reply),
    Streams,
    /// Shows the shards of this stream.
    Shards(String),
    CreateStream(CreateStream),
    UpdateStream(UpdateStream),
    DeleteStream(DeleteStream),
    DeleteRecords(DeleteRecords),
    LimitStream(LimitStream),
    /// Lists the named subscriptions of this stream.
    Subscriptions(String),
    ResetSubscription(ResetSubscription),
    DeleteSubscription(DeleteSubscription),
    /// Lists the consumer groups of this stream.
    Groups(String),
    /// Lists the consumer groups of all streams.
    AllGroups,
    /// What the plugin of 0.7.0 sends for `streams list` and `groups list`.
    List(Listed),
    ShowGroup(ShowGroup),
    DeclareGroup(DeclareGroup),
    ResetGroup(ResetGroup),
    Redrive(Redrive),
    RepairJob(RepairJob),
    ReserveName(ReserveName),
    DeleteGroup(DeleteGroup),
    Brokers,
    Clients,
    /// A variant of its own, because the `felix` of 0.7.0 reads only [`Self::Clients`].
    FilteredClients(crate::admin::clients::Filter),
    Limits(ClusterLimits),
    Access(Access),
    Teams,
    Transactions,
    AbortTransaction(AbortTransaction),
    Bench(Bench),
}

/// What [`Command::List`] lists.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) enum Listed {
    Streams,
    Groups,
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Publish {
    /// Name of the stream
    #[arg(value_parser = values::stream)]
    pub(crate) stream: String,
    /// Each VALUE becomes one record. Without a VALUE, or with only -, each line of standard input becomes a record
    #[arg(value_name = "VALUE", allow_negative_numbers = true)]
    pub(crate) values: Vec<OsString>,
    /// Give this key to each record that has no key of its own
    #[arg(long, short)]
    pub(crate) key: Option<OsString>,
    /// Split each record at the first DELIMITER into key and value; \t is a tab, and \x01 the byte 1
    #[arg(long, short = 'K', value_name = "DELIMITER", value_parser = values::delimiter)]
    pub(crate) key_delimiter: Option<String>,
    /// Add a header to each record; may be repeated
    #[arg(long = "header", short = 'H', value_name = "NAME=VALUE", value_parser = values::header)]
    pub(crate) headers: Vec<(String, String)>,
    /// Deliver the records to groups only after a delay such as 10m, or at a time such as 2026-05-04T12:00Z. Subscriptions get them at once
    #[arg(long, value_name = "TIME", value_parser = values::later)]
    pub(crate) deliver_at: Option<Timestamp>,
    /// Give the record this id, so that it is stored only once. The stream needs a --deduplication-window
    #[arg(long)]
    pub(crate) id: Option<String>,
    /// Give each record an id made of PREFIX and its position in the input, so that publishing the same input again stores nothing twice
    #[arg(long, value_name = "PREFIX", conflicts_with = "id")]
    pub(crate) id_prefix: Option<String>,
    /// Store the records only if the key is unchanged since this version, which `get --with-version` prints. All of them are stored, or none
    #[arg(long, value_name = "VERSION", value_parser = values::version, requires = "key")]
    #[arg(conflicts_with_all = ["id", "id_prefix", "lines", "linger", "key_delimiter", "from_json"])]
    pub(crate) if_unchanged: Option<String>,
    /// Publish only these lines of the input, such as 2,7-9,31-. A failed command prints this list. The lines keep their ids
    #[arg(long, value_name = "LIST", allow_hyphen_values = true)]
    pub(crate) lines: Option<LineSet>,
    /// Let each batch wait this long for further records, such as 5ms, so that slow input compresses better [default: 0]
    #[arg(long, value_name = "DURATION", value_parser = values::linger)]
    pub(crate) linger: Option<Duration>,
    /// Publish all of standard input as one record, byte for byte
    #[arg(long)]
    pub(crate) raw: bool,
    /// Read the records in the format that `tail --json` prints. A value may be any JSON, and a record may have an id
    #[arg(long, conflicts_with_all = ["raw", "key_delimiter"])]
    pub(crate) from_json: bool,
    /// Delete keys of a compacted stream: that of --key, or each VALUE, or each line of standard input
    #[arg(long, conflicts_with_all = ["raw", "key_delimiter", "from_json"])]
    #[serde(default)]
    pub(crate) delete: bool,
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Tail {
    /// Name of the stream
    #[arg(value_parser = values::stream)]
    pub(crate) stream: String,
    /// Where to begin: latest, earliest, an offset, an age such as 10m, a date in UTC, or a time such as 2026-05-04T12:00Z
    /// [default: earliest with --group, --name, --exit or --until, and otherwise latest]
    #[arg(long, short = 'o', value_name = "START", value_parser = values::origin, allow_negative_numbers = true)]
    pub(crate) from: Option<Origin>,
    /// Begin with the last records of each shard, this many. With --key or --prefix, only matching records count
    #[arg(long, value_name = "RECORDS", conflicts_with_all = ["from", "group"])]
    pub(crate) last: Option<u64>,
    /// Resume this named subscription at its committed offsets, and commit the printed records. --from and --last apply only if the name is new
    #[arg(long, value_parser = values::subscription)]
    pub(crate) name: Option<String>,
    /// Read only this shard, counted from 0
    #[arg(long, alias = "partition", value_name = "NUMBER", conflicts_with = "name")]
    pub(crate) shard: Option<u32>,
    /// Print only the records with this key; may be repeated
    #[arg(long = "key", short, value_name = "KEY", conflicts_with_all = ["name", "group"])]
    #[serde(default)]
    pub(crate) keys: Vec<OsString>,
    /// Print only the records whose key begins with this; may be repeated
    #[arg(long = "prefix", value_name = "PREFIX", conflicts_with_all = ["name", "group"])]
    #[serde(default)]
    pub(crate) prefixes: Vec<OsString>,
    /// Join this consumer group, and acknowledge the printed records. --from applies only if the group is new
    #[arg(long, short, value_name = "NAME", value_parser = values::subscription, conflicts_with_all = ["name", "shard", "exit"])]
    pub(crate) group: Option<String>,
    /// Join as a member of an ordered group, which keeps the order of the records of each key
    #[arg(long, requires = "group")]
    #[serde(default)]
    pub(crate) ordered: bool,
    /// Publish the group's records that have failed too often to this stream, instead of printing them
    #[arg(long, value_name = "STREAM", value_parser = values::stream, requires = "group")]
    pub(crate) dead_letters: Option<String>,
    /// How often a record may fail before it becomes a dead letter [default: 5]
    #[arg(long, value_name = "NUMBER", requires = "dead_letters", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) max_attempts: Option<u32>,
    /// How long the broker waits for a heartbeat before it gives this member's records to other members [default: 3s]
    #[arg(long, value_name = "DURATION", value_parser = values::duration, requires = "group")]
    pub(crate) session_timeout: Option<Duration>,
    /// End after this many records
    #[arg(long, short, value_name = "RECORDS")]
    pub(crate) count: Option<u64>,
    /// End after the last record that is stored now
    #[arg(long, short)]
    pub(crate) exit: bool,
    /// End before the records that were stored at this time or later: an age such as 10m, a date in UTC, or a time
    #[arg(long, value_name = "TIME", value_parser = values::earlier, conflicts_with_all = ["group", "last", "_follow"])]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) until: Option<Timestamp>,
    // `tail` follows unless it has --exit. The flag is accepted out of habit.
    #[arg(
        long = "follow",
        short = 'f',
        short_alias = 'F',
        hide = true,
        conflicts_with = "exit"
    )]
    #[serde(skip)]
    _follow: bool,
    /// Print time, shard, offset, due time, key and headers before each value
    #[arg(long, short, group = "format")]
    pub(crate) verbose: bool,
    /// Print the key and DELIMITER before each value; \t is a tab
    #[arg(long, short = 'K', value_name = "DELIMITER", value_parser = values::delimiter, group = "format")]
    pub(crate) key_delimiter: Option<String>,
    /// Write the values byte for byte, with nothing between them, to a file or a pipe
    #[arg(long, group = "format")]
    pub(crate) raw: bool,
    /// Write only gaps and errors to standard error
    #[arg(long, short)]
    pub(crate) quiet: bool,
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Bench {
    /// Measure a temporary stream with the settings of this one, which gets no records
    #[arg(value_parser = values::stream)]
    pub(crate) stream: Option<String>,
    /// Class of the temporary stream [default: memory]
    #[arg(long, ignore_case = true, value_parser = settings::class(), conflicts_with = "stream")]
    #[serde(skip)]
    pub(crate) class: Option<StreamClass>,
    /// Shards of the temporary stream [default: 1]
    #[arg(long, value_name = "NUMBER", value_parser = values::shards, conflicts_with = "stream")]
    #[serde(skip)]
    pub(crate) shards: Option<u32>,
    /// Fill STREAM itself with some 600 MB of test records. Its readers get them, and its own records may be deleted (not with kubectl felix)
    #[arg(long, requires = "stream")]
    #[serde(skip)]
    pub(crate) write_into_stream: bool,
    /// Save the results as an HTML page (only with kubectl felix)
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    pub(crate) output: Option<std::path::PathBuf>,
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CreateStream {
    /// Name of the stream
    #[arg(value_parser = values::stream)]
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) settings: Settings,
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DeleteStream {
    /// Name of the stream
    #[arg(value_parser = values::stream)]
    pub(crate) name: String,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ResetSubscription {
    /// Name of the stream
    #[arg(value_parser = values::stream)]
    pub(crate) stream: String,
    /// Name of the subscription
    #[arg(value_parser = values::subscription)]
    pub(crate) name: String,
    /// Where the subscription resumes: earliest, latest, an offset, an age such as 10m, or a time such as 2026-05-04T12:00Z
    #[arg(long, value_name = "START", value_parser = values::origin, allow_negative_numbers = true)]
    pub(crate) to: Origin,
    /// Create the subscription if it does not exist
    #[arg(long)]
    pub(crate) create: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DeleteSubscription {
    /// Name of the stream
    #[arg(value_parser = values::stream)]
    pub(crate) stream: String,
    /// Name of the subscription
    #[arg(value_parser = values::subscription)]
    pub(crate) name: String,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ResetGroup {
    /// Name of the stream
    #[arg(value_parser = values::stream)]
    pub(crate) stream: String,
    /// Name of the group. For a group of Kafka's clients, write kafka:ID
    #[arg(value_parser = values::group)]
    pub(crate) name: String,
    /// Where the group resumes: earliest, latest, an age such as 10m, or a time such as 2026-05-04T12:00Z
    #[arg(long, required_unless_present = "offsets", value_name = "START", value_parser = values::group_origin, allow_negative_numbers = true)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) to: Option<Origin>,
    /// Where the group resumes in these shards, such as 0=17,1=40. It stays where it is in the others
    #[arg(long, conflicts_with = "to", value_name = "SHARD=OFFSET,...")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) offsets: Option<ShardOffsets>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ReserveName {
    /// Name of the stream
    #[arg(value_parser = values::stream)]
    pub(crate) stream: String,
    /// Name of the group or the named subscription. For a group of Kafka's clients, write kafka:ID
    #[arg(value_parser = values::group)]
    pub(crate) name: String,
    /// The namespace that gets the name
    #[arg(long = "for", value_name = "NAMESPACE")]
    pub(crate) owner: String,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DeleteGroup {
    /// Name of the stream
    #[arg(value_parser = values::stream)]
    pub(crate) stream: String,
    /// Name of the group. For a group of Kafka's clients, write kafka:ID
    #[arg(value_parser = values::group)]
    pub(crate) name: String,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AbortTransaction {
    /// The producer's transactional.id
    pub(crate) id: String,
    /// The client as the list shows it, if several clients use this id
    #[arg(long, value_name = "IDENTITY")]
    pub(crate) client: Option<String>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
}

/// Where `tail` begins, or where a reset moves a subscription or a group.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub(crate) enum Origin {
    Latest,
    Earliest,
    Offset(u64),
    Time(Timestamp),
}

impl ResetGroup {
    /// Where the group is to resume, in words.
    pub(crate) fn target(&self) -> String {
        let offsets = self.offsets.as_ref().map(ShardOffsets::to_string);
        self.to.map(|to| to.to_string()).or(offsets).unwrap_or_default()
    }
}

impl Command {
    /// Whether it reads standard input.
    pub(crate) fn reads_input(&self) -> bool {
        matches!(self, Self::Publish(publish) if publish.values.is_empty())
            || matches!(self, Self::Request(request) if request.value.is_none())
    }
}

impl Tail {
    /// Whether it reads only records that are stored already.
    pub(crate) const fn has_end(&self) -> bool {
        self.exit || self.until.is_some()
    }

    /// `--from`, or its default for a command that has to miss no record.
    pub(crate) fn origin(&self) -> Option<Origin> {
        let reads_all =
            self.last.is_none() && (self.group.is_some() || self.name.is_some() || self.has_end());
        self.from.or_else(|| reads_all.then_some(Origin::Earliest))
    }
}

impl Origin {
    pub(crate) fn start(self) -> Start {
        match self {
            Self::Latest => Start::Latest,
            Self::Earliest => Start::Earliest,
            Self::Offset(offset) => Start::Offset(offset),
            Self::Time(time) => Start::exact_time(Nanos(
                u64::try_from(time.as_nanosecond().max(0)).unwrap_or(u64::MAX),
            )),
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("the next record"),
            Self::Earliest => f.write_str("the earliest record kept"),
            Self::Offset(offset) => write!(f, "offset {offset}"),
            Self::Time(time) => write!(f, "{time:.0}"),
        }
    }
}

impl Request {
    /// The request of this process's command line. It refuses what the parser cannot know to be wrong.
    pub(crate) fn new(line: CommandLine, options: Options, to_terminal: bool) -> Result<Self, Failure> {
        let mut command = line.into_command()?;
        if let Command::Tail(tail) = &mut command {
            // The `felix` in a pod may be of another release, and have other defaults.
            tail.from = tail.origin();
        }
        if let Command::CreateStream(create) = &command {
            create.settings.check()?;
        }
        if let Some(mistake) = mistake(&command, options, to_terminal) {
            return Err(Failure::usage(mistake));
        }
        Ok(Self { command, options })
    }
}

fn mistake(command: &Command, options: Options, to_terminal: bool) -> Option<&'static str> {
    if matches!(command, Command::Publish(publish) if publish.raw && !publish.values.is_empty()) {
        return Some("--raw publishes standard input; leave out the values");
    }
    // For a time in the future the broker would move to the next record, although that is older than the time.
    if let Command::ResetSubscription(ResetSubscription { to, .. })
    | Command::ResetGroup(ResetGroup { to: Some(to), .. }) = command
        && matches!(to, Origin::Time(time) if *time > Timestamp::now())
    {
        return Some("--to is in the future; write an earlier time, or latest");
    }
    let is_raw = matches!(
        command,
        Command::Tail(Tail { raw: true, .. })
            | Command::Table(ShowTable { raw: true, .. })
            | Command::Get(GetKey { raw: true, .. })
            | Command::Request(SendRequest { raw: true, .. })
    );
    let has_details = matches!(command, Command::Tail(tail) if tail.verbose || tail.key_delimiter.is_some())
        || matches!(command, Command::Table(table) if table.key_delimiter.is_some())
        || matches!(command, Command::Reply(reply) if reply.verbose);
    if options.json && (is_raw || has_details) {
        return Some("--json prints the whole record; leave out --raw, --verbose and --key-delimiter");
    }
    (is_raw && to_terminal)
        .then_some("--raw does not write to a terminal; redirect the output to a file or a program")
}
