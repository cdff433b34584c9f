//! Fakes for unit tests: the clocks, an API server and the admin API of a broker.

pub(crate) mod clock;
pub(crate) mod fake_api;
pub(crate) mod fake_broker;
pub(crate) mod states;

use clap::Parser as _;
use prometheus_client::registry::Registry;

use crate::{
    config::{Cli, Command},
    metrics::Metrics,
    runtime::context::Context,
};

/// The context of an operator that has this command line and talks to `api`.
pub(crate) fn context(api: &fake_api::FakeApi, arguments: &str) -> Context {
    let Command::Run(args) = Cli::parse_from(arguments.split(' ')).command else {
        panic!("not the run command")
    };
    Context::new(api.client(), &args, Metrics::register(&mut Registry::default()))
}
