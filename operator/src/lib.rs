//! The Felix operator: keeps FelixClusters, FelixStreams and FelixBenchmarks as they are written.

mod api_error;
mod apply;
mod benchmark;
mod benchmark_metrics;
mod broker_api;
mod brokers;
mod cluster;
mod config;
mod context;
mod controllers;
mod difference;
mod events;
mod failure;
#[cfg(test)]
mod fake_api;
#[cfg(test)]
mod fake_broker;
mod finalizer;
mod gate;
mod lasting;
mod leader;
mod log_conditions;
mod metrics;
mod names;
mod patience;
mod pods;
mod probes;
mod ready_metrics;
mod retry;
mod run;
mod signing_keys;
mod status;
mod stores;
mod stream;
mod tune;
mod watch_pause;

pub use config::{Cli, Command, LogFormat, RunArgs, TuneNodeArgs};
pub use run::run;
pub use tune::tune_node;
