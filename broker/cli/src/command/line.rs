//! The commands as the user types them, and their translation into a [`Command`].

use std::{env, ffi::OsStr};

use clap::{Args, Subcommand};

use super::{
    Bench, ClusterLimits, Command, CreateStream, DeleteGroup, DeleteStream, DeleteSubscription, LimitStream,
    Publish, Redrive, Reply, ResetGroup, ResetSubscription, SendRequest, Tail, UpdateStream, values,
};
use crate::{completions::Shell, exit::Failure};

#[derive(Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process has one")]
pub(crate) enum Line {
    #[command(flatten)]
    Command(CommandLine),
    /// Print the hash of the password on standard input, for a user of the admin API's authentication
    HashPassword,
    /// Print the completions for a shell
    Completions {
        #[arg(ignore_case = true)]
        shell: Shell,
    },
}

/// The commands that need a broker.
#[derive(Subcommand)]
pub(crate) enum CommandLine {
    /// Publish the arguments, or the lines of standard input, and report what was acknowledged
    #[command(visible_alias = "pub")]
    Publish(Publish),
    /// Print the records of a stream as they come
    #[command(visible_alias = "sub")]
    Tail(Tail),
    /// Send a request, and print its reply
    #[command(visible_alias = "req")]
    Request(SendRequest),
    /// Print the requests of a stream, and reply to each
    Reply(Reply),
    /// List the streams, show the shards of one, or create, update or delete one
    Streams(Streams),
    /// List the named subscriptions of a stream with their lag, or reset or delete one
    Subscriptions(Subscriptions),
    /// List the consumer groups of a stream with their members and lag, or reset, redrive or delete one
    Groups(Groups),
    /// List the brokers, and how many shards each leads
    Brokers,
    /// List who is connected, from where, and how far behind: the slowest 100
    Clients,
    /// Show or change the default retention, and the limit of connections for each identity
    Limits(ClusterLimits),
    /// Measure latency and throughput for about a minute, at full load
    Bench(Bench),
}

#[derive(Args)]
#[command(disable_help_subcommand = true)]
pub(crate) struct Streams {
    /// Show the shards of this stream. If it is named like a command, write -- before it
    #[arg(value_parser = values::stream)]
    name: Option<String>,
    #[command(subcommand)]
    change: Option<StreamChange>,
}

#[derive(Subcommand)]
enum StreamChange {
    /// Create a stream; an existing one is never changed
    Create(CreateStream),
    /// Change the retention, ring or rate limit of a stream; its other settings stay
    Update(UpdateStream),
    /// Set or lift the rate limit of a stream
    Limit(LimitStream),
    /// Delete a stream with all its records
    Delete(DeleteStream),
}

#[derive(Args)]
#[command(disable_help_subcommand = true, subcommand_negates_reqs = true)]
pub(crate) struct Subscriptions {
    /// List the subscriptions of this stream. If it is named like a command, write -- before it
    #[arg(required = true, value_parser = values::stream)]
    stream: Option<String>,
    #[command(subcommand)]
    change: Option<SubscriptionChange>,
}

#[derive(Subcommand)]
enum SubscriptionChange {
    /// Move a named subscription to other offsets; this ends the program that reads under the name
    Reset(ResetSubscription),
    /// Delete a named subscription with its committed offsets
    Delete(DeleteSubscription),
}

#[derive(Args)]
#[command(disable_help_subcommand = true, subcommand_negates_reqs = true)]
pub(crate) struct Groups {
    /// List the groups of this stream. If it is named like a command, write -- before it
    #[arg(required = true, value_parser = values::stream)]
    stream: Option<String>,
    #[command(subcommand)]
    change: Option<GroupChange>,
}

#[derive(Subcommand)]
enum GroupChange {
    /// Move a group to another start; stop its members first
    Reset(ResetGroup),
    /// Hand dead letters back to the group that has failed them, and to no other
    Redrive(Redrive),
    /// Delete a group with its position; this ends its members
    Delete(DeleteGroup),
}

/// A lone `-` stands for standard input, unless `--` makes it literal.
fn is_standard_input(value: &OsStr) -> bool {
    value == "-" && !env::args_os().any(|argument| argument == "--")
}

impl CommandLine {
    pub(super) fn into_command(self) -> Result<Command, Failure> {
        Ok(match self {
            Self::Publish(mut publish) => {
                if matches!(&publish.values[..], [value] if is_standard_input(value)) {
                    publish.values.clear();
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
            Self::Request(mut request) => {
                request.value.take_if(|value| is_standard_input(value));
                Command::Request(request)
            }
            Self::Reply(reply) => Command::Reply(reply),
            Self::Streams(Streams { name, change }) => match (name, change) {
                (None, None) => Command::Streams,
                (Some(name), None) => Command::Shards(name),
                (None, Some(StreamChange::Create(flags))) => Command::CreateStream(flags),
                (None, Some(StreamChange::Update(flags))) => Command::UpdateStream(flags),
                (None, Some(StreamChange::Limit(flags))) => Command::LimitStream(flags),
                (None, Some(StreamChange::Delete(flags))) => Command::DeleteStream(flags),
                (Some(_), Some(_)) => {
                    return Err(Failure::usage(
                        "write `streams create NAME`, `streams update NAME`, `streams limit NAME` or `streams delete NAME`",
                    ));
                }
            },
            Self::Subscriptions(Subscriptions { stream, change }) => match (stream, change) {
                (Some(stream), None) => Command::Subscriptions(stream),
                (None, Some(SubscriptionChange::Reset(flags))) => Command::ResetSubscription(flags),
                (None, Some(SubscriptionChange::Delete(flags))) => Command::DeleteSubscription(flags),
                (None, None) | (Some(_), Some(_)) => {
                    return Err(Failure::usage(
                        "write `subscriptions reset STREAM NAME` or `subscriptions delete STREAM NAME`",
                    ));
                }
            },
            Self::Groups(Groups { stream, change }) => match (stream, change) {
                (Some(stream), None) => Command::Groups(stream),
                (None, Some(GroupChange::Reset(flags))) => Command::ResetGroup(flags),
                (None, Some(GroupChange::Redrive(flags))) => Command::Redrive(flags),
                (None, Some(GroupChange::Delete(flags))) => Command::DeleteGroup(flags),
                (None, None) | (Some(_), Some(_)) => {
                    return Err(Failure::usage(
                        "write `groups reset STREAM NAME`, `groups redrive STREAM NAME` or `groups delete STREAM NAME`",
                    ));
                }
            },
            Self::Brokers => Command::Brokers,
            Self::Clients => Command::Clients,
            Self::Limits(flags) => Command::Limits(flags),
            Self::Bench(bench) => Command::Bench(bench),
        })
    }
}
