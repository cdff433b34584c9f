//! The command line of `kubectl felix`. The plugin reaches Kubernetes through `kubectl` alone, with the user's own rights.

mod backup;
mod bench;
mod cluster;
mod exec;
mod follow;
mod job;
mod job_log;
mod kubectl;
mod object;
mod pod;
mod port_forward;
mod related;
mod replace;
mod report;
mod restart;
mod scope;
mod start_empty;
mod status;
mod streams;
mod target;
mod team;

use std::io::{self, IsTerminal};

use clap::{Args, Parser, Subcommand};
use felix_fields::STREAM_FIELDS;

use crate::{
    command::{Command, Line, Options, Request, backup::Restore},
    completions, confirm,
    exit::{Exit, Failure},
    hash_password, publish,
    stop::Stop,
};
use cluster::Cluster;
use job::{Account, Identity};
use kubectl::Kubectl;
use port_forward::PortForward;
use replace::Replace;
use report::Report;
use restart::Restart;
use start_empty::StartEmpty;
use target::Target;
use team::Team;

/// Runs felix in a pod beside a FelixCluster
#[derive(Parser)]
#[command(name = "kubectl-felix", bin_name = "kubectl felix", version)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    task: Task,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    flags: Flags,
}

#[derive(Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process has one")]
enum Task {
    #[command(flatten)]
    Line(Line),
    /// Show what is wrong with the cluster and its FelixStreams, and what to do
    Status,
    /// Write resources, events, logs and metrics into one file for a bug report, without secrets
    Report(Report),
    /// Restart all brokers, one at a time. This also approves a restart that waits
    Restart(Restart),
    /// Confirm that a new cluster may start empty, after spec.recovery has found no backup
    StartEmpty(StartEmpty),
    /// Let programs on this machine use the cluster through the API server, and print the variables that they need
    PortForward(PortForward),
    /// Move brokers to new volumes and nodes, one at a time, and show the progress
    Replace(Replace),
    /// Run the backup of spec.backup now, or list or verify its backups
    #[command(disable_help_subcommand = true)]
    Backup {
        #[command(subcommand)]
        action: Option<backup::Action>,
    },
    /// Bring streams back from a backup, which is only read; an existing stream is never changed
    Restore {
        #[command(flatten)]
        source: backup::Source,
        #[command(flatten)]
        restore: Restore,
    },
}

#[derive(Args)]
struct Flags {
    #[command(flatten)]
    kubectl: Kubectl,
    /// Name of the FelixCluster [default: the only one of the namespace]
    #[arg(long, global = true, value_name = "NAME")]
    cluster: Option<String>,
    /// Use the token of this ServiceAccount to publish or read, for example to check its rights [default: default]
    #[arg(long, global = true, value_name = "[NAMESPACE/]NAME", value_parser = Account::parse)]
    service_account: Option<Account>,
}

pub(crate) async fn run(arguments: Arguments, stop: &Stop) -> Result<Exit, Failure> {
    let Arguments { task, options, flags } = arguments;
    let (kubectl, wanted) = (&flags.kubectl, flags.cluster.as_deref());
    match task {
        Task::Line(Line::HashPassword) => return stop.guard(hash_password::run()).await,
        Task::Line(Line::Completions { shell, line }) => {
            let streams = async |flags: Flags| streams::names(&flags.kubectl, flags.cluster.as_deref()).await;
            return completions::run::<Arguments, _>(shell, line, options, streams).await;
        }
        Task::Line(Line::Command(line)) => {
            let request = Request::new(line, options, io::stdout().is_terminal())?;
            return execute(request, flags, stop).await;
        }
        Task::PortForward(forward) => return forward.run(flags, options, stop).await,
        Task::Backup { action } => {
            let work = backup::Work::of(action);
            return backup::run(kubectl, wanted, &work, options, stop).await;
        }
        Task::Restore { source, restore } => {
            let work = backup::Work::Restore(source, Box::new(restore));
            return backup::run(kubectl, wanted, &work, options, stop).await;
        }
        Task::Replace(replace) => replace.run(kubectl, wanted, options, stop).await?,
        Task::Status => stop.guard(status::run(kubectl, wanted, options)).await?,
        Task::Report(report) => stop.guard(report.run(kubectl, wanted, options)).await?,
        Task::Restart(restart) => stop.guard(restart.run(kubectl, wanted, options, stop)).await?,
        Task::StartEmpty(start) => stop.guard(start.run(kubectl, wanted, options, stop)).await?,
    }
    Ok(Exit::Done)
}

