//! The commands as the user types them, and their translation into a [`Command`].

use std::{env, ffi::OsStr};

use clap::{Args, Subcommand};

use super::{
    AbortTransaction, Access, Bench, ClusterLimits, Command, CreateStream, DeleteGroup, DeleteStream,
    DeleteSubscription, GetKey, LimitStream, Publish, Redrive, Reply, ReserveName, ResetGroup,
    ResetSubscription, SendRequest, ShowGroup, ShowTable, Tail, UpdateStream,
    repair::{ChosenJob, DeadLetterJob, SkipJob},
    values,
};
use crate::{admin::clients::Filter, completions::Shell, exit::Failure};

#[derive(Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process has one")]
pub(crate) enum Line {
    #[command(flatten)]
    Command(CommandLine),
    /// Read a password from standard input and print its hash, to add a user through the admin API
    HashPassword,
    /// Print the completions for a shell
    Completions {
        #[arg(ignore_case = true)]
        shell: Shell,
        /// Print what may follow this unfinished command line. The scripts call this
        #[arg(long, hide = true)]
        line: Option<String>,
    },
}

/// The commands that need a broker.
#[derive(Subcommand)]
pub(crate) enum CommandLine {
    /// Publish the arguments, or the lines of standard input, and report what was acknowledged
    #[command(visible_alias = "pub", alias = "produce")]
    Publish(Publish),
    /// Print the records of a stream as they come
    #[command(visible_alias = "sub", aliases = ["consume", "subscribe"])]
    Tail(Tail),
    /// Print the latest value of each key of a compacted stream
    Table(ShowTable),
    /// Print the latest value of one key
    Get(GetKey),
    /// Send a request, and print its reply
    #[command(visible_alias = "req")]
    Request(SendRequest),
    /// Print the requests of a stream, and reply to each
    Reply(Reply),
    /// List, show, create, update or delete streams, or delete their records
    #[command(aliases = ["stream", "topics", "topic"])]
    Streams(Streams),
    /// List, reset or delete the named subscriptions of a stream
    #[command(alias = "subscription")]
    Subscriptions(Subscriptions),
    /// List consumer groups and their jobs, or change a group
    #[command(aliases = ["group", "consumer-groups"])]
    Groups(Groups),
    /// List or abort the open transactions of Kafka's producers
    Transactions(Transactions),
    /// List the brokers, and how many shards each leads
    Brokers,
    /// List the 100 connected clients that lag most, and the subscribers that have lost records
    Clients(Filter),
    /// Show or change the default retention and the limit on connections
    Limits(ClusterLimits),
    /// Show or change who may publish and subscribe
    #[command(aliases = ["acl", "acls"], disable_help_subcommand = true)]
    Access {
        /// Show only the rules that apply to this stream
        #[arg(value_parser = values::stream)]
        stream: Option<String>,
        #[command(subcommand)]
        command: Option<Access>,
    },
    /// List the teams, and what they use of their budgets
    Teams,
    /// Measure latency and throughput for about a minute, at full load
    Bench(Bench),
}

#[derive(Args)]
#[command(disable_help_subcommand = true)]
pub(crate) struct Streams {
    /// Show the shards and settings of this stream. If its name is also a command, write -- before it [default: list all streams]
    #[arg(value_parser = values::stream)]
    name: Option<String>,
    #[command(subcommand)]
    change: Option<StreamChange>,
}

#[derive(Subcommand)]
enum StreamChange {
    /// List all streams with their size and state
    List,
    /// Show the shards and settings of a stream
    Show {
        /// Name of the stream
        #[arg(value_parser = values::stream)]
        name: String,
    },
    /// Create a stream. An existing stream is never changed
    Create(CreateStream),
    /// Change settings of a stream. Those that you do not give stay as they are
    Update(UpdateStream),
    /// Set or remove the rate limit of a stream
    Limit(LimitStream),
    /// Delete a stream with all its records
    Delete(DeleteStream),
    /// Delete the oldest records of a stream, or all, and keep the stream
    DeleteRecords(super::DeleteRecords),
}

