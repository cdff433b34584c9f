//! What can go wrong for a user of the client, an enum per operation. Each says what to do: retry, do not, or unknown.

use std::time::Duration;

use felix_wire::{ErrorCode, ErrorKind, NameError, SubscriptionNameError};
use thiserror::Error;

/// Where `main` returns an error, Rust prints its `Debug` form. So that of ours is the text with the advice in it, too.
macro_rules! debug_is_display {
    ($($error:ty),+) => {$(
        impl std::fmt::Debug for $error {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(self, f)
            }
        }
    )+};
}
pub(crate) use debug_is_display;

debug_is_display!(ConnectError, PublishError, SubscribeError, MetadataError);

/// Why a connection could not be made.
#[derive(Clone, Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The address is not `host:port`.
    #[error("address {address:?} is not host:port")]
    Address {
        /// What was given.
        address: String,
    },
    /// The server name cannot stand in a certificate.
    #[error("server name {name:?} is neither a DNS name nor an IP address")]
    ServerName {
        /// What was given.
        name: String,
    },
    /// The certificate authority could not be read.
    #[error("the CA certificates cannot be used: {reason}; give PEM with at least one certificate")]
    Ca {
        /// What is wrong with it.
        reason: String,
    },
    /// The file of the certificate authority could not be read, or holds no certificate.
    #[error("the CA certificates in {path} cannot be used: {reason}")]
    CaFile {
        /// The file.
        path: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The file or function that was to give the token has not given one.
    #[error("the token from {from} cannot be used: {reason}")]
    Token {
        /// Names the file or the function.
        from: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The host name did not resolve.
    #[error("{address} does not resolve: {reason}")]
    Resolve {
        /// The address.
        address: String,
        /// What the resolver said.
        reason: String,
    },
    /// No socket could be made.
    #[error("no UDP socket: {reason}")]
    Socket {
        /// What the system said.
        reason: String,
    },
    /// The TLS handshake failed: wrong certificate authority, wrong name, expired.
    #[error(
        "the TLS handshake with {address} failed: {reason}; check CA, server name and the certificate's dates"
    )]
    Tls {
        /// The address.
        address: String,
        /// The alert or the verifier's complaint.
        reason: String,
    },
    /// Nobody answered in time.
    #[error(
        "{address} did not answer within {waited:?}; check that a broker runs there and that UDP reaches it"
    )]
    TimedOut {
        /// The address.
        address: String,
        /// How long was waited.
        waited: Duration,
    },
    /// The broker allows no further stream on the connection. Each publisher and subscription has one for each shard.
    #[error(
        "{address} allows no further publisher or subscription on this connection; close some, or connect another client"
    )]
    NoStreamLeft {
        /// The address.
        address: String,
    },
    /// The connection failed before or after it stood.
    #[error("the connection to {address} failed: {reason}")]
    Lost {
        /// The address.
        address: String,
        /// What happened to it.
        reason: String,
    },
    /// The broker refused.
    #[error("the broker refused: {code}: {}", explanation(*code, message))]
    Refused {
        /// The code, which has a kind.
        code: ErrorCode,
        /// The broker's explanation.
        message: String,
    },
    /// The broker said something that the protocol does not have at this place.
    #[error("the broker broke the protocol: {reason}")]
    Protocol {
        /// What it said.
        reason: String,
    },
    /// The client was closed by its user.
    #[error("the client is closed")]
    Closed,
}

impl ConnectError {
    /// What to do about it.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::CaFile { .. }
            | Self::Token { .. }
            | Self::Resolve { .. }
            | Self::Socket { .. }
            | Self::TimedOut { .. }
            | Self::NoStreamLeft { .. }
            | Self::Lost { .. } => ErrorKind::Retry,
            Self::Address { .. }
            | Self::ServerName { .. }
            | Self::Ca { .. }
            | Self::Tls { .. }
            | Self::Protocol { .. }
            | Self::Closed => ErrorKind::DoNotRetry,
            Self::Refused { code, .. } => code.kind(),
        }
    }
}

