//! The protocol's error codes, and the three kinds of reaction to them: retry, do not retry, outcome unknown.

use core::fmt;

/// What a client does about an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ErrorKind {
    /// Nothing was done; a retry may succeed.
    Retry,
    /// Nothing was done; a retry will fail.
    DoNotRetry,
    /// It may or may not have been done. Safe to try again with the same producer sequence.
    Unknown,
}

impl ErrorKind {
    /// The kind's name in the documentation and in API responses.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Retry => "retry",
            Self::DoNotRetry => "do-not-retry",
            Self::Unknown => "unknown",
        }
    }
}

impl fmt::Display for ErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Makes [`ErrorCode`], its numbers and its documentation from one table.
macro_rules! errors {
    ($($(#[doc = $doc:literal])+ $name:ident = $code:literal;)+) => {
        /// An error code of the protocol. The number's high byte is its kind (1 retry, 2 do not retry, 3 unknown), so a code from a
        /// newer peer still says what to do. It is used in frames, and as the close code of QUIC streams and connections.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum ErrorCode {
            $($(#[doc = $doc])+ $name,)+
            /// A code that this version does not know.
            Unlisted(u16),
        }

        impl ErrorCode {
            /// Every code of this version, in the order of the table.
            pub const ALL: &'static [Self] = &[$(Self::$name),+];

            /// The code's number on the wire.
            pub const fn to_wire(self) -> u16 {
                match self {
                    $(Self::$name => $code,)+
                    Self::Unlisted(code) => code,
                }
            }

            /// The code of a number.
            pub const fn from_wire(code: u16) -> Self {
                match code {
                    $($code => Self::$name,)+
                    other => Self::Unlisted(other),
                }
            }

            /// The code's name, as in the documentation.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)+
                    Self::Unlisted(_) => "Unlisted",
                }
            }

            /// What the code means and what to do about it.
            pub const fn meaning(self) -> &'static str {
                match self {
                    $(Self::$name => concat!($($doc),+),)+
                    Self::Unlisted(_) => " An error that this version does not know.",
                }
            }
        }
    };
}