async fn execute(request: Request, flags: Flags, stop: &Stop) -> Result<Exit, Failure> {
    let options = request.options;
    let identity = Identity::choose(&request.command, flags.service_account)?;
    let kubectl = flags.kubectl;
    let wanted = flags.cluster.as_deref();
    let cluster = match stop.guard(Cluster::find(&kubectl, wanted)).await {
        Ok(cluster) => cluster,
        Err(mut failure) => {
            if scope::may_be_team(&failure, wanted) {
                match stop.guard(Team::find(&kubectl, wanted)).await {
                    Ok(Some(team)) => return team.run(&kubectl, identity, &request, stop).await,
                    Ok(None) => {}
                    Err(other) => failure = other,
                }
            }
            if matches!(request.command, Command::Tail(_)) && kubectl.is_namespace_a_number() {
                failure.message +=
                    ". In kubectl felix, -n is the namespace; for the last records, write --last";
            }
            return not_started(&request, failure).await;
        }
    };
    let target = cluster.title();
    confirm::ask(&request.command, || target.clone(), stop).await?;
    match &request.command {
        Command::Bench(flags) => bench::run(&kubectl, &cluster, flags, options, stop).await?,
        Command::CreateStream(flags) => {
            stop.guard(streams::create(&kubectl, &cluster, flags, options))
                .await?
        }
        Command::DeleteStream(flags) => {
            stop.guard(streams::delete(&kubectl, &cluster, &flags.name, options))
                .await?
        }
        Command::Limits(flags) if flags.is_change() => {
            return Err(Failure::usage(format!(
                "the operator would undo the change; set spec.limits of {target}"
            )));
        }
        Command::Access(command) if command.is_change() => {
            return Err(Failure::usage(format!(
                "the operator would undo the change; set spec.access of the FelixStream, or spec.authentication of {target}"
            )));
        }
        Command::UpdateStream(_) => {
            let fields = STREAM_FIELDS
                .iter()
                .filter(|field| field.can_change && field.flag.is_some());
            let paths = Vec::from_iter(fields.map(|field| field.resource_path));
            return Err(Failure::usage(format!(
                "the operator would undo the change; with `kubectl edit felixstream`, set one of {}",
                paths.join(", ")
            )));
        }
        Command::LimitStream(_) => {
            return Err(Failure::usage(
                "the operator would undo the change; set spec.publishBytesPerSecond of the FelixStream",
            ));
        }
        Command::Publish(_)
        | Command::Tail(_)
        | Command::Table(_)
        | Command::Get(_)
        | Command::Request(_)
        | Command::Reply(_)
        | Command::Streams
        | Command::Shards(_)
        | Command::DeleteRecords(_)
        | Command::Subscriptions(_)
        | Command::ResetSubscription(_)
        | Command::DeleteSubscription(_)
        | Command::Groups(_)
        | Command::ShowGroup(_)
        | Command::AllGroups
        | Command::List(_)
        | Command::DeclareGroup(_)
        | Command::ResetGroup(_)
        | Command::Redrive(_)
        | Command::ReserveName(_)
        | Command::DeleteGroup(_)
        | Command::RepairJob(_)
        | Command::Brokers
        | Command::Limits(_)
        | Command::Access(_)
        | Command::Teams
        | Command::Transactions
        | Command::AbortTransaction(_)
        | Command::FilteredClients(_)
        | Command::Clients => return run_in_pod(&kubectl, &cluster, &identity, &request, stop).await,
    }
    Ok(Exit::Done)
}

async fn run_in_pod(
    kubectl: &Kubectl,
    cluster: &Cluster,
    identity: &Identity,
    request: &Request,
    stop: &Stop,
) -> Result<Exit, Failure> {
    let prepared = stop.guard(Target::prepare(kubectl, cluster, identity, request.options));
    match prepared.await {
        Ok(target) => exec::run(&target, request, stop).await,
        Err(failure) => not_started(request, failure).await,
    }
}

/// Ends a command that has not reached a pod.
async fn not_started(request: &Request, failure: Failure) -> Result<Exit, Failure> {
    if let Command::Publish(flags) = &request.command {
        let reported = publish::report_nothing_sent(flags, failure, request.options).await;
        return reported.map(|()| Exit::Done);
    }
    Err(failure)
}
