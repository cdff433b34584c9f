//! The errors of the client, with one enum for each operation. The kind of each error says what to do: retry, do not retry, or
//! treat the outcome as unknown.

mod group;
mod table;
mod wait;

use std::time::Duration;

use felix_wire::{
    ErrorCode, ErrorKind, FilterError, MAX_GET_KEY_BYTES, NameError, Refusal, SubscriptionNameError,
};
use thiserror::Error;

pub use group::GroupError;
pub use table::TableError;
pub use wait::TransactionWait;

/// Implements `Debug` as `Display`. Rust prints the `Debug` form of an error that `main` returns, and that should include the
/// advice.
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

debug_is_display!(
    ConnectError,
    PublishError,
    SubscribeError,
    GroupError,
    MetadataError,
    TableError
);

/// Why a connection could not be made.
#[derive(Clone, Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The address is not `host:port`.
    #[error("address {address:?} is not host:port")]
    Address {
        /// The given address.
        address: String,
    },
    /// A setting of the client is out of its range.
    #[error("{name} {reason}")]
    Setting {
        /// The setting.
        name: &'static str,
        /// What is wrong with it.
        reason: String,
    },
    /// The server name is neither a DNS name nor an IP address.
    #[error("server name {name:?} is neither a DNS name nor an IP address")]
    ServerName {
        /// The given name.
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
    /// The token's file or function has not supplied a token.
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
        /// The resolver's error.
        reason: String,
    },
    /// No socket could be created.
    #[error("no socket: {reason}")]
    Socket {
        /// The error of the operating system.
        reason: String,
    },
    /// The TLS handshake failed: wrong certificate authority, wrong name, or an expired certificate.
    #[error(
        "the TLS handshake with {address} failed: {reason}; check CA, server name and the certificate's dates"
    )]
    Tls {
        /// The address.
        address: String,
        /// The TLS alert or the verifier's error.
        reason: String,
    },
    /// The broker did not respond in time.
    #[error(
        "{address} did not answer within {waited:?}; check that a broker runs there and that the transport (UDP or TCP) reaches it; a broker on another machine needs its setting quic_bind"
    )]
    TimedOut {
        /// The address.
        address: String,
        /// How long the client has waited.
        waited: Duration,
    },
    /// The client has several addresses, and has failed at each. This is final only if it is final at all of them.
    #[error("no address leads to a broker{}", list(errors))]
    AllAddresses {
        /// Each address with its error, in the given order.
        errors: Vec<(String, Self)>,
    },
    /// The broker allows no further QUIC stream on the connection. Each publisher and subscription needs one for each shard.
    #[error(
        "{address} allows no further publisher or subscription on this connection; close some, or connect another client"
    )]
    NoStreamLeft {
        /// The address.
        address: String,
    },
    /// The connection failed, before or after it was established.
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
        /// The error code.
        code: ErrorCode,
        /// The broker's explanation.
        message: String,
    },
    /// The broker has violated the protocol.
    #[error("the broker broke the protocol: {reason}")]
    Protocol {
        /// What it sent.
        reason: String,
    },
    /// The client was closed by its user.
    #[error("the client is closed")]
    Closed,
}

impl ConnectError {
    /// The error of a call that starts a task, outside a runtime.
    pub(crate) fn no_runtime(name: &'static str) -> Self {
        let reason = "needs a tokio runtime; call it in one, or after Handle::enter".to_owned();
        Self::Setting { name, reason }
    }

    /// Whether to retry.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::CaFile { .. }
            | Self::Token { .. }
            | Self::Resolve { .. }
            | Self::Socket { .. }
            | Self::TimedOut { .. }
            | Self::NoStreamLeft { .. }
            | Self::Lost { .. } => ErrorKind::Retry,
            Self::AllAddresses { errors }
                if errors
                    .iter()
                    .any(|(_, error)| error.kind() != ErrorKind::DoNotRetry) =>
            {
                ErrorKind::Retry
            }
            Self::Address { .. }
            | Self::AllAddresses { .. }
            | Self::Setting { .. }
            | Self::ServerName { .. }
            | Self::Ca { .. }
            | Self::Tls { .. }
            | Self::Protocol { .. }
            | Self::Closed => ErrorKind::DoNotRetry,
            Self::Refused { code, .. } => code.kind(),
        }
    }
}

