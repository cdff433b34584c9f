//! The requests about Kafka's groups and transactions that brokers send each other. The service carries them without looking inside.
//!
//! The names of variants and fields are part of the format: released brokers read them. The names of the types are not.

use std::{collections::BTreeSet, ops::Range, time::Duration};

use felix_admin::{Group, Restore};
use felix_broker_service::{
    RequestError,
    routing::requests::{Message, PeerRequest, ResetTo},
};
use felix_wire::ProducerId;
use serde::{Deserialize, Serialize};

/// Declares the type of a request, with its response and the variant that carries it.
macro_rules! request {
    ($vis:vis $name:ident { $($field:ident: $type:ty),* } -> $response:ty, $variant:path) => {
        #[derive(Clone, Serialize, Deserialize)]
        #[doc = concat!("The content of `", stringify!($variant), "`.")]
        #[allow(missing_docs, reason = "the variant describes the fields")]
        $vis struct $name { $($vis $field: $type),* }
        request!(impl $name, $response, |request: &Self| $variant(request.clone()));
    };
    ($vis:vis $name:ident($type:ty) -> $response:ty, $variant:path) => {
        #[derive(Clone, Serialize, Deserialize)]
        #[doc = concat!("The content of `", stringify!($variant), "`.")]
        $vis struct $name($vis $type);
        request!(impl $name, $response, |request: &Self| $variant(request.clone()));
    };
    ($vis:vis $name:ident -> $response:ty, $variant:path) => {
        #[doc = concat!("The content of `", stringify!($variant), "`.")]
        $vis struct $name;
        request!(impl $name, $response, |_| $variant);
    };
    (impl $name:ident, $response:ty, $message:expr) => {
        impl PeerRequest for $name {
            type Response = $response;

            fn message(&self) -> Message {
                Message::for_kafka(&$message(self))
            }
        }
    };
}

/// What is asked about the groups of Kafka's clients. Offsets are those that these clients see.
#[derive(Serialize, Deserialize)]
pub(crate) enum KafkaRequest {
    /// Asks the leader of their durable stream for the entries of its table that follow a key. Keys and values are in Base64.
    Entries(ExportEntries),
    /// Asks where the receiver's shards of one stream, or of all, begin and end.
    Bounds(ListBounds),
    /// Asks where a reset goes in the receiver's shards.
    Offsets(FindOffsets),
    /// Asks the coordinator for the groups of a stream.
    Groups(ListKafkaGroups),
    /// Has the coordinator commit an offset for each shard.
    Reset(ResetOffsets),
    /// The same in a stream that is being restored.
    Restore(RestoreOffsets),
    /// Has the coordinator delete a group's offsets in a stream.
    Delete(DeleteOffsets),
    /// Asks the coordinator for the unfinished transactions.
    ListTransactions,
    /// Has the coordinator abort a transaction. The response says whether it was still open.
    AbortTransaction(AbortTransaction),
    /// Has the leader of some shards sync a marker of a transaction in each.
    Markers(WriteMarkers),
    /// Asks the coordinator about transactions that are open in shards, by producer and number.
    CheckTransactions(CheckTransactions),
    /// Has the coordinator abort a transaction that a shard cannot take.
    FenceProducer(FenceProducer),
    /// Asks where the shared groups with these names are in the receiver's shards. Without names, it asks for all that share consumers
    /// have used, without positions.
    ShareGroups(ListShareGroups),
    /// Asks for Felix's own offsets in the receiver's shards, with `null` for one beyond the end. It is sent only once the upgrade is
    /// finalized.
    FelixOffsets(TranslateOffsets),
    /// Asks how long ago a share consumer has last accepted a record at the receiver. It is sent only once the upgrade is finalized.
    LastAcceptance(LastAcceptance),
    /// Asks the coordinator whether a broker may give a share consumer isolated records. The response is `null` for an unknown member.
    IsolationLease(LeaseIsolation),
}

