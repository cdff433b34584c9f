//! `felix-experiments`: the comparisons that the developers of Felix run. They start the `felix-bench` beside this program. Only builds
//! with the feature `experiments` have them.

mod cli;
mod compare;
mod durable;
mod judge;
mod markdown;
mod pairs;
mod rounds;
mod shell;
mod significance;
mod table;

use std::process::ExitCode;

use clap::Parser;
use tokio::runtime::Builder;

use crate::cli::exit::Failure;
use crate::host::signals::until_stopped;
use cli::Experiment;

/// Runs the command that this process was started with. Call it before any thread has started.
pub fn main() -> ExitCode {
    let experiment = Experiment::parse();
    let (mtu, runtime) = match &experiment {
        Experiment::Durable(args) => (args.mtu, Builder::new_current_thread()),
        Experiment::Compare(_) | Experiment::Pairs(_) | Experiment::Table(_) => {
            (None, Builder::new_multi_thread())
        }
    };
    crate::run_program("felix-experiments", mtu, runtime, run(experiment))
}

/// Returns the exit code.
async fn run(experiment: Experiment) -> Result<u8, Failure> {
    match experiment {
        Experiment::Compare(args) => return compare::run(&args).await,
        Experiment::Pairs(args) => pairs::run(&args).await?,
        Experiment::Durable(args) => until_stopped(durable::run(&args)).await?,
        Experiment::Table(args) => until_stopped(table::run(&args)).await?,
    }
    Ok(0)
}