/// One line for each address.
fn list(errors: &[(String, ConnectError)]) -> String {
    let lines = errors
        .iter()
        .map(|(address, error)| format!("\n  {address}: {error}"));
    lines.collect()
}

/// Whether the stream or the right to it is missing. Either may be created soon, and a client without the right does not learn
/// which of the two is missing.
pub(crate) fn is_missing(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::UnknownStream | ErrorCode::Forbidden)
}

/// Classifies the errors that the ready timeout waits out.
pub(crate) trait MayCome: std::fmt::Display {
    /// Whether the error may only mean that the broker, the stream or the right to it does not exist yet.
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
        if let Self::Group(GroupError::DeadLetterStream { error, .. }) = self {
            return error.may_come();
        }
        matches!(self, Self::Refused { code, .. } if code.may_come())
    }
}

/// Why a record was not, or may not have been, published; or why a request got no reply.
#[derive(Clone, Error)]
#[non_exhaustive]
pub enum PublishError {
    /// The stream's name is invalid.
    #[error(transparent)]
    Name(#[from] NameError),
    /// There is no connection, and the client has stopped trying.
    #[error(transparent)]
    Connect(ConnectError),
    /// The broker refused the publisher or the batch.
    #[error("{}", refusal(*code, *detail))]
    Refused {
        /// The error code.
        code: ErrorCode,
        /// A number that belongs to the code: a limit, an offset or an epoch.
        detail: u64,
    },
    /// The record is larger than the broker accepts.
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
    /// The record was sent and no acknowledgement came in time: it may or may not be stored.
    #[error("no acknowledgement within {waited:?}: the record may or may not be stored")]
    TimedOut {
        /// The delivery timeout.
        waited: Duration,
    },
    /// The record was sent, and its acknowledgement will never arrive: it may or may not be stored.
    #[error("the record may or may not be stored: {reason}")]
    OutcomeUnknown {
        /// Why no acknowledgement will arrive.
        reason: String,
    },
    /// The record was sent, and then the stream got a new incarnation: the record may have been stored in the former one.
    #[error(
        "the stream got a new incarnation after the record was sent: the record may have been stored in the former one"
    )]
    NewIncarnation,
    /// The stream was deleted and created again with other shards or another partitioner, so keys map to other shards than before.
    #[error("the stream was created again with {shards} shards; open a new publisher")]
    ShardsChanged {
        /// The new number of shards.
        shards: u32,
    },
    /// The batch was created by another publisher.
    #[error(
        "the batch was made by another publisher; send it with that one, or fill one that this one has made"
    )]
    OtherPublisher,
    /// Some of the records that were sent have failed, and nobody has awaited their acknowledgements.
    #[error("{records} of the records sent were not acknowledged: {error}")]
    NotAcknowledged {
        /// The number of these records.
        records: u64,
        /// The error of one of them. It is that of a record that may be stored, if there is any.
        error: Box<Self>,
    },
    /// The record never left this client and is not stored.
    #[error("the record was not sent: {reason}")]
    NotSent {
        /// Why it was not sent.
        reason: String,
    },
    /// The publisher or its client was closed, or the runtime on which it was opened has ended.
    #[error("the publisher or its client is closed")]
    Closed,
    /// The request was sent and no reply came in time: it may or may not have been processed.
    #[error("no reply within {waited:?}: the request may or may not have been processed")]
    NoReply {
        /// The requester's timeout.
        waited: Duration,
    },
    /// The request was stored, and then the connection or the shard's leader was lost: it may or may not have been processed.
    #[error(
        "the connection to the shard ended before the reply came: the request may or may not have been processed"
    )]
    ReplyLost,
    /// The responders have more requests than they can answer in time, so the broker has dropped this one. It was not processed.
    #[error(
        "the responders are overloaded, so the request was not processed; try again later, or add responders"
    )]
    RespondersOverloaded,
    /// The requester was given a timeout of zero.
    #[error("a requester's timeout must not be 0; set how long it waits for a reply, or leave it at 10 s")]
    ZeroTimeout,
    /// No longer returned, because every broker that this client connects to takes requests.
    #[error("the broker is too old; upgrade it")]
    RequestsUnsupported,
    /// No longer returned, because every broker that this client connects to takes records with an id.
    #[error("the broker is too old; upgrade it")]
    IdsUnsupported,
    /// No longer returned, because every broker that this client connects to takes conditions.
    #[error("the broker is too old; upgrade it")]
    ConditionsUnsupported,
}