/// Whether the stream or the right to it is missing. Either may be on its way, and a client without the right is not told which it is.
pub(crate) fn is_missing(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::UnknownStream | ErrorCode::Forbidden)
}

/// An error that may only mean that something is not there yet.
pub(crate) trait MayCome: std::fmt::Display {
    /// Whether the broker, the stream or the right to it may still come.
    fn may_come(&self) -> bool;
}

impl MayCome for ErrorCode {
    fn may_come(&self) -> bool {
        is_missing(*self) || matches!(self, Self::ShuttingDown | Self::NotLeader)
    }
}

impl MayCome for ConnectError {
    fn may_come(&self) -> bool {
        self.kind() == ErrorKind::Retry && !matches!(self, Self::NoStreamLeft { .. })
    }
}

impl MayCome for MetadataError {
    fn may_come(&self) -> bool {
        match self {
            Self::Connect(error) => error.may_come(),
            Self::Refused { code, .. } => code.may_come(),
            Self::Name(_) => false,
        }
    }
}

impl MayCome for PublishError {
    fn may_come(&self) -> bool {
        if let Self::Connect(error) = self {
            return error.may_come();
        }
        matches!(self, Self::Refused { code, .. } if code.may_come())
    }
}

impl MayCome for SubscribeError {
    fn may_come(&self) -> bool {
        if let Self::Connect(error) = self {
            return error.may_come();
        }
        matches!(self, Self::Refused { code, .. } if code.may_come())
    }
}

/// Why a record was not, or may not have been, published.
#[derive(Clone, Error)]
#[non_exhaustive]
pub enum PublishError {
    /// The stream's name is no name.
    #[error(transparent)]
    Name(#[from] NameError),
    /// There is no connection, and waiting longer makes no sense.
    #[error(transparent)]
    Connect(ConnectError),
    /// The broker refused the publisher or the batch.
    #[error("{}", refusal(*code, *detail))]
    Refused {
        /// The code, which has a kind.
        code: ErrorCode,
        /// A number that goes with the code: a limit, an offset, an epoch.
        detail: u64,
    },
    /// The record is larger than the broker takes.
    #[error("the record has {bytes} bytes of key, headers and value; the broker takes {limit}")]
    RecordTooLarge {
        /// The record's size in bytes.
        bytes: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The record cannot be encoded.
    #[error("the record cannot be encoded: {reason}")]
    Record {
        /// What is wrong with it.
        reason: String,
    },
    /// The record was sent and no answer came in time: it may or may not be stored.
    #[error("no acknowledgement within {waited:?}: the record may or may not be stored")]
    TimedOut {
        /// The delivery time-out.
        waited: Duration,
    },
    /// The record was sent, and its answer will not be known: it may or may not be stored.
    #[error("the record may or may not be stored: {reason}")]
    OutcomeUnknown {
        /// Why there is no answer.
        reason: String,
    },
    /// The record was sent, then the stream began a new life: it may have been stored in the former one.
    #[error(
        "the stream began a new life after the record was sent: it may have been stored in the former one"
    )]
    NewIncarnation,
    /// The stream was deleted and made anew with another number of shards: keys belong to other shards than before.
    #[error("the stream was made anew with {shards} shards; open a new publisher")]
    ShardsChanged {
        /// How many it has now.
        shards: u32,
    },
    /// The batch was made by another publisher.
    #[error(
        "the batch was made by another publisher; send it with that one, or fill one that this one has made"
    )]
    OtherPublisher,
    /// Some of the records that were sent have failed, and nobody has awaited their acknowledgements.
    #[error("{records} of the records sent were not acknowledged: {error}")]
    NotAcknowledged {
        /// How many.
        records: u64,
        /// What became of one of them: of one that may be stored, if there is any.
        error: Box<Self>,
    },
    /// The record never left this client and is not stored.
    #[error("the record was not sent: {reason}")]
    NotSent {
        /// Why it did not leave.
        reason: String,
    },
    /// The publisher or its client was closed, or the runtime on which it was opened has ended.
    #[error("the publisher or its client is closed")]
    Closed,
}

