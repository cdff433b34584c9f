//! The choices that a user of JetStream has for the same workload. Which is fastest depends on the workload and the machine. Pure.

use clap::{Args, ValueEnum};
use felix_latency::Class;
use felix_latency::engine::load::Load;
use serde::{Deserialize, Serialize};

/// The server's default limit for the messages of an atomic batch.
const ATOMIC_BATCH_MAX: u64 = 1000;

/// With fast ingest, the server sends an ack after at most this many messages.
const FAST_BATCH_MAX: u64 = 500;

/// How JetStream is used. Other targets ignore it.
#[derive(Args, Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub struct JetStreamOptions {
    /// JetStream: how a batch is published.
    #[arg(long, value_enum, default_value = "messages", ignore_case = true)]
    pub ingest: Ingest,
    /// JetStream with files: when it syncs them.
    #[arg(long, value_enum, default_value = "always", ignore_case = true)]
    pub sync: SyncPolicy,
    /// JetStream with workers: keep acknowledged messages, as Felix does, instead of deleting them from a work queue.
    #[arg(long)]
    pub keep_acked: bool,
}

/// How a batch is published.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize, ValueEnum)]
pub enum Ingest {
    /// As ordinary messages, without waiting between them. Each has its own ack.
    #[default]
    Messages,
    /// As an atomic batch (`allow_atomic`), which is synced and acknowledged once.
    Atomic,
    /// With fast ingest (`allow_batched`), which sends one ack for the batch.
    Fast,
}

/// When JetStream syncs its files.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize, ValueEnum)]
pub enum SyncPolicy {
    /// Before each ack (`sync_interval: always`), as Felix does.
    #[default]
    Always,
    /// Every two minutes, which is the default of NATS.
    Periodic,
    /// The same, and an ack does not wait for the write either (`persist_mode: async`).
    Async,
}

impl JetStreamOptions {
    /// Why JetStream cannot take this load in this way, if it cannot.
    pub(crate) fn check(self, class: Class, load: &Load) -> Result<(), &'static str> {
        if self.sync != SyncPolicy::Always && class == Class::Memory {
            return Err("a memory stream has no files: leave out --sync, or add --class durable");
        }
        if self.sync == SyncPolicy::Async && (class == Class::Quorum || self.ingest == Ingest::Atomic) {
            return Err(
                "NATS has --sync async neither with replicas nor with atomic batches: use --sync periodic",
            );
        }
        match self.ingest {
            Ingest::Atomic if load.batch > ATOMIC_BATCH_MAX => {
                Err("an atomic batch has at most 1,000 messages: lower --batch")
            }
            Ingest::Fast if load.batch > FAST_BATCH_MAX => {
                Err("fast ingest acknowledges at most 500 messages at once: lower --batch")
            }
            // With several, the server would choose after how many messages it sends an ack.
            Ingest::Fast if load.publishers > 1 => {
                Err("--ingest fast is measured with one publisher: leave out --publishers")
            }
            Ingest::Messages | Ingest::Atomic | Ingest::Fast => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_server_would_refuse_or_never_acknowledge_is_refused_with_its_flag() {
        use {Class::*, Ingest::*, SyncPolicy::*};
        let check = |ingest, sync, class, (batch, publishers)| {
            let options = JetStreamOptions {
                ingest,
                sync,
                keep_acked: false,
            };
            let load = Load {
                batch,
                publishers,
                ..Load::new(1, 256)
            };
            options.check(class, &load)
        };
        assert_eq!(check(Atomic, Always, Quorum, (1000, 2)), Ok(()));
        assert_eq!(check(Fast, Async, Durable, (500, 1)), Ok(()));
        for (checked, flag) in [
            (check(Atomic, Always, Durable, (1001, 1)), "--batch"),
            (check(Fast, Always, Durable, (501, 1)), "--batch"),
            (check(Fast, Always, Durable, (1, 2)), "--publishers"),
            (check(Messages, Periodic, Memory, (1, 1)), "--class"),
            (check(Messages, Async, Quorum, (1, 1)), "--sync"),
            (check(Atomic, Async, Durable, (1, 1)), "--sync"),
        ] {
            assert!(checked.unwrap_err().contains(flag), "{checked:?}");
        }
    }
}
