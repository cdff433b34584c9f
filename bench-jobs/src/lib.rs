//! The Felix benchmark: the latency matrix, on loopback or in a Job.

mod case;
pub mod cli;
#[cfg(feature = "experiments")]
pub mod experiments;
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

/// Runs the command that this process was started with. Call it before any thread has started.
pub fn main() -> ExitCode {
    let command = Cli::parse().command;
    let workers = |count| {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(count);
        builder
    };
    let (mtu, runtime) = match &command {
        Command::Case(args) => (args.namespace_mtu(), workers(2)),
        Command::Role(role) if role.workers <= 1 => (None, Builder::new_current_thread()),
        Command::Role(role) => (None, workers(role.workers)),
        Command::Latency(_) | Command::Sweep(_) | Command::Disk(_) | Command::Events | Command::Report(_) => {
            (None, Builder::new_multi_thread())
        }
    };
    run_program("felix-bench", mtu, runtime, run(command))
}

/// Runs `work`, which returns the exit code. With an `mtu`, this process first moves into a network namespace of its own.
fn run_program(
    name: &str,
    mtu: Option<u32>,
    mut runtime: Builder,
    work: impl Future<Output = Result<u8, Failure>> + Send + 'static,
) -> ExitCode {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("warn"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(felix_logging::stderr)
        .log_internal_errors(false)
        .with_ansi(false)
        .init();
    let report = |Failure { error, code }| {
        felix_logging::eprintln!("{name}: {error:#}");
        code
    };
    let moved = mtu.map_or(Ok(()), loopback::move_to);
    let runtime = moved.and_then(|()| runtime.enable_all().build().context("starting the runtime"));
    ExitCode::from(match runtime {
        Ok(runtime) => {
            // Spawned on a worker, because a task on the main thread would be woken across threads for every acknowledgement.
            let running = runtime.spawn(work);
            let ended = runtime.block_on(running);
            // Clients may warn when their tasks end, and the operator quotes the last line.
            drop(runtime);
            ended.map_or(FAILED, |ended| ended.unwrap_or_else(report))
        }
        Err(error) => report(error.into()),
    })
}

/// Returns the exit code.
async fn run(command: Command) -> Result<u8, Failure> {
    match command {
        Command::Latency(args) => return latency::run(*args).await,
        Command::Case(args) => {
            let allowed = args
                .consent
                .check(args.given.address.as_deref(), &args.given.stream);
            allowed.map_err(bad_input)?;
            until_stopped(case::run(&args)).await?
        }
        Command::Sweep(args) => sweep::run(&args).await?,
        Command::Role(_) => run_role().await?,
        Command::Disk(args) => sweep::disk::run(&args)?,
        Command::Events => io::stdout()
            .write_all(events::text())
            .context("printing the events")?,
        Command::Report(args) => report::run(&args).map_err(bad_input)?,
    }
    Ok(0)
}

/// Runs the role that the parent process names, and tells the parent if it fails.
async fn run_role() -> anyhow::Result<()> {
    let mut parent = Parent::on_standard_input();
    let done = match parent.request().await? {
        Name::Publishers => case::roles::publishers(&mut parent).await,
        Name::Subscribers => case::roles::subscribers(&mut parent).await,
    };
    if let Err(error) = &done {
        parent.respond(Err::<(), _>(format!("{error:#}")))?;
    }
    done
}