/// The broker's message, or the meaning of the code if there is none. The reset of a QUIC stream carries only a code.
fn explanation(code: ErrorCode, message: &str) -> &str {
    if message.is_empty() {
        code.meaning().trim_start()
    } else {
        message
    }
}

/// The text for a refusal: its meaning, and its detail if there is one.
fn refusal(code: ErrorCode, detail: u64) -> String {
    if code == ErrorCode::BeyondRetention {
        return format!(
            "{code}: deliver_at is not within the stream's retention of {detail} s; give an earlier time, or raise retention.age."
        );
    }
    if code == ErrorCode::ShardsGrown {
        return format!(
            "{code}: the stream has grown to {detail} shards, so the batch's keys no longer share a shard, and it is not stored; make a batch for each key, or use send."
        );
    }
    if code == ErrorCode::Conflict {
        return format!(
            "{code}: the key has changed since that version, at offset {detail}, so nothing is stored; read it again."
        );
    }
    if (Refusal { code, detail }) == Refusal::CONDITION_FORBIDDEN {
        return format!(
            "the broker refused: {code}: a condition also needs the right to subscribe, because it tells of other records; add that to the client's rule in the stream's access."
        );
    }
    if code == ErrorCode::RateLimited && detail > 0 {
        return format!(
            "the broker refused: {code}: the shard has reached its stream's rate limit of {detail} bytes a second; slow down, or raise publishBytesPerSecond."
        );
    }
    let meaning = if code == ErrorCode::UnknownStream {
        "there is no stream of this name; check the name, or create it. A client waits for it only as long as its ready_timeout."
    } else if code == ErrorCode::NotLeader {
        "the shard's leader is unavailable, or the broker has no room to forward this client to it; try again, and check that the client reaches all brokers."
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
    /// The refusal of a record whose shard was chosen before the stream grew to so many shards.
    pub(crate) fn grown(shards: u32) -> Self {
        Self::Refused {
            code: ErrorCode::ShardsGrown,
            detail: shards.into(),
        }
    }

    pub(crate) fn is_grown(&self) -> bool {
        matches!(self, Self::Refused { code, .. } if *code == ErrorCode::ShardsGrown)
    }

    /// The refusal that the broker would give a record that is not due within a retention of so many seconds.
    pub(crate) const fn beyond_retention(seconds: u64) -> Self {
        Self::Refused {
            code: ErrorCode::BeyondRetention,
            detail: seconds,
        }
    }

    /// Whether the record is not stored because its key has changed since its version.
    pub fn is_conflict(&self) -> bool {
        matches!(self, Self::Refused { code, .. } if *code == ErrorCode::Conflict)
    }

    /// Whether the record is not stored, and its key has to be read again: after a conflict, or because the version has expired.
    pub fn needs_new_version(&self) -> bool {
        self.is_conflict() || matches!(self, Self::Refused { code, .. } if *code == ErrorCode::VersionExpired)
    }

    /// Whether to retry, or whether the outcome is unknown.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Connect(error) => error.kind(),
            // The kind of this code describes only the last attempt. An earlier attempt has stored the record, and the other
            // kinds would say that it is not stored.
            Self::Refused {
                code: ErrorCode::DuplicateForgotten,
                ..
            } => ErrorKind::Unknown,
            Self::Refused { code, .. } => code.kind(),
            Self::TimedOut { .. }
            | Self::OutcomeUnknown { .. }
            | Self::NewIncarnation
            | Self::NoReply { .. }
            | Self::ReplyLost => ErrorKind::Unknown,
            Self::NotSent { .. } | Self::RespondersOverloaded => ErrorKind::Retry,
            Self::NotAcknowledged { error, .. } => error.kind(),
            Self::Name(_)
            | Self::RecordTooLarge { .. }
            | Self::Record { .. }
            | Self::ShardsChanged { .. }
            | Self::OtherPublisher
            | Self::ZeroTimeout
            | Self::RequestsUnsupported
            | Self::IdsUnsupported
            | Self::ConditionsUnsupported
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

/// Why a subscription or a member of a group could not be opened, could not commit, or ended; or why a get has failed.
#[derive(Clone, Error)]
#[non_exhaustive]
pub enum SubscribeError {
    /// The stream's name is invalid.
    #[error(transparent)]
    Name(#[from] NameError),
    /// There is no connection, and the client has stopped trying.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The broker refused or ended the subscription.
    #[error("the broker refused: {code}: {}", explanation(*code, message))]
    Refused {
        /// The error code.
        code: ErrorCode,
        /// The broker's explanation.
        message: String,
    },
    /// The stream was deleted and created again with other shards or another partitioner, which this subscription does not read.
    #[error("the stream was created again with {shards} shards; open a new subscription")]
    ShardsChanged {
        /// The new number of shards.
        shards: u32,
    },
    /// A batch or a frame from the broker is damaged.
    #[error("the broker sent something that cannot be read: {reason}")]
    Damaged {
        /// What is wrong with it.
        reason: String,
    },
    /// The subscription's name is invalid.
    #[error("{name:?} cannot be used: {SubscriptionNameError}")]
    SubscriptionName {
        /// The given name.
        name: String,
    },
    /// The subscription was given both a name and a position.
    #[error("a named subscription resumes at its committed offsets; leave out either name() or resume()")]
    NameAndPosition,
    /// `commit` was called on a subscription without a name.
    #[error("only a named subscription can commit; open it with name(), or save its position() yourself")]
    NotNamed,
    /// No longer returned, because every broker that this client connects to has named subscriptions.
    #[error("the broker is too old; upgrade it")]
    NamesUnsupported,
    /// The subscription was given both a name and a shard.
    #[error("a named subscription reads all shards; leave out either name() or shard()")]
    NameAndShard,
    /// The subscription's keys and prefixes exceed a limit, or it takes none.
    #[error(transparent)]
    Filter(#[from] FilterError),
    /// The subscription was given a shard that has none of its keys.
    #[error(
        "none of the keys belongs to shard {shard}; leave out the shard, because the keys choose their own"
    )]
    KeysInOtherShards {
        /// The given shard.
        shard: u32,
    },
    /// No longer returned, because every broker that this client connects to filters by key.
    #[error("the broker is too old; upgrade it")]
    FiltersUnsupported,
    /// The number in [`Start::Time`](crate::Start::Time) seems to have another unit than nanoseconds.
    #[error(
        "Start::Time counts nanoseconds since 1970, and this one seems to count seconds, milliseconds or microseconds; convert it, or use Start::Earliest"
    )]
    StartTimeUnit,
    /// The time of [`until`](crate::SubscribeBuilder::until) is in the future, or seems to have another unit than nanoseconds.
    #[error("until must be a time in the past; to read all that is stored now, use until_end")]
    EndTime,
    /// [`Start::Last`](crate::Start::Last) counts from the present end, so it cannot be combined with an end time.
    #[error("the last records cannot be combined with until; give a start time")]
    LastAndEndTime,
    /// No longer returned, because every broker that this client connects to can start at the last records.
    #[error("the broker is too old; upgrade it")]
    LastRecordsUnsupported,
    /// No longer returned, because every broker that this client connects to tells where a shard ends.
    #[error("the broker is too old; upgrade it")]
    CaughtUpUnsupported,
    /// The subscription waits to be caught up, but compaction keeps replacing the records that it has yet to read.
    #[error(
        "the subscription cannot catch up, because shard {shard} is written faster than it is read, and compaction keeps replacing the unread records; read faster, or raise the stream's retention so that its full history outlasts the reading"
    )]
    CannotCatchUp {
        /// The shard.
        shard: u32,
    },
    /// An error that only members of consumer groups have.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// No longer returned, because every broker that this client connects to can get a key.
    #[error("the broker is too old; upgrade it")]
    GetUnsupported,
    /// The key is too long for [`get`](crate::Client::get).
    #[error("the key has {bytes} bytes, and a get takes {MAX_GET_KEY_BYTES}; use a table")]
    KeyTooLong {
        /// Its length.
        bytes: usize,
    },
    /// Several shards have the key, and [`get`](crate::Client::get) cannot tell which record is the latest.
    #[error(
        "the key's latest record is unknown, because several shards have one, {}",
        table::UNORDERED
    )]
    KeyWithoutOrder,
    /// One shard has a value of the key, and another may have removed a later record of it.
    #[error(
        "the key's latest record is unknown: one shard has a value, but another may have had a later one among the records that \
         retention or a deletion has removed there; publish the key again without a condition, or use a compacted stream"
    )]
    KeyMayBeReplaced,
}