request!(pub(crate) ExportEntries { after: String } -> Vec<(String, String)>, KafkaRequest::Entries);
request!(pub(crate) ListBounds(Option<String>) -> Vec<Bounds>, KafkaRequest::Bounds);
request!(pub(crate) FindOffsets { stream: String, to: ResetTo } -> ShardOffsets, KafkaRequest::Offsets);
request!(pub(crate) ListKafkaGroups(String) -> Vec<Group>, KafkaRequest::Groups);
request!(pub(crate) ResetOffsets { stream: String, group: String, offsets: ShardOffsets } -> (), KafkaRequest::Reset);
request!(pub RestoreOffsets { restore: Restore, group: String, offsets: Vec<i64> } -> (), KafkaRequest::Restore);
request!(pub(crate) DeleteOffsets { stream: String, group: String } -> (), KafkaRequest::Delete);
request!(pub(crate) ListTransactions -> Vec<felix_admin::Transaction>, KafkaRequest::ListTransactions);
request!(pub(crate) AbortTransaction { id: String, client: String, number: u64 } -> bool, KafkaRequest::AbortTransaction);
request!(pub(crate) FenceProducer { producer: String, epoch: u32 } -> (), KafkaRequest::FenceProducer);
request!(pub(crate) ListShareGroups(BTreeSet<String>) -> Vec<SharePosition>, KafkaRequest::ShareGroups);
request!(pub(crate) TranslateOffsets { stream: String, offsets: ShardOffsets } -> Vec<(u32, Option<u64>)>, KafkaRequest::FelixOffsets);
request!(pub(crate) LastAcceptance { group: String, member: String } -> Option<Duration>, KafkaRequest::LastAcceptance);
request!(pub(crate) LeaseIsolation { group: String, member: String, broker: u64 } -> Option<bool>, KafkaRequest::IsolationLease);
request!(
    pub(crate) WriteMarkers { producer: String, kafka_id: i64, epoch: u16, number: u64, follows_abort: bool, kind: MarkerKind, shards: Vec<MarkedShard> }
    -> Vec<MarkerResult>, KafkaRequest::Markers
);
request!(
    pub(crate) CheckTransactions(Vec<(String, u64)>) -> Vec<TransactionStatus>,
    KafkaRequest::CheckTransactions
);

/// The numbers of shards, each with an offset as Kafka's clients see it.
pub(crate) type ShardOffsets = Vec<(i32, i64)>;

/// Where a shared group is in one shard.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct SharePosition {
    /// The name of the group.
    pub(crate) group: String,
    /// The name of the stream.
    pub(crate) stream: String,
    /// The number of the shard.
    pub(crate) shard: u32,
    /// All records below this offset are acknowledged. It is the one that Kafka's clients see.
    pub(crate) offset: i64,
    /// See [`felix_admin::GroupShard::lag`].
    pub(crate) lag: u64,
}

/// What a marker says about its transaction.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum MarkerKind {
    /// It begins.
    Begin,
    /// It is committed.
    Commit,
    /// It is aborted.
    Abort,
}

/// A shard that needs a marker.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct MarkedShard {
    /// The name of its stream.
    pub(crate) stream: String,
    /// The incarnation of its stream.
    pub(crate) incarnation: String,
    /// Its number.
    pub(crate) shard: u32,
}

/// What has become of a marker in one shard.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum MarkerResult {
    /// It is as durable as an acknowledged record.
    Synced,
    /// It has to be sent again.
    Retry,
    /// The shard is full, or its log has failed.
    CannotStore,
}

/// What the coordinator knows about a transaction that is open in a shard.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TransactionStatus {
    /// The coordinator will end it.
    Unfinished,
    /// It has ended, or its beginning was never stored.
    Over,
    /// The table has lost it, so its outcome is unknown.
    Lost,
}

/// The offsets of one shard that may hold records, as Kafka's clients see them.
#[derive(Debug, Serialize, Deserialize)]
pub struct Bounds {
    /// The name of the stream.
    pub(crate) stream: String,
    /// The number of the shard.
    pub(crate) shard: usize,
    /// Those after the last offset jump.
    pub(crate) offsets: Range<i64>,
    /// Those before each jump.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) earlier: Vec<Range<i64>>,
}

/// Reads the id of a producer from a peer's request.
pub(crate) fn parse_producer(text: &str) -> Result<ProducerId, RequestError> {
    let parsed = text.parse::<ProducerId>();
    parsed.map_err(|error| RequestError::new(felix_wire::ErrorCode::ProtocolViolation, error.to_string()))
}

#[cfg(test)]
mod tests;