#[derive(Args)]
#[command(disable_help_subcommand = true, subcommand_negates_reqs = true)]
pub(crate) struct Subscriptions {
    /// List the subscriptions of this stream. If its name is also a command, write -- before it
    #[arg(required = true, value_parser = values::stream)]
    stream: Option<String>,
    #[command(subcommand)]
    change: Option<SubscriptionChange>,
}

#[derive(Subcommand)]
enum SubscriptionChange {
    /// List the named subscriptions of a stream with their lag
    List {
        /// Name of the stream
        #[arg(value_parser = values::stream)]
        stream: String,
    },
    /// Move a named subscription to other offsets. A program that uses it is disconnected
    Reset(ResetSubscription),
    /// Delete a named subscription with its committed offsets
    Delete(DeleteSubscription),
}

#[derive(Args)]
#[command(disable_help_subcommand = true)]
pub(crate) struct Groups {
    /// List the groups of this stream. If its name is also a command, write -- before it [default: those of all streams]
    #[arg(value_parser = values::stream)]
    stream: Option<String>,
    #[command(subcommand)]
    change: Option<GroupChange>,
}

#[derive(Subcommand)]
enum GroupChange {
    /// List consumer groups with their members and lag
    #[command(alias = "ls")]
    List {
        /// Name of the stream [default: all streams]
        #[arg(value_parser = values::stream)]
        stream: Option<String>,
    },
    /// List the unfinished jobs of a group, oldest first, or search them by key
    Show(ShowGroup),
    /// Declare a group with its settings. It then exists before its first worker. An existing group keeps its position
    Create(super::CreateGroup),
    /// Change settings of a group, which is declared from then on. Those that you do not give stay as they are
    Update(super::UpdateGroup),
    /// Move a group to another position in its stream. Stop its members first
    Reset(ResetGroup),
    /// Deliver a group's dead letters to it again. Other groups do not get them
    Redrive(Redrive),
    /// End the delay of one failed job, so that it is tried again now
    Retry(ChosenJob),
    /// Make one job a dead letter. Its key goes on
    DeadLetter(DeadLetterJob),
    /// Acknowledge one job without doing it. Its key goes on
    Skip(SkipJob),
    /// Give the name of a group or a named subscription to one namespace. Consumers of teams that share it are disconnected
    Reserve(ReserveName),
    /// Delete a group with its position. Its members are disconnected
    Delete(DeleteGroup),
}

#[derive(Args)]
#[command(disable_help_subcommand = true)]
pub(crate) struct Transactions {
    #[command(subcommand)]
    change: Option<TransactionChange>,
}

#[derive(Subcommand)]
enum TransactionChange {
    /// List the open transactions with the readers that wait for them
    List,
    /// Abort an open transaction. Its producer can no longer commit it
    Abort(AbortTransaction),
}

/// A lone `-` stands for standard input, unless `--` makes it literal.
fn is_standard_input(value: &OsStr) -> bool {
    value == "-" && !env::args_os().any(|argument| argument == "--")
}

