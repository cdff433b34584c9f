//! The controller of FelixBenchmarks. A run gets a stream and a Job, and its results are copied into its status. A schedule creates runs.

mod build;
mod command;
mod controller;
mod demand;
mod history;
mod observed;
mod pods;
mod room;
mod schedule;
mod status;
mod stream;
mod summary;
mod thresholds;
mod turn;
mod validate;
mod verdict;
mod watch;

pub(crate) use watch::{check_access, run};
