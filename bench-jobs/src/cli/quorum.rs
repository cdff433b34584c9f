//! The flags of `quorum`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use felix_latency::Class;
use felix_latency::engine::load::Load;
use serde::Serialize;

use super::{bounded, packet, seconds};
use crate::host::disk;
use crate::plan::Transport;
use crate::plan::jetstream::JetStreamOptions;
use crate::plan::stream::Retention;

/// Maximum number of bytes that a Felix publisher leaves unacknowledged. With more, the targets would get different loads.
const IN_FLIGHT_BYTES_MAX: u64 = 8 << 20;

/// A system that keeps three replicas and acknowledges when two have synced.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
#[value(rename_all = "lower")]
pub enum QuorumTarget {
    /// Three brokers with a quorum stream of one shard.
    Felix,
    /// Three processes that only forward bytes over QUIC, write them and sync them.
    Sink,
    /// Three NATS servers with a stream of three replicas, and TLS.
    JetStream,
}

/// `felix-bench quorum`.
#[derive(Clone, Debug, Args)]
pub struct QuorumArgs {
    /// What is measured.
    #[arg(long, value_enum)]
    pub target: QuorumTarget,
    /// Felix and the sink: what carries the publishers' QUIC packets. Brokers use UDP between them.
    #[arg(long, value_enum, default_value = "udp", ignore_case = true)]
    pub transport: Transport,
    /// Bytes of a record's value. Fewer than the 32 of the verification header count as 32.
    #[arg(long, value_name = "BYTES", default_value_t = 256, value_parser = |text: &str| bounded(text, 1, 512 << 10))]
    pub payload: usize,
    /// Records per batch.
    #[arg(long, value_name = "RECORDS", default_value_t = 1, value_parser = count)]
    pub batch: usize,
    /// Batches that each publisher sends before it waits for the ack of the oldest.
    #[arg(long, value_name = "BATCHES", default_value_t = 1, value_parser = count)]
    pub batches_in_flight: usize,
    /// Tasks that publish, on one connection.
    #[arg(long, value_name = "PUBLISHERS", default_value_t = 1, value_parser = count)]
    pub publishers: usize,
    /// Duration of the measurement, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 1.0, value_parser = seconds)]
    pub seconds: f64,
    /// Folder in which the three replicas are kept during the run. It needs up to 5 GiB.
    #[arg(long, value_name = "FOLDER", default_value = disk::USUAL_FOLDER)]
    pub data_dir: PathBuf,
    /// The broker's program. Without it, `felix-broker` beside this one.
    #[arg(long, value_name = "FILE")]
    pub broker: Option<PathBuf>,
    /// A further flag for the brokers. May be repeated.
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true)]
    pub broker_arg: Vec<String>,
    /// The NATS server's program; `dev/measure/nats/build` builds one.
    #[arg(long, value_name = "FILE", env = "FELIX_BENCH_NATS_SERVER")]
    pub nats_server: Option<PathBuf>,
    /// Run on a loopback with this MTU, as `case --mtu` does.
    #[arg(long, value_name = "BYTES", value_parser = packet)]
    pub mtu: Option<u32>,
    /// What each replica keeps.
    #[command(flatten)]
    pub retention: Retention,
    /// How JetStream is used.
    #[command(flatten)]
    pub jetstream: JetStreamOptions,
}

impl QuorumArgs {
    /// What the publishers send, in a new run.
    pub(crate) fn load(&self) -> Load {
        Load {
            batch: self.batch as u64,
            publishers: self.publishers,
            unanswered: self.batches_in_flight - 1,
            ..Load::new(rand::random(), self.payload)
        }
    }

    /// Maximum number of unacknowledged records of all publishers together.
    fn records_in_flight(&self) -> usize {
        self.batch * self.batches_in_flight * self.publishers
    }

    /// Why it cannot be measured, if it cannot.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        if self.target == QuorumTarget::Sink && self.transport == Transport::Auto {
            return Err("the sink does not change its transport: give --transport udp or tcp");
        }
        if self.target == QuorumTarget::Sink && self.publishers > 1 {
            return Err("the sink takes one stream of bytes: leave out --publishers");
        }
        if self.retention.bytes().is_some() && (self.target == QuorumTarget::JetStream || self.publishers > 1)
        {
            return Err("--retention-mib needs --target felix or sink, and one publisher");
        }
        if self.records_in_flight() as u64 * self.payload as u64 > IN_FLIGHT_BYTES_MAX {
            return Err(
                "more than 8 MiB would be in flight: lower --payload, --batch, --batches-in-flight or --publishers",
            );
        }
        if self.target == QuorumTarget::JetStream {
            self.jetstream.check(Class::Quorum, &self.load())?;
        }
        Ok(())
    }
}

fn count(text: &str) -> Result<usize, String> {
    bounded(text, 1, 1024)
}
