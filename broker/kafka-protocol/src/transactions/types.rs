//! The values that the coordinator of transactions takes and returns.

use felix_wire::{Incarnation, ProducerId};

use super::{MAX_ID_BYTES, MAX_TIMEOUT_MS};
use crate::ErrorCode;

/// A `transactional.id` of one identity. So no client can fence the producers of another.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TransactionalId {
    /// The client's identity; empty if it has none.
    pub owner: String,
    /// What the client has sent.
    pub name: String,
}

/// One of the producers that use a transactional id, one after another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerIdAndEpoch {
    /// The id that Kafka's clients see.
    pub producer_id: i64,
    /// A higher epoch fences the lower ones.
    pub epoch: i16,
}

/// The two ids of a producer.
#[derive(Debug, Clone, Copy)]
pub struct ProducerIds {
    /// The id that Kafka's clients see.
    pub kafka: i64,
    /// The id in shards.
    pub in_shards: ProducerId,
}

/// The sender of a request.
#[derive(Debug, Clone)]
pub struct Caller {
    /// Its transactional id.
    pub id: TransactionalId,
    /// Its producer id and epoch.
    pub instance: ProducerIdAndEpoch,
    /// The number of its connection. The broker gives later connections higher numbers.
    pub connection: u64,
    /// Whether it may abort and go on after a timeout. Otherwise it is fenced until it asks for a new epoch.
    pub resumes_after_timeout: bool,
}

/// Whose share of the memory an id counts for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Account {
    /// Empty for a client without a team.
    pub team: String,
    /// The client's identity, or else its IP address.
    pub client: String,
}

/// An InitProducerId.
#[derive(Debug, Clone)]
pub struct Init {
    /// The transactional id.
    pub id: TransactionalId,
    /// Whom it counts for from now on.
    pub account: Account,
    /// The producer's `transaction.timeout.ms`.
    pub timeout_ms: i32,
    /// Set if a running producer asks for its next epoch (KIP-360).
    pub current: Option<ProducerIdAndEpoch>,
    /// See [`Caller::connection`].
    pub connection: u64,
}

impl Init {
    /// Refuses a timeout beyond the limit, and an id that cannot be stored, or shown in a log.
    pub fn check(&self) -> Result<(), ErrorCode> {
        let name = &self.id.name;
        if !(1..=MAX_ID_BYTES).contains(&name.len()) || name.contains(char::is_control) {
            return Err(ErrorCode::InvalidRequest);
        }
        if !(1..=MAX_TIMEOUT_MS).contains(&self.timeout_ms) {
            return Err(ErrorCode::InvalidTransactionTimeout);
        }
        Ok(())
    }
}

/// How a transaction ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// Readers get its records, and groups its offsets.
    Commit,
    /// They get neither.
    Abort,
}

/// Why a request has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refused {
    /// The client gets this error.
    Code(ErrorCode),
    /// The client may have given the request up. The connection has to be closed, so that only a client that still waits repeats it.
    StaleConnection,
}

impl From<ErrorCode> for Refused {
    fn from(code: ErrorCode) -> Self {
        Self::Code(code)
    }
}

/// The state of an id's last transaction. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// The producer has not begun any.
    Empty = 0,
    /// It is open.
    Ongoing = 1,
    /// It is committed, and a shard may lack its marker.
    PrepareCommit = 2,
    /// It is aborted, and a shard may lack its marker.
    PrepareAbort = 3,
    /// It is committed in all its shards.
    CompleteCommit = 4,
    /// It is aborted in all its shards.
    CompleteAbort = 5,
}

impl State {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Kafka's name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether readers may have to wait for the transaction.
    pub const fn is_unfinished(self) -> bool {
        matches!(self, Self::Ongoing | Self::PrepareCommit | Self::PrepareAbort)
    }
}

/// A shard of a durable or quorum stream.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    /// The stream's name.
    pub topic: String,
    /// The shard's number.
    pub index: i32,
    /// Tells the stream from others that had or get its name.
    pub incarnation: Incarnation,
}

/// Names a transaction to the shards that have to store its beginning or its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Markers {
    /// The producer's id in shards.
    pub producer: ProducerId,
    /// The current producer of the id.
    pub instance: ProducerIdAndEpoch,
    /// It rises with each transaction of the producer.
    pub number: u64,
    /// The producer has aborted a transaction in this epoch, so batches of that may still arrive.
    pub follows_abort: bool,
    /// The shards.
    pub partitions: Vec<Partition>,
}

/// The markers that open a transaction in shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Begin {
    /// What to send.
    pub markers: Markers,
    /// Whether they may be sent before the table is synced.
    pub may_precede_sync: bool,
    /// The transaction has timed out, so the shards get its abort instead. The producer learns of that from its batches. Java's client
    /// can then abort and go on, but it gives up if AddPartitionsToTxn fences it.
    pub is_aborted: bool,
}

/// The markers that end a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// The transactional id.
    pub id: TransactionalId,
    /// What to send.
    pub markers: Markers,
    /// How it ends.
    pub outcome: Outcome,
    /// Who has decided that.
    pub cause: Cause,
}

/// Who has ended a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// Its producer, with EndTxn.
    Producer,
    /// The next producer of the id, with InitProducerId.
    Successor,
    /// The coordinator, after `transaction.timeout.ms`.
    Timeout,
    /// A shard that will never take one of its batches.
    Shard,
    /// The admin API.
    Administrator,
    /// The decision was loaded from the table.
    FormerCoordinator,
}

/// A transactional id with its last transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    /// The id.
    pub id: TransactionalId,
    /// Whom it counts for.
    pub account: Account,
    /// Its current producer.
    pub instance: ProducerIdAndEpoch,
    /// The producer's id in shards.
    pub producer: ProducerId,
    /// The number of the transaction.
    pub number: u64,
    /// The state of the transaction.
    pub state: State,
    /// The producer's `transaction.timeout.ms`.
    pub timeout_ms: i32,
    /// When an unfinished transaction began, in milliseconds since 1970.
    pub started_at_ms: Option<i64>,
    /// The topics and partitions of an unfinished transaction, in order.
    pub partitions: Vec<(String, i32)>,
    /// The groups whose offsets it may commit.
    pub groups: Vec<String>,
}