errors! {
    /// The broker stops; connect again, preferably to another one.
    ShuttingDown = 0x0101;
    /// The broker has as many connections as it may; try again later.
    TooManyConnections = 0x0102;
    /// The broker or the stream has as many subscriptions as it may; try again later.
    TooManySubscriptions = 0x0103;
    /// The broker or the stream has as many publishers as it may; try again later.
    TooManyPublishers = 0x0104;
    /// The broker is out of memory for this; slow down.
    Overloaded = 0x0105;
    /// This broker does not serve the shard now; open it again.
    NotLeader = 0x0106;
    /// The sequence is higher than the expected one, which is the detail: an earlier batch was refused. Send from there.
    SequenceGap = 0x0107;
    /// The subscription was ended because it read too slowly for a policy that makes publishers wait.
    TooSlow = 0x0108;
    /// The stream was deleted, has a new incarnation, or has other limits now; open it again.
    StreamEnded = 0x0109;
    /// The start lies beyond the shard's end, which is the detail.
    StartBeyondEnd = 0x010a;
    /// The broker's volume is full, or the shard has reached its stream's maxBytes; free space, shorten the retention, or raise maxBytes.
    StorageFull = 0x010b;
    /// The token may soon be accepted: its time has not begun, or the broker does not have its key yet.
    TokenNotYetValid = 0x010c;
    /// The shard has no responder, and the request was not stored; start a responder, or try again later.
    NoResponders = 0x010d;
    /// The member sent no heartbeat within its session timeout; join the group again.
    SessionExpired = 0x010e;
    /// The group or the broker has as many members as it may; try again later.
    TooManyMembers = 0x010f;
    /// The shard has reached its stream's rate limit, which is the detail in bytes a second; slow down, or raise publishBytesPerSecond.
    RateLimited = 0x0110;
    /// The stream has grown to the number of shards in the detail; fetch its metadata, and open it again.
    ShardsGrown = 0x0111;
    /// The key could not be checked in time, because an open transaction has written it or the search is slow; try again.
    ConditionUndecided = 0x0112;

    /// The peer broke the protocol: a frame that has no place here, or one that cannot be decoded.
    ProtocolViolation = 0x0201;
    /// No version is spoken by both sides.
    UnsupportedVersion = 0x0202;
    /// A frame of an unknown kind that must be understood.
    UnknownFrame = 0x0203;
    /// A frame longer than the receiver takes.
    FrameTooLarge = 0x0204;
    /// The connection has not said who it is, or not credibly.
    Unauthenticated = 0x0205;
    /// The connection may not do this.
    Forbidden = 0x0206;
    /// There is no stream of this name.
    UnknownStream = 0x0210;
    /// The stream has no shard of this number.
    UnknownShard = 0x0211;
    /// The batch is malformed, its checksum is wrong, or it does not unpack to the length that it states.
    InvalidBatch = 0x0220;
    /// The uncompressed batch is larger than the stream takes, which is the detail in bytes.
    BatchTooLarge = 0x0221;
    /// A record is larger than the broker takes, which is the detail in bytes.
    RecordTooLarge = 0x0222;
    /// The batch is encoded by a codec that this broker does not take.
    UnsupportedCodec = 0x0223;
    /// Some of the batch's sequences are known and some are not: it is not the batch that was sent before.
    SequenceOverlap = 0x0224;
    /// The batch was stored long ago, its offset is no longer remembered.
    DuplicateForgotten = 0x0225;
    /// A publisher with the same producer id and a higher epoch, which is the detail, has taken over.
    Fenced = 0x0226;
    /// The stream takes no records with an id; set its deduplicationWindow.
    IdsNotAllowed = 0x0227;
    /// The broker has no memory for another id; lower a stream's deduplicationWindow, or give the broker more memory.
    TooManyIds = 0x0228;
    /// The stream is compacted, and a record of the batch has no key; give every record a key.
    KeyRequired = 0x0229;
    /// The time of deliver_at is not within the stream's retention, which is the detail in seconds; give an earlier time, or raise retention.age.
    BeyondRetention = 0x022a;
    /// The key has changed since the version; the detail is the offset of a later record of it. Read the key again.
    Conflict = 0x022b;
    /// The broker can no longer tell whether the key has changed since the version; read the key again.
    VersionExpired = 0x022c;
    /// The stream has a `syncInterval`, or Kafka's producers may write a key to any of its shards; for conditions, use a stream without `syncInterval` that has one shard or `partitioner: felix`.
    ConditionsNotAllowed = 0x022d;
    /// The stream is not compacted, and its oldest records are gone; give the table a compacted stream.
    NotCompacted = 0x022e;
    /// The stream does not permit this policy for slow subscriptions.
    PolicyNotAllowed = 0x0230;
    /// A newer subscription of the same name has taken over.
    Superseded = 0x0231;
    /// The subscription's name was deleted, alone or with its stream.
    UnknownName = 0x0232;
    /// The stream stores no committed offsets: named subscriptions need a durable stream.
    NameNotAllowed = 0x0233;
    /// The stream or the broker has as many named subscriptions as it may; delete one.
    TooManyNames = 0x0234;
    /// The group was deleted, alone or with its stream; join it as a new member to create it again.
    UnknownGroup = 0x0235;
    /// The stream or the broker has as many groups as it may; delete one.
    TooManyGroups = 0x0236;
    /// The group exists with another kind; join it with that kind, or use another name.
    GroupKindMismatch = 0x0237;
    /// The member settled a record that was never dispatched; settle only the offsets of jobs.
    NotDelivered = 0x0238;
    /// The member replied to a record that is not a request; acknowledge it instead.
    NotARequest = 0x0239;
    /// The stream is durable or quorum; requests need a memory stream.
    RequestsNotAllowed = 0x023a;
    /// A broker of the cluster is too old for this feature, or formats are held; finish the upgrade.
    UpgradeInProgress = 0x023b;
    /// The last records lie too far back in the shard; ask for fewer, or start at a time or an offset. In place of get, use a table.
    SearchTooLong = 0x023c;
    /// The shard no longer has the records that the reader has read, as after its volume was restored from an older copy; subscribe again at the earliest record or at a time.
    LogDiverged = 0x023d;

    /// The shard does not remember the producer, which has sent before: an earlier try may have been stored.
    UnknownProducer = 0x0301;
    /// The log failed; what was not acknowledged may or may not be stored.
    LogFailed = 0x0302;
    /// The shard got another leader; what was not acknowledged may or may not be stored.
    OutcomeUnknown = 0x0303;
    /// A fault of the broker's.
    Internal = 0x0304;
}

impl ErrorCode {
    /// What a client does about it. A number outside the three ranges counts as unknown.
    pub const fn kind(self) -> ErrorKind {
        match self.to_wire() >> 8 {
            1 => ErrorKind::Retry,
            2 => ErrorKind::DoNotRetry,
            _ => ErrorKind::Unknown,
        }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Self::Unlisted(code) = self {
            write!(f, "error {code:#06x}")
        } else {
            f.write_str(self.name())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_unique_and_keep_their_kind() {
        for (at, code) in ErrorCode::ALL.iter().enumerate() {
            assert_eq!(ErrorCode::from_wire(code.to_wire()), *code);
            assert!(matches!(code.to_wire() >> 8, 1..=3), "{code} has no kind");
            assert!(
                !ErrorCode::ALL[..at]
                    .iter()
                    .any(|other| other.to_wire() == code.to_wire())
            );
        }
        assert_eq!(ErrorCode::from_wire(0x01ff).kind(), ErrorKind::Retry);
        assert_eq!(ErrorCode::from_wire(0xffff).kind(), ErrorKind::Unknown);
    }
}
