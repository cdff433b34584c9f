//! The controller of FelixBenchmarks. It runs one Job, and copies the results into the status.

mod build;
mod command;
mod controller;
mod observed;
mod pods;
mod status;
mod summary;
mod turn;
mod validate;
mod verdict;
mod watch;

pub(crate) use watch::{check_access, run};
