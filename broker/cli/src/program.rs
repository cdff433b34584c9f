//! The command line of `felix`, and which module runs each command.

use std::{
    io::{self, IsTerminal},
    num::NonZero,
    thread,
    time::Duration,
};

use clap::{Parser, Subcommand};

use crate::{
    admin, bench,
    command::{Command, Options, Request},
    connection::Connection,
    exit::{self, Exit, Failure},
    input::Input,
    publish, relay,
    stop::Stop,
    tail,
};

/// Publishes to a Felix broker, reads from it, and shows its streams and clients
#[derive(Parser)]
#[command(name = "felix", version, after_help = exit::HELP)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    task: Task,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Subcommand)]
enum Task {
    #[command(flatten)]
    Command(Command),
    /// Run the command that kubectl felix sends to standard input
    #[command(hide = true)]
    Relay,
    /// Keep the pod of kubectl felix running; its image has no sleep
    #[command(hide = true)]
    Idle { seconds: u64 },
}

impl Arguments {
    /// Number of worker threads that the command needs.
    pub(crate) fn threads(&self) -> usize {
        if matches!(self.task, Task::Command(Command::Bench(_))) {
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
    let (request, relayed) = match task {
        Task::Command(command) => (Request::new(command, options), None),
        Task::Relay => relay::receive(stop.clone()).map(|(request, input)| (request, Some(input)))?,
        Task::Idle { seconds } => {
            tokio::time::timeout(Duration::from_secs(seconds), stop.requested())
                .await
                .ok();
            return Ok(Exit::Done);
        }
    };
    request.check(io::stdout().is_terminal())?;
    let Request { command, options } = request;
    match command {
        Command::Publish(publish) => {
            let input = || relayed.unwrap_or_else(Input::stdin);
            publish::run(&publish, &connection, options, input, stop).await?;
        }
        Command::Tail(tail) => tail::run(&tail, &connection, options, stop).await?,
        Command::Streams => stop.guard(admin::streams::list(&connection, options)).await?,
        Command::Brokers => stop.guard(admin::brokers::list(&connection, options)).await?,
        Command::Clients => stop.guard(admin::clients::list(&connection, options)).await?,
        Command::Bench(bench) => bench::run(&bench, &connection, options, stop).await?,
    }
    Ok(Exit::Done)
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

    #[test]
    fn raw_values_are_refused_for_a_terminal() {
        let Arguments {
            task: Task::Command(command),
            options,
            ..
        } = Arguments::parse_from(["felix", "tail", "orders", "--raw"])
        else {
            panic!("not a command")
        };
        let request = Request { command, options };
        assert!(request.check(false).is_ok());
        assert_eq!(request.check(true).unwrap_err().exit, Exit::Usage);
    }
}