/// The broker's message, or the meaning of the code if there is none: the reset of a stream carries only a code.
fn explanation(code: ErrorCode, message: &str) -> &str {
    if message.is_empty() {
        code.meaning().trim_start()
    } else {
        message
    }
}

/// Says what a refusal means, and the number that goes with it where there is one.
fn refusal(code: ErrorCode, detail: u64) -> String {
    let meaning = if code == ErrorCode::UnknownStream {
        "there is no stream of this name; create it, or let the client wait for it with ready_timeout."
    } else if code == ErrorCode::NotLeader {
        "the broker that owns the shard is away; try again when it is back, or another one has taken over."
    } else if code == ErrorCode::Forbidden {
        "this client may not publish to the stream, or there is no such stream; check the name, and add a rule for the client to the stream's access."
    } else {
        code.meaning().trim_start()
    };
    match detail {
        0 => format!("the broker refused: {code}: {meaning}"),
        _ => format!("the broker refused: {code}: {meaning} The detail is {detail}."),
    }
}

impl PublishError {
    /// What to do about it.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Connect(error) => error.kind(),
            // The kind of the code speaks of the last try. An earlier one has stored the record, and the other kinds deny that.
            Self::Refused {
                code: ErrorCode::DuplicateForgotten,
                ..
            } => ErrorKind::Unknown,
            Self::Refused { code, .. } => code.kind(),
            Self::TimedOut { .. } | Self::OutcomeUnknown { .. } | Self::NewIncarnation => ErrorKind::Unknown,
            Self::NotSent { .. } => ErrorKind::Retry,
            Self::NotAcknowledged { error, .. } => error.kind(),
            Self::Name(_)
            | Self::RecordTooLarge { .. }
            | Self::Record { .. }
            | Self::ShardsChanged { .. }
            | Self::OtherPublisher
            | Self::Closed => ErrorKind::DoNotRetry,
        }
    }
}

impl From<ConnectError> for PublishError {
    fn from(error: ConnectError) -> Self {
        if matches!(error, ConnectError::Closed) {
            Self::Closed
        } else {
            Self::Connect(error)
        }
    }
}

impl From<MetadataError> for PublishError {
    fn from(error: MetadataError) -> Self {
        match error {
            MetadataError::Name(error) => error.into(),
            MetadataError::Connect(error) => error.into(),
            MetadataError::Refused { code, .. } => Self::Refused { code, detail: 0 },
        }
    }
}

/// Why a subscription could not be opened, could not commit, or ended.
#[derive(Clone, Error)]
#[non_exhaustive]
pub enum SubscribeError {
    /// The stream's name is no name.
    #[error(transparent)]
    Name(#[from] NameError),
    /// There is no connection, and waiting longer makes no sense.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The broker refused or ended the subscription.
    #[error("the broker refused: {code}: {}", explanation(*code, message))]
    Refused {
        /// The code, which has a kind.
        code: ErrorCode,
        /// The broker's explanation.
        message: String,
    },
    /// The stream was deleted and made anew with another number of shards, which this subscription does not read.
    #[error("the stream was made anew with {shards} shards; open a new subscription")]
    ShardsChanged {
        /// How many it has now.
        shards: u32,
    },
    /// A batch or a frame from the broker is damaged.
    #[error("the broker sent something that cannot be read: {reason}")]
    Damaged {
        /// What is wrong with it.
        reason: String,
    },
    /// The subscription's name breaks the grammar.
    #[error("{name:?} cannot be used: {SubscriptionNameError}")]
    SubscriptionName {
        /// What was given.
        name: String,
    },
    /// The subscription was given both a name and a position.
    #[error("a named subscription goes on where its name stood; leave out either name() or resume()")]
    NameAndPosition,
    /// A subscription without a name was to commit.
    #[error("only a named subscription can commit; open it with name(), or save its position() yourself")]
    NotNamed,
    /// The broker is of a version without named subscriptions.
    #[error("the broker does not know named subscriptions; upgrade it, or use position() and resume()")]
    NamesUnsupported,
    /// The subscription was given both a name and a shard.
    #[error("a named subscription reads all shards; leave out either name() or shard()")]
    NameAndShard,
}

impl SubscribeError {
    /// Whether the broker that owns a shard is away.
    pub(crate) fn is_unavailable(&self) -> bool {
        matches!(self, Self::Refused { code, .. } if *code == ErrorCode::NotLeader)
    }