impl CommandLine {
    pub(super) fn into_command(self) -> Result<Command, Failure> {
        Ok(match self {
            Self::Publish(mut publish) => {
                if publish.delete && publish.key.is_some() && !publish.values.is_empty() {
                    return Err(Failure::usage(
                        "a deletion has no value; with --delete, give either --key or the keys as arguments",
                    ));
                }
                if matches!(&publish.values[..], [value] if is_standard_input(value)) {
                    publish.values.clear();
                }
                if publish.delete {
                    publish.values.extend(publish.key.take());
                }
                let is_one_record = publish.values.len() == 1 || (publish.values.is_empty() && publish.raw);
                if publish.id.is_some() && !is_one_record {
                    return Err(Failure::usage(
                        "--id is for one record: give one VALUE or --raw, or number the records with --id-prefix",
                    ));
                }
                Command::Publish(publish)
            }
            Self::Tail(tail) => Command::Tail(tail),
            Self::Table(flags) => Command::Table(flags),
            Self::Get(flags) => Command::Get(flags),
            Self::Request(mut request) => {
                request.value.take_if(|value| is_standard_input(value));
                Command::Request(request)
            }
            Self::Reply(reply) => Command::Reply(reply),
            Self::Streams(Streams { name, change }) => match (name, change) {
                (None, None | Some(StreamChange::List)) => Command::Streams,
                (Some(name), None) | (None, Some(StreamChange::Show { name })) => Command::Shards(name),
                (None, Some(StreamChange::Create(flags))) => Command::CreateStream(flags),
                (None, Some(StreamChange::Update(flags))) => Command::UpdateStream(flags),
                (None, Some(StreamChange::Limit(flags))) => Command::LimitStream(flags),
                (None, Some(StreamChange::Delete(flags))) => Command::DeleteStream(flags),
                (None, Some(StreamChange::DeleteRecords(flags))) => Command::DeleteRecords(flags),
                (Some(_), Some(_)) => {
                    return Err(Failure::usage(
                        "the command comes before the stream's name; write `streams create NAME`, `streams update NAME`, `streams limit NAME` or `streams delete NAME`",
                    ));
                }
            },
            Self::Subscriptions(Subscriptions { stream, change }) => match (stream, change) {
                (Some(stream), None) | (None, Some(SubscriptionChange::List { stream })) => {
                    Command::Subscriptions(stream)
                }
                (None, Some(SubscriptionChange::Reset(flags))) => Command::ResetSubscription(flags),
                (None, Some(SubscriptionChange::Delete(flags))) => Command::DeleteSubscription(flags),
                (None, None) | (Some(_), Some(_)) => {
                    return Err(Failure::usage(
                        "the command comes before the stream's name; write `subscriptions reset STREAM NAME` or `subscriptions delete STREAM NAME`",
                    ));
                }
            },
            Self::Groups(Groups { stream, change }) => match (stream, change) {
                (None, None | Some(GroupChange::List { stream: None })) => Command::AllGroups,
                (Some(stream), None) | (None, Some(GroupChange::List { stream: Some(stream) })) => {
                    Command::Groups(stream)
                }
                (None, Some(GroupChange::Show(flags))) => Command::ShowGroup(flags),
                (None, Some(GroupChange::Create(flags))) => {
                    Command::DeclareGroup(super::DeclareGroup::Create(flags))
                }
                (None, Some(GroupChange::Update(flags))) => {
                    Command::DeclareGroup(super::DeclareGroup::Update(flags))
                }
                (None, Some(GroupChange::Reset(flags))) => Command::ResetGroup(flags),
                (None, Some(GroupChange::Redrive(flags))) => Command::Redrive(flags),
                (None, Some(GroupChange::Retry(job))) => Command::RepairJob(job.into()),
                (None, Some(GroupChange::DeadLetter(flags))) => Command::RepairJob(flags.into()),
                (None, Some(GroupChange::Skip(flags))) => Command::RepairJob(flags.into()),
                (None, Some(GroupChange::Reserve(flags))) => Command::ReserveName(flags),
                (None, Some(GroupChange::Delete(flags))) => Command::DeleteGroup(flags),
                (Some(_), Some(_)) => {
                    return Err(Failure::usage(
                        "the command comes before the stream's name; write `groups reset STREAM NAME`, `groups redrive STREAM NAME` or `groups delete STREAM NAME`",
                    ));
                }
            },
            Self::Transactions(Transactions { change }) => match change {
                None | Some(TransactionChange::List) => Command::Transactions,
                Some(TransactionChange::Abort(flags)) => Command::AbortTransaction(flags),
            },
            Self::Brokers => Command::Brokers,
            Self::Clients(filter) if filter == Filter::default() => Command::Clients,
            Self::Clients(filter) => Command::FilteredClients(filter),
            Self::Access {
                stream: Some(_),
                command: Some(_),
            } => {
                return Err(Failure::usage(
                    "the command comes before the stream's name, as in `access grant STREAM`",
                ));
            }
            Self::Access { stream, command } => Command::Access(command.unwrap_or(Access::Show { stream })),
            Self::Teams => Command::Teams,
            Self::Limits(flags) => Command::Limits(flags),
            Self::Bench(bench) => Command::Bench(bench),
        })
    }
}
