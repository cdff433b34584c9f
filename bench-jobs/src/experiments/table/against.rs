//! The other side of a comparison: its id, its name for people, and how it differs from Felix. Pure.

use crate::plan::Target;

/// The other side of a ratio.
#[derive(Clone, Copy)]
pub(super) struct Against {
    /// Its name in the table and in the lines of the pairs.
    pub(super) id: &'static str,
    /// The same for people who do not know the benchmark.
    pub(super) words: &'static str,
    /// Where the two sides still differ, in whole sentences.
    pub(super) differs: Option<&'static str>,
}

pub(super) const JETSTREAM: Against = Against::named("jetstream", "JetStream");

pub(super) const NATS: Against = Against::named("nats", "core NATS with TLS").differs(
    "Core NATS acknowledges nothing and keeps nothing. Felix acknowledges each record, and keeps the latest in memory.",
);

impl Against {
    /// A side whose id also serves as its name for people.
    pub(super) const fn plain(words: &'static str) -> Self {
        Self::named(words, words)
    }

    pub(super) const fn named(id: &'static str, words: &'static str) -> Self {
        Self {
            id,
            words,
            differs: None,
        }
    }

    pub(super) const fn differs(self, how: &'static str) -> Self {
        Self {
            differs: Some(how),
            ..self
        }
    }

    /// A target of `case`, beside a memory stream.
    pub(super) const fn target(target: Target) -> Self {
        match target {
            Target::Felix => Self::named("felix", "Felix"),
            Target::Nats => NATS,
            Target::NatsPlain => Self::named("nats-plain", "core NATS without TLS")
                .differs("Felix always encrypts, and NATS without TLS does not."),
            Target::ZmqIpc => Self::named("zmq-ipc", "libzmq over Unix sockets"),
            Target::ZmqTcp => Self::named("zmq-tcp", "libzmq over TCP"),
            Target::Channels => Self::named("channels", "channels in one process"),
            Target::JetStream => Self::named("jetstream", "JetStream in memory").differs(
                "Both acknowledge, encrypt and keep 64 MiB. JetStream stores and delivers single messages, and Felix whole batches.",
            ),
        }
    }
}