    pub(crate) fn damaged(reason: impl ToString) -> Self {
        Self::Damaged {
            reason: reason.to_string(),
        }
    }

    /// What to do about it.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Connect(error) => error.kind(),
            Self::Refused { code, .. } => code.kind(),
            Self::Name(_)
            | Self::ShardsChanged { .. }
            | Self::Damaged { .. }
            | Self::SubscriptionName { .. }
            | Self::NameAndPosition
            | Self::NameAndShard
            | Self::NotNamed
            | Self::NamesUnsupported => ErrorKind::DoNotRetry,
        }
    }
}

impl From<MetadataError> for SubscribeError {
    fn from(error: MetadataError) -> Self {
        match error {
            MetadataError::Name(error) => error.into(),
            MetadataError::Connect(error) => error.into(),
            MetadataError::Refused { code, message } => Self::Refused { code, message },
        }
    }
}

/// Why a stream's metadata could not be had.
#[derive(Clone, Error)]
#[non_exhaustive]
pub enum MetadataError {
    /// The stream's name is no name.
    #[error(transparent)]
    Name(#[from] NameError),
    /// There is no connection.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The broker refused.
    #[error("the broker refused: {code}: {}", explanation(*code, message))]
    Refused {
        /// The code, which has a kind.
        code: ErrorCode,
        /// The broker's explanation.
        message: String,
    },
}

impl MetadataError {
    /// What to do about it.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Name(_) => ErrorKind::DoNotRetry,
            Self::Connect(error) => error.kind(),
            Self::Refused { code, .. } => code.kind(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_main_prints_has_the_advice_in_it() {
        let error = ConnectError::Tls {
            address: "demo:5000".into(),
            reason: "unknown issuer".into(),
        };
        let printed = format!("{:?}", Box::<dyn std::error::Error>::from(error));
        assert!(
            printed.contains("demo:5000") && printed.contains("check CA"),
            "{printed}"
        );
        let refused = |code, detail| format!("{:?}", PublishError::Refused { code, detail });
        assert!(refused(ErrorCode::UnknownStream, 0).contains("ready_timeout"));
        assert!(refused(ErrorCode::BatchTooLarge, 77).contains("77"));
        assert!(!refused(ErrorCode::Forbidden, 0).contains("detail"));
    }

    #[test]
    fn brokers_and_streams_may_come_and_mistakes_stay() {
        let address = || "demo:5000".to_owned();
        let (reason, message) = (String::new, String::new);
        let refused = |code| MetadataError::Refused {
            code,
            message: message(),
        };
        let unresolved = ConnectError::Resolve {
            address: address(),
            reason: reason(),
        };
        for error in [
            MetadataError::from(unresolved),
            refused(ErrorCode::UnknownStream),
            refused(ErrorCode::Forbidden),
        ] {
            assert!(error.may_come(), "{error}");
            assert!(SubscribeError::from(error.clone()).may_come(), "{error}");
            assert!(PublishError::from(error).may_come());
        }
        let untrusted = ConnectError::Tls {
            address: address(),
            reason: reason(),
        };
        let full = ConnectError::NoStreamLeft { address: address() };
        for error in [untrusted.into(), full.into(), refused(ErrorCode::Unauthenticated)] {
            assert!(!MetadataError::may_come(&error), "{error}");
            assert!(!SubscribeError::from(error.clone()).may_come(), "{error}");
            assert!(!PublishError::from(error).may_come());
        }
    }

    #[test]
    fn a_refusal_without_a_message_is_explained() {
        let (code, message) = (ErrorCode::Overloaded, String::new());
        let text = SubscribeError::Refused { code, message }.to_string();
        assert!(text.ends_with(code.meaning()), "{text}");
    }
}
