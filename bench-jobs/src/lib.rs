//! The Felix benchmark: the latency matrix, on loopback or in a Job.

mod access;
mod acks;
mod bare_quic;
mod broker;
mod case;
pub mod cli;
mod compare;
mod comparisons;
mod disk;
mod durable;
mod filling;
mod job;
mod latency;
mod limits;
mod loopback;
mod pairs;
mod plan;
mod quorum;
mod relay;
mod report;
mod results;
mod role;
mod rounds;
mod servers;
mod statistics;
mod stream;
mod sweep;
mod systems;
mod text_table;

use std::process::ExitCode;

use tokio::signal::unix::{SignalKind, signal};

use cli::Command;
use role::{Name, Parent};

/// Moves this process into the network namespace that the command needs. Call it before any thread has started.
///
/// # Errors
/// The user may not have a network namespace.
pub fn enter_network(command: &Command) -> anyhow::Result<()> {
    let mtu = if let Command::Case(args) = command {
        args.namespace_mtu()
    } else if let Command::Durable(args) = command {
        args.mtu
    } else if let Command::Quorum(args) = command {
        args.mtu
    } else {
        None
    };
    mtu.map_or(Ok(()), loopback::move_to)
}

/// Builds the runtime for a command: two workers if everything runs in one process, the requested number for a role, one thread for
/// `durable` and `quorum`, and otherwise one worker per core.
///
/// # Errors
/// The system refuses a thread.
pub fn runtime(command: &Command) -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = match command {
        Command::Role(role) if role.workers <= 1 => tokio::runtime::Builder::new_current_thread(),
        Command::Durable(_) | Command::Quorum(_) => tokio::runtime::Builder::new_current_thread(),
        Command::Role(_)
        | Command::Case(_)
        | Command::Compare(_)
        | Command::Latency(_)
        | Command::Limits(_)
        | Command::Pairs(_)
        | Command::Sweep(_)
        | Command::Table(_)
        | Command::Report(_) => tokio::runtime::Builder::new_multi_thread(),
    };
    if let Command::Role(role) = command {
        builder.worker_threads(role.workers);
    }
    if let Command::Case(_) = command {
        builder.worker_threads(2);
    }
    builder.enable_all().build()
}

/// Drops a measurement on SIGINT or SIGTERM, so that its folders are removed: they may hold gigabytes.
async fn until_stopped(work: impl Future<Output = anyhow::Result<()>>) -> Result<(), (anyhow::Error, u8)> {
    let watch = |kind| signal(kind).map_err(|error| (anyhow::Error::new(error), latency::FAILED));
    let mut interrupt = watch(SignalKind::interrupt())?;
    let mut terminate = watch(SignalKind::terminate())?;
    let done = tokio::select! {
        done = work => done,
        _ = interrupt.recv() => Err(anyhow::anyhow!("stopped by SIGINT")),
        _ = terminate.recv() => Err(anyhow::anyhow!("stopped by SIGTERM")),
    };
    done.map_err(|error| (error, latency::FAILED))
}

/// Runs the role that the parent process names, and tells the parent if it fails.
async fn run_role() -> anyhow::Result<()> {
    let mut parent = Parent::on_standard_input();
    let done = match parent.request().await? {
        Name::Relay => case::roles::relay(&mut parent).await,
        Name::Publishers => case::roles::publishers(&mut parent).await,
        Name::Subscribers => case::roles::subscribers(&mut parent).await,
        Name::Sink => quorum::sink::serve(&mut parent).await,
    };
    if let Err(error) = &done {
        parent.respond(Err::<(), _>(format!("{error:#}")))?;
    }
    done
}

/// Runs a command. 0: all passed; 1: a row failed or results could not be written; 2: the flags do not describe a run.
/// `compare` has further codes for its verdicts.
pub async fn run(command: Command) -> ExitCode {
    let done = match command {
        Command::Latency(args) => return latency::run(*args).await,
        Command::Compare(args) => return compare::run(&args).await,
        Command::Limits(args) => limits::run(&args).await.map_err(|error| (error, latency::FAILED)),
        Command::Pairs(args) => pairs::run(&args).await.map_err(|error| (error, latency::FAILED)),
        Command::Case(args) => until_stopped(case::run(&args)).await,
        Command::Durable(args) => until_stopped(durable::run(&args)).await,
        Command::Quorum(args) => until_stopped(quorum::run(&args)).await,
        Command::Table(args) => until_stopped(comparisons::run(&args)).await,
        Command::Sweep(args) => sweep::run(&args).await,
        Command::Role(_) => run_role().await.map_err(|error| (error, latency::FAILED)),
        Command::Report(args) => report::run(&args).map_err(|error| (error, latency::BAD_INPUT)),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err((error, code)) => {
            felix_logging::eprintln!("felix-bench: {error:#}");
            ExitCode::from(code)
        }
    }
}
