//! The command line of `kubectl felix`. The plugin reaches Kubernetes through `kubectl` alone, with the user's own rights.

mod bench;
mod cluster;
mod exec;
mod job;
mod kubectl;
mod pod;

use std::io::{self, IsTerminal};

use clap::Parser;

use crate::{
    command::{Command, Options, Request},
    exit::{self, Exit, Failure},
    publish,
    stop::Stop,
};
use cluster::Cluster;
use job::{Account, Identity};
use kubectl::Kubectl;

/// Runs felix in a pod beside a FelixCluster
#[derive(Parser)]
#[command(name = "kubectl-felix", bin_name = "kubectl felix", version, after_help = exit::HELP)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    kubectl: Kubectl,
    /// Name of the FelixCluster [default: the only one of the namespace]
    #[arg(long, global = true, value_name = "NAME")]
    cluster: Option<String>,
    /// Publish or tail as this ServiceAccount, to see what it may do [default: default]
    #[arg(long, global = true, value_name = "[NAMESPACE/]NAME", value_parser = Account::parse)]
    service_account: Option<Account>,
}

pub(crate) async fn run(arguments: Arguments, stop: &Stop) -> Result<Exit, Failure> {
    let Arguments {
        command,
        options,
        kubectl,
        cluster,
        service_account,
    } = arguments;
    let request = Request::new(command, options);
    request.check(io::stdout().is_terminal())?;
    let identity = Identity::choose(&request.command, service_account)?;
    if let Command::Bench(flags) = &request.command {
        let cluster = stop.guard(Cluster::find(&kubectl, cluster.as_deref())).await?;
        return bench::run(&kubectl, &cluster, flags, options, stop)
            .await
            .map(|()| Exit::Done);
    }
    let found = stop.guard(async {
        let cluster = Cluster::find(&kubectl, cluster.as_deref()).await?;
        let job = job::build(&cluster, &cluster.broker(&kubectl).await?, &identity);
        let kubectl = kubectl.in_namespace(&job.namespace);
        Ok((pod::find_or_start(&kubectl, job, options).await?, kubectl))
    });
    match (found.await, &request.command) {
        (Ok((pod, kubectl)), _) => exec::run(&kubectl, &pod, &request, stop).await,
        (Err(failure), Command::Publish(_)) => publish::report_nothing_sent(failure, options)
            .await
            .map(|()| Exit::Done),
        (Err(failure), _) => Err(failure),
    }
}
