//! What [`run_latency`](crate::run_latency) measures, and where the results go.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use felix_client::{Builder, Client, ConnectError, SlowPolicy};
use tokio_util::sync::CancellationToken;

use crate::class::Class;
use crate::engine::progress::Progress;
use crate::outcome::RowSummary;
use crate::pods::Pods;
use crate::row::{self, Preset, Row};

/// What a subscriber asks the broker to do when it cannot keep up.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum PolicyChoice {
    /// Pace the publisher (lossless); falls back to the stream's default where the stream forbids it.
    Block,
    /// Use what the stream says. Any drop still fails the run.
    Stream,
}

impl PolicyChoice {
    /// The policy that subscriptions ask for. Only a memory stream takes one.
    pub fn for_class(self, class: Class) -> Option<SlowPolicy> {
        match self {
            Self::Block => (class == Class::Memory).then_some(SlowPolicy::Block),
            Self::Stream => None,
        }
    }
}

/// The broker that is measured.
#[derive(Clone)]
pub struct Target {
    /// How results name the broker, for example by its address.
    pub name: String,
    /// Makes each connection.
    pub client: Builder,
}

impl Target {
    /// Opens a new connection.
    pub async fn connect(&self) -> Result<Client, ConnectError> {
        let agent = concat!("felix-bench/", env!("CARGO_PKG_VERSION"));
        self.client.clone().agent(agent).connect().await
    }

    /// The same broker, over the transport that this client has got. With `auto`, a busy broker could get some connections of a trial
    /// over TCP and others over UDP.
    #[must_use]
    pub fn like(&self, client: &Client) -> Self {
        let mut target = self.clone();
        if let Some(stats) = client.transport_stats() {
            target.client = target.client.transport(stats.transport);
        }
        target
    }
}

/// One run of the latency matrix.
pub struct Options {
    /// The broker.
    pub target: Target,
    /// Whether the broker runs in this process.
    pub broker_is_embedded: bool,
    /// The stream, which must exist.
    pub stream: String,
    /// The class that results name until the broker has reported that of the stream.
    pub class: Class,
    /// The rows, which are measured in this order.
    pub rows: Vec<Row>,
    /// The processes that measure together.
    pub pods: Arc<Pods>,
    /// What subscribers of a memory stream ask for when they lag.
    pub policy: PolicyChoice,
    /// Number of connections that the subscribers share. 0 gives each its own.
    pub subscriber_connections: u32,
    /// At batch 1, also wait for all deliveries before the next record is sent.
    pub await_delivery: bool,
    /// A row fails if nothing arrives for this long.
    pub stall_timeout: Duration,
    /// Print a table to standard output.
    pub print_table: bool,
    /// Print the JSON line of each row to standard output.
    pub print_json: bool,
    /// Append the JSON line of each row to this file.
    pub json_file: Option<PathBuf>,
    /// Counts the deliveries of the running row.
    pub progress: Arc<Progress>,
    /// Called after each row.
    pub on_row: Box<dyn Fn(&RowSummary) + Send + Sync>,
    /// Ends the run early. Rows that are not finished then count as failed.
    pub cancel: CancellationToken,
}

impl Options {
    /// The default of [`stall_timeout`](Self::stall_timeout), in seconds.
    pub const STALL_SECONDS: u64 = 15;

    /// The quick preset, printed as a table.
    pub fn quick(target: Target, stream: &str) -> Self {
        Self {
            target,
            broker_is_embedded: false,
            stream: stream.to_owned(),
            class: Class::Memory,
            rows: row::preset(Preset::Quick),
            pods: Arc::new(Pods::alone()),
            policy: PolicyChoice::Block,
            subscriber_connections: 0,
            await_delivery: false,
            stall_timeout: Duration::from_secs(Self::STALL_SECONDS),
            print_table: true,
            print_json: false,
            json_file: None,
            progress: Arc::default(),
            on_row: Box::new(|_| ()),
            cancel: CancellationToken::new(),
        }
    }
}
