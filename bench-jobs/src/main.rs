//! The entry point of `felix-bench`: parses the flags, runs the command and sets the exit code.

use std::process::ExitCode;

use clap::Parser;
use felix_bench::cli::Cli;
use tracing_subscriber::EnvFilter;

fn main() -> ExitCode {
    let cli = Cli::parse();
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("warn"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(felix_logging::stderr)
        .log_internal_errors(false)
        .init();
    if let Err(error) = felix_bench::enter_network(&cli.command) {
        felix_logging::eprintln!("felix-bench: {error:#}");
        return ExitCode::FAILURE;
    }
    let runtime = match felix_bench::runtime(&cli.command) {
        Ok(runtime) => runtime,
        Err(error) => {
            felix_logging::eprintln!("felix-bench: starting the runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    // Spawned on a worker, because a task on the main thread would be woken across threads for every acknowledgement.
    let running = runtime.spawn(felix_bench::run(cli.command));
    runtime.block_on(running).unwrap_or(ExitCode::FAILURE)
}
