//! The Felix benchmark: the latency matrix, on loopback or in a Job.
#![cfg_attr(
    not(feature = "experiments"),
    allow(dead_code, reason = "the experiments are the only callers of some helpers")
)]

mod case;
pub mod cli;
#[cfg(feature = "experiments")]
mod experiments;
mod host;
mod job;
mod latency;
mod plan;
mod report;
mod results;
mod servers;
mod sweep;
mod systems;

use std::io::{self, Write};
use std::process::ExitCode;

use anyhow::Context;
use clap::Parser;
use felix_latency::engine::events;
use tokio::runtime::Builder;
use tracing_subscriber::EnvFilter;

use cli::exit::{FAILED, Failure, bad_input};
use cli::{Cli, Command};
use host::loopback;
use host::role::{Name, Parent};
use host::signals::until_stopped;

/// The error of a build that has no experiments.
const WITHOUT_EXPERIMENTS: &str = "this felix-bench was built without the commands compare, durable, limits, pairs, quorum and table: \
    build it with --features experiments, which cargo build --release -p felix-bench does by default";

/// Runs the command that this process was started with. Call it before any thread has started.
pub fn main() -> ExitCode {
    let command = Cli::parse().command;
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("warn"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(felix_logging::stderr)
        .log_internal_errors(false)
        .init();
    let report = |Failure { error, code }| {
        felix_logging::eprintln!("felix-bench: {error:#}");
        code
    };
    ExitCode::from(match prepare(&command) {
        Ok(runtime) => {
            // Spawned on a worker, because a task on the main thread would be woken across threads for every acknowledgement.
            let running = runtime.spawn(run(command));
            runtime
                .block_on(running)
                .map_or(FAILED, |ended| ended.unwrap_or_else(report))
        }
        Err(error) => report(error.into()),
    })
}

/// Moves this process into the network namespace that the command needs, and builds its runtime.
fn prepare(command: &Command) -> anyhow::Result<tokio::runtime::Runtime> {
    let workers = |count| {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(count);
        builder
    };
    let (mtu, mut builder) = match command {
        Command::Case(args) => (args.namespace_mtu(), workers(2)),
        #[cfg(feature = "experiments")]
        Command::Experiment(cli::Experiment::Durable(args)) => (args.mtu, Builder::new_current_thread()),
        #[cfg(feature = "experiments")]
        Command::Experiment(cli::Experiment::Quorum(args)) => (args.mtu, Builder::new_current_thread()),
        Command::Role(role) if role.workers <= 1 => (None, Builder::new_current_thread()),
        Command::Role(role) => (None, workers(role.workers)),
        Command::Latency(_)
        | Command::Sweep(_)
        | Command::Events
        | Command::Report(_)
        | Command::Experiment(_) => (None, Builder::new_multi_thread()),
    };
    mtu.map_or(Ok(()), loopback::move_to)?;
    builder.enable_all().build().context("starting the runtime")
}

/// Returns the exit code.
async fn run(command: Command) -> Result<u8, Failure> {
    match command {
        Command::Latency(args) => return latency::run(*args).await,
        Command::Case(args) => until_stopped(case::run(&args)).await?,
        Command::Sweep(args) => sweep::run(&args).await?,
        Command::Role(_) => run_role().await?,
        Command::Events => io::stdout()
            .write_all(events::text())
            .context("printing the events")?,
        Command::Report(args) => report::run(&args).map_err(bad_input)?,
        #[cfg(feature = "experiments")]
        Command::Experiment(experiment) => return experiments::run(experiment).await,
        #[cfg(not(feature = "experiments"))]
        Command::Experiment(_) => return Err(bad_input(anyhow::Error::msg(WITHOUT_EXPERIMENTS))),
    }
    Ok(0)
}

/// Runs the role that the parent process names, and tells the parent if it fails.
async fn run_role() -> anyhow::Result<()> {
    let mut parent = Parent::on_standard_input();
    let done = match parent.request().await? {
        Name::Relay => case::roles::relay(&mut parent).await,
        Name::Publishers => case::roles::publishers(&mut parent).await,
        Name::Subscribers => case::roles::subscribers(&mut parent).await,
        #[cfg(feature = "experiments")]
        Name::Sink => experiments::quorum::sink::serve(&mut parent).await,
    };
    if let Err(error) = &done {
        parent.respond(Err::<(), _>(format!("{error:#}")))?;
    }
    done
}
