//! The Felix operator: reconciles FelixClusters, FelixStreams and FelixBenchmarks.

mod benchmark;
mod brokers;
mod cluster;
mod config;
mod cron;
mod k8s;
mod metrics;
mod node_tuner;
mod run;
mod runtime;
mod stream;
#[cfg(test)]
mod testing;
mod uninstall;

pub use config::{Cli, Command, LogFormat, RemoveFinalizersArgs, RunArgs, TuneNodeArgs};
pub use node_tuner::tune_node;
pub use run::run;
pub use uninstall::remove_finalizers;
