//! Why a connection ends. Kafka's protocol has no message for that, so the broker logs and counts it.

use std::io;

use felix_kafka_protocol::DecodeError;

#[derive(Debug, thiserror::Error)]
pub(super) enum Closed {
    /// The client has left or was idle, or the broker stops.
    #[error("it has ended")]
    Ended,
    #[error(
        "the TLS handshake has failed ({0}); set security.protocol to SSL or SASL_SSL, and trust the broker's CA"
    )]
    Tls(io::Error),
    #[error("plaintext is refused while tokens are checked or audited; remove kafka_plaintext")]
    Plaintext,
    #[error(
        "the external port serves nobody while no tokens are checked; set the type of authentication to token"
    )]
    NoTokens,
    #[error(
        "it asks for {0}, but no broker of that name is up; if that is its first address, begin the name with `bootstrap.`"
    )]
    UnknownBroker(String),
    #[error(
        "it cannot be relayed to {0} ({1}); unless that broker restarts or is full, let brokers reach each other's kafka_external_bind"
    )]
    Unreachable(String, io::Error),
    #[error(
        "relayed connections take half of the broker's TCP sockets; spread clients over all brokers, add brokers, or raise memory_budget"
    )]
    TooManyRelays,
    #[error("{0}")]
    Unauthenticated(String),
    /// The broker checks no tokens, and admits only the clients of its own machine.
    #[error("{0}")]
    OtherMachine(String),
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    #[error(
        "version {version} of the API with key {api_key} is not supported; let the client ask for the versions, or set it to Kafka 3.0"
    )]
    Unsupported { api_key: i16, version: i16 },
    #[error(
        "a request has {bytes} bytes, and the limit is {limit}; check security.protocol, send smaller requests, or raise memory_budget"
    )]
    TooLarge { bytes: u32, limit: u64 },
    #[error("the client sends or reads too slowly")]
    Slow,
    #[error("there is no memory for a request of so many partitions or bytes; raise memory_budget")]
    Overloaded,
    /// The end of the connection makes the client look for the leaders again.
    #[error("a batch with acks=0 was refused")]
    Unacknowledged,
    #[error(
        "its request may belong to an earlier transaction, because the coordinator or the producer's connection has changed; a running producer repeats the request"
    )]
    LateRequest,
}

impl Closed {
    /// All that [`Self::reason`] returns.
    pub(super) const REASONS: [&str; 14] = [
        "tls",
        "plaintext",
        "no_tokens",
        "unknown_broker",
        "unreachable_broker",
        "too_many_relays",
        "unauthenticated",
        "malformed",
        "unsupported",
        "too_large",
        "slow",
        "overloaded",
        "unacknowledged",
        "late_request",
    ];

    /// The label in the metrics; `None` for an ordinary end.
    pub(super) const fn reason(&self) -> Option<&'static str> {
        Some(match self {
            Self::Ended => return None,
            Self::Tls(_) => "tls",
            Self::Plaintext => "plaintext",
            Self::NoTokens => "no_tokens",
            Self::UnknownBroker(_) => "unknown_broker",
            Self::Unreachable(..) => "unreachable_broker",
            Self::TooManyRelays => "too_many_relays",
            Self::Unauthenticated(_) | Self::OtherMachine(_) => "unauthenticated",
            Self::Malformed(_) => "malformed",
            Self::Unsupported { .. } => "unsupported",
            Self::TooLarge { .. } => "too_large",
            Self::Slow => "slow",
            Self::Overloaded => "overloaded",
            Self::Unacknowledged => "unacknowledged",
            Self::LateRequest => "late_request",
        })
    }
}

impl From<io::Error> for Closed {
    fn from(_: io::Error) -> Self {
        Self::Ended
    }
}