impl SubscribeError {
    /// Whether the reader has to learn the stream's present layout. The program never gets this error from an open subscription.
    pub(crate) fn is_grown(&self) -> bool {
        matches!(self, Self::Refused { code, .. } if *code == ErrorCode::ShardsGrown)
    }

    /// Whether the leader of a shard is unavailable.
    pub(crate) fn is_unavailable(&self) -> bool {
        matches!(self, Self::Refused { code, .. } if *code == ErrorCode::NotLeader)
    }

    pub(crate) fn damaged(reason: impl ToString) -> Self {
        Self::Damaged {
            reason: reason.to_string(),
        }
    }

    /// Whether to retry.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Connect(error) => error.kind(),
            Self::Refused { code, .. } => code.kind(),
            Self::Group(error) => error.kind(),
            Self::Name(_)
            | Self::ShardsChanged { .. }
            | Self::Damaged { .. }
            | Self::SubscriptionName { .. }
            | Self::NameAndPosition
            | Self::NameAndShard
            | Self::Filter(_)
            | Self::KeysInOtherShards { .. }
            | Self::FiltersUnsupported
            | Self::StartTimeUnit
            | Self::EndTime
            | Self::LastAndEndTime
            | Self::LastRecordsUnsupported
            | Self::CaughtUpUnsupported
            | Self::CannotCatchUp { .. }
            | Self::NotNamed
            | Self::GetUnsupported
            | Self::KeyTooLong { .. }
            | Self::KeyWithoutOrder
            | Self::KeyMayBeReplaced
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

/// Why a stream's metadata could not be fetched.
#[derive(Clone, Error)]
#[non_exhaustive]
pub enum MetadataError {
    /// The stream's name is invalid.
    #[error(transparent)]
    Name(#[from] NameError),
    /// There is no connection.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The broker refused.
    #[error("the broker refused: {code}: {}", explanation(*code, message))]
    Refused {
        /// The error code.
        code: ErrorCode,
        /// The broker's explanation.
        message: String,
    },
}

impl MetadataError {
    /// Whether to retry.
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
        assert!(refused(ErrorCode::RateLimited, 1024).contains("rate limit of 1024 bytes a second"));
        assert!(!refused(ErrorCode::Forbidden, 0).contains("detail"));
    }

    #[test]
    fn brokers_and_streams_may_come_and_mistakes_stay() {
        let address = || "demo:5000".to_owned();
        let reason = String::new;
        let message = String::new;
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
        let code = ErrorCode::Overloaded;
        let message = String::new();
        let text = SubscribeError::Refused { code, message }.to_string();
        assert!(text.ends_with(code.meaning()), "{text}");
    }
}
