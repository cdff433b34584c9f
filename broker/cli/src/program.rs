//! The command line of `felix`, and which module runs each command.

use std::{
    io::{self, IsTerminal},
    num::NonZero,
    path::PathBuf,
    thread,
};

use clap::{Parser, Subcommand};
use felix_backup::Location;

use crate::{
    admin::{
        self, brokers, clients, delete_records, groups, jobs, limits, redrive, repair, reset, stream_changes,
        streams, subscriptions, update,
    },
    backup, bench,
    command::{
        Command, CommandLine, Line, Listed, Options, Request,
        backup::{Backup, Restore},
    },
    completions, confirm,
    connection::Connection,
    exit::{Exit, Failure},
    get, hash_password, idle,
    input::Input,
    latest_values, publish, relay, reply, request,
    stop::Stop,
    tail,
};

/// Publishes records to a Felix broker, reads them, and manages streams, subscriptions and groups
#[derive(Parser)]
#[command(name = "felix", version)]
// In the plugin, -n is the namespace.
#[command(mut_subcommand("tail", |tail| tail.mut_arg("last", |last| last.short('n'))))]
pub(crate) struct Arguments {
    #[command(subcommand)]
    task: Task,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process has one")]
enum Task {
    #[command(flatten)]
    Line(Line),
    /// Back up the durable and quorum streams to an object store, or list or verify the backups
    Backup(Backup),
    /// Restore streams from a backup. An existing stream is never changed
    Restore {
        /// Where the backups are
        url: Location,
        #[command(flatten)]
        flags: Restore,
        /// After a success, write what was left out or changed to this file, one note a line
        #[arg(long, value_name = "FILE", env = "FELIX_WARNINGS_FILE")]
        warnings_file: Option<PathBuf>,
    },
    /// Run the command that kubectl felix sends to standard input
    #[command(hide = true)]
    Relay,
    /// Keep the pod of kubectl felix running; its image has no sleep
    #[command(hide = true)]
    Idle {
        seconds: u64,
        /// End once no command has run for this many seconds
        #[arg(long, value_name = "SECONDS", env = idle::UNUSED_VARIABLE)]
        unused: Option<u64>,
    },
}

impl Arguments {
    /// Number of worker threads that the command needs.
    pub(crate) fn threads(&self) -> usize {
        if matches!(self.task, Task::Line(Line::Command(CommandLine::Bench(_)))) {
            thread::available_parallelism().map_or(1, NonZero::get)
        } else {
            1
        }
    }
}

pub(crate) async fn run(arguments: Arguments, stop: &Stop) -> Result<Exit, Failure> {
    let Arguments {
        task,
        options,
        connection,
    } = arguments;
    let request = match task {
        Task::Line(Line::HashPassword) => return stop.guard(hash_password::run()).await,
        Task::Line(Line::Completions { shell, line }) => {
            let streams = async |connection: Connection| streams::names(&connection, options).await;
            return completions::run::<Arguments, _>(shell, line, options, streams).await;
        }
        Task::Line(Line::Command(line)) => {
            let request = Request::new(line, options, io::stdout().is_terminal())?;
            if matches!(
                request.command,
                Command::CreateStream(_)
                    | Command::UpdateStream(_)
                    | Command::DeleteStream(_)
                    | Command::LimitStream(_)
                    | Command::ResetSubscription(_)
                    | Command::DeleteSubscription(_)
                    | Command::DeclareGroup(_)
                    | Command::ResetGroup(_)
                    | Command::Redrive(_)
                    | Command::ReserveName(_)
                    | Command::DeleteGroup(_)
                    | Command::RepairJob(_)
                    | Command::AbortTransaction(_)
            ) || matches!(&request.command, Command::Limits(flags) if flags.is_change())
                || matches!(&request.command, Command::Access(command) if command.is_change())
            {
                connection.check_admin_is_known()?;
            }
            confirm::ask(&request.command, || connection.admin_address(), stop).await?;
            request
        }
        Task::Backup(flags) => {
            return stop
                .guard(backup::run(flags, &connection, options))
                .await
                .map(|()| Exit::Done);
        }
        Task::Restore {
            url,
            flags,
            warnings_file,
        } => {
            return backup::restore::run(url, flags, warnings_file.as_deref(), &connection, options, stop)
                .await
                .map(|()| Exit::Done);
        }
        // The plugin has checked the request, and has asked the user.
        Task::Relay => {
            let (request, input) = relay::receive(stop.clone())?;
            execute(request, Some(input), connection, stop).await?;
            relay::report_success();
            return Ok(Exit::Done);
        }
        Task::Idle { seconds, unused } => {
            idle::run(seconds, unused, stop).await;
            return Ok(Exit::Done);
        }
    };
    execute(request, None, connection, stop).await?;
    Ok(Exit::Done)
}

/// `relayed` is the input that the plugin has sent along.
async fn execute(
    Request { command, options }: Request,
    relayed: Option<Input>,
    connection: Connection,
    stop: &Stop,
) -> Result<(), Failure> {
    match command {
        Command::Publish(publish) => {
            let input = || relayed.unwrap_or_else(Input::stdin);
            publish::run(&publish, &connection, options, input, stop).await?;
        }
        Command::Tail(tail) => tail::run(&tail, &connection, options, relayed, stop).await?,
        Command::Table(flags) => {
            latest_values::run(&flags, &connection, options, relayed.is_some(), stop).await?
        }
        Command::Get(flags) => get::run(&flags, &connection, options, stop).await?,
        Command::Request(flags) => {
            let input = || relayed.unwrap_or_else(Input::stdin);
            request::run(&flags, &connection, options, input, stop).await?;
        }
        Command::Reply(flags) => reply::run(&flags, &connection, options, stop).await?,
        Command::Streams | Command::List(Listed::Streams) => {
            stop.guard(streams::list(&connection, options)).await?
        }
        Command::Shards(stream) => stop.guard(streams::show(&stream, &connection, options)).await?,
        Command::CreateStream(flags) => {
            stop.guard(stream_changes::create(&flags, &connection, options))
                .await?
        }
        Command::UpdateStream(flags) => {
            stop.guard(update::run(&flags, &connection, options, stop))
                .await?
        }
        Command::DeleteStream(flags) => {
            stop.guard(stream_changes::delete(&flags.name, &connection, options))
                .await?
        }
        Command::DeleteRecords(flags) => {
            stop.guard(delete_records::run(&flags, &connection, options))
                .await?
        }
        Command::Subscriptions(stream) => {
            stop.guard(subscriptions::list(&stream, &connection, options))
                .await?
        }
        Command::ResetSubscription(flags) => reset::run(&flags, &connection, options, stop).await?,
        Command::DeleteSubscription(flags) => {
            stop.guard(subscriptions::delete(&flags, &connection, options))
                .await?
        }
        Command::Groups(stream) => stop.guard(groups::list(&stream, &connection, options)).await?,
        Command::ShowGroup(flags) => stop.guard(jobs::show(&flags, &connection, options)).await?,
        Command::AllGroups | Command::List(Listed::Groups) => {
            stop.guard(groups::list_all(&connection, options)).await?
        }
        Command::DeclareGroup(flags) => {
            stop.guard(admin::group_settings::run(&flags, &connection, options))
                .await?
        }
        Command::ResetGroup(flags) => stop.guard(groups::reset(&flags, &connection, options)).await?,
        Command::Redrive(flags) => redrive::run(&flags, &connection, options, stop).await?,
        Command::ReserveName(flags) => stop.guard(groups::reserve(&flags, &connection, options)).await?,
        Command::RepairJob(flags) => stop.guard(repair::run(&flags, &connection, options)).await?,
        Command::DeleteGroup(flags) => stop.guard(groups::delete(&flags, &connection, options)).await?,
        Command::Transactions => {
            stop.guard(admin::transactions::list(&connection, options))
                .await?
        }
        Command::AbortTransaction(flags) => {
            stop.guard(admin::transactions::abort(&flags, &connection, options))
                .await?
        }
        Command::Brokers => stop.guard(brokers::list(&connection, options)).await?,
        Command::Access(command) => {
            stop.guard(admin::access::run(&command, &connection, options, stop))
                .await?
        }
        Command::Teams => stop.guard(admin::teams::list(&connection, options)).await?,
        Command::Clients => {
            stop.guard(clients::list(&connection, &clients::Filter::default(), options))
                .await?
        }
        Command::FilteredClients(filter) => stop.guard(clients::list(&connection, &filter, options)).await?,
        Command::Limits(flags) => {
            stop.guard(limits::of_cluster(&flags, &connection, options))
                .await?
        }
        Command::LimitStream(flags) => stop.guard(update::limit(&flags, &connection, options)).await?,
        Command::Bench(bench) => bench::run(&bench, &connection, options, stop).await?,
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;
    use felix_broker::settings;

    use super::*;

    #[test]
    fn no_variable_keeps_a_broker_from_starting() {
        let command = Arguments::command();
        let variables: Vec<_> = command
            .get_arguments()
            .filter_map(|flag| Some((flag.get_env()?.to_owned(), "./felix-data".into())))
            .collect();
        assert!(!variables.is_empty());
        let flags = settings::command().get_matches_from(["felix-broker"]);
        let read = settings::read(&flags, variables).unwrap();
        assert_eq!(read.settings.to_yaml(), settings::Settings::defaults().to_yaml());
    }

    fn request(line: &str, to_terminal: bool) -> Result<Request, Failure> {
        let Arguments {
            task: Task::Line(Line::Command(line)),
            options,
            ..
        } = Arguments::parse_from(line.split(' '))
        else {
            panic!("not a command")
        };
        Request::new(line, options, to_terminal)
    }

    #[test]
    fn raw_values_are_refused_for_a_terminal() {
        assert!(request("felix tail orders --raw", false).is_ok());
        assert_eq!(
            request("felix tail orders --raw", true).unwrap_err().exit,
            Exit::Usage
        );
    }

    #[test]
    fn the_default_admin_api_goes_with_the_default_port_only() {
        for (flags, is_known) in [
            ("-a broker:5000", true),
            ("-a broker:15000", false),
            ("-a broker:5001 --admin-api broker:8444", true),
        ] {
            let arguments = Arguments::parse_from(format!("felix streams {flags}").split(' '));
            assert_eq!(
                arguments.connection.check_admin_is_known().is_ok(),
                is_known,
                "{flags}"
            );
        }
    }

    #[test]
    fn the_start_of_a_group_is_relayed_although_it_is_the_default() {
        let command = request("felix tail orders --group billing", false)
            .unwrap()
            .command;
        assert_eq!(serde_json::to_value(command).unwrap()["Tail"]["from"], "Earliest");
    }

    #[test]
    fn the_commands_of_the_last_releases_plugin_are_understood() {
        for relayed in [
            r#"{"List":"Streams"}"#,
            r#"{"Tail":{"stream":"orders","from":null,"count":null,"exit":false,"verbose":false,"key_delimiter":null,"raw":false,"quiet":false}}"#,
        ] {
            serde_json::from_str::<Command>(relayed).unwrap();
        }
    }
}
