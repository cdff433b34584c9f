//! The flags of `durable`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum, value_parser};
use felix_latency::engine::load::Load;

use crate::cli::{Class, bounded, packet, seconds};
use crate::host::disk;
use crate::plan::Transport;
use crate::plan::jetstream::JetStreamOptions;

/// Maximum number of bytes that a Felix publisher leaves unacknowledged. With more, the targets would get different loads.
const IN_FLIGHT_BYTES_MAX: u64 = 8 << 20;

/// `felix-experiments durable`.
#[derive(Clone, Debug, Args)]
pub(crate) struct DurableArgs {
    /// What is measured.
    #[command(subcommand)]
    pub(crate) measurement: Measurement,
    /// What carries the clients' QUIC packets.
    #[arg(long, global = true, value_enum, default_value = "udp", ignore_case = true)]
    pub(crate) transport: Transport,
    /// How long `acks` measures, in seconds.
    #[arg(long, global = true, value_name = "SECONDS", default_value_t = 1.0, value_parser = seconds)]
    pub(crate) seconds: f64,
    /// Folder in which the servers' data is kept during the run. Three replicas need up to 5 GiB.
    #[arg(long, global = true, value_name = "FOLDER", default_value = disk::USUAL_FOLDER)]
    pub(crate) data_dir: PathBuf,
    /// The broker's program. Without it, `felix-broker` beside this one.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) broker: Option<PathBuf>,
    /// The NATS server's program; `dev/measure/nats/build` builds one.
    #[arg(long, global = true, value_name = "FILE", env = "FELIX_BENCH_NATS_SERVER")]
    pub(crate) nats_server: Option<PathBuf>,
    /// Run on a loopback with this MTU, as `case --mtu` does.
    #[arg(long, global = true, value_name = "BYTES", value_parser = packet)]
    pub(crate) mtu: Option<u32>,
}

/// What `durable` can measure.
#[derive(Clone, Copy, Debug, Subcommand)]
pub(crate) enum Measurement {
    /// Rate and latency of acks. Nobody subscribes.
    Acks(AcksArgs),
    /// The time in which a new subscriber gets the latest record of each key. Each key has had three values of 100 bytes on average.
    Join {
        /// Number of keys, all in one shard.
        #[arg(long, value_name = "KEYS", default_value_t = 1_000_000, value_parser = value_parser!(u64).range(1..=5_000_000))]
        keys: u64,
        /// What is read.
        #[arg(long, value_enum, default_value = "felix", ignore_case = true)]
        from: Table,
    },
    /// The time from the start of a broker that was killed to its first ack.
    Start {
        /// MiB in the log of its shard.
        #[arg(long, value_name = "MIB", default_value_t = 50, value_parser = value_parser!(u64).range(1..=1 << 20))]
        log_mib: u64,
        /// Leave the log in --data-dir, in a folder `felix-bench-log-MIB`, and use it again the next time.
        #[arg(long)]
        keep: bool,
    },
}

/// `felix-experiments durable acks`.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct AcksArgs {
    /// What is measured.
    #[arg(long, value_enum, default_value = "felix", ignore_case = true)]
    pub(crate) target: AcksTarget,
    /// Class of the stream. For `quorum`, three servers are started.
    #[arg(long, value_enum, default_value = "durable")]
    pub(crate) class: Class,
    /// Number of shards.
    #[arg(long, value_name = "SHARDS", default_value_t = 1, value_parser = value_parser!(u16).range(1..=1000))]
    pub(crate) shards: u16,
    /// Tasks that publish to each shard. All share one client.
    #[arg(long, value_name = "PUBLISHERS", default_value_t = 1, value_parser = count)]
    pub(crate) publishers: usize,
    /// Bytes of each record's value. Fewer than the 32 of the verification header count as 32.
    #[arg(long, value_name = "BYTES", default_value_t = 256, value_parser = |text: &str| bounded(text, 1, 512 << 10))]
    pub(crate) payload: usize,
    /// Records per batch.
    #[arg(long, value_name = "RECORDS", default_value_t = 1, value_parser = count)]
    pub(crate) batch: usize,
    /// Batches that each publisher sends before it waits for the ack of the oldest.
    #[arg(long, value_name = "BATCHES", default_value_t = 1, value_parser = count)]
    pub(crate) batches_in_flight: usize,
    /// How JetStream is used.
    #[command(flatten)]
    pub(crate) jetstream: JetStreamOptions,
}

impl AcksArgs {
    /// What the publishers send, in a new run.
    pub(crate) fn load(&self) -> Load {
        Load {
            batch: self.batch as u64,
            publishers: self.publishers * usize::from(self.shards),
            unanswered: self.batches_in_flight - 1,
            ..Load::new(rand::random(), self.payload)
        }
    }

    /// Why it cannot be measured, if it cannot.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        let records = self.batch * self.batches_in_flight * self.publishers;
        if records as u64 * self.payload as u64 > IN_FLIGHT_BYTES_MAX {
            return Err(
                "more than 8 MiB would be in flight to a shard: lower --payload, --batch, --batches-in-flight or --publishers",
            );
        }
        if self.target == AcksTarget::JetStream {
            self.jetstream.check(self.class, &self.load())?;
        }
        Ok(())
    }
}

fn count(text: &str) -> Result<usize, String> {
    bounded(text, 1, 1024)
}

/// The system whose acks are measured.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
#[value(rename_all = "lower")]
pub(crate) enum AcksTarget {
    /// Felix brokers.
    Felix,
    /// NATS servers with a stream for each shard, and TLS.
    JetStream,
}

/// What keeps the latest record of each key, and how it is read.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(crate) enum Table {
    /// A compacted stream.
    Felix,
    /// JetStream with one message for each subject, and a consumer of the last message for each subject.
    JetstreamLast,
    /// The same stream, and a consumer of all its messages.
    JetstreamAll,
}
