//! The transactions of a shard, as their coordinator sees them: it writes their markers, and asks which are open.

use std::sync::Arc;

use felix_core::{Marker, OpenTransaction, Outcome, Transaction};
use felix_wire::{Nanos, ProducerEpoch, ProducerId, Sequence, ShardId};
use futures::future::join_all;
use tokio::time::timeout;

use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    peers::requests::{MarkedShard, MarkerKind, MarkerResult, WriteMarkers},
    service::{
        local_shard::LocalShard,
        peers::{PEER_TIMEOUT, Serve},
    },
    shards::{
        lookup::find_shard,
        shard::{ControlStateError, Ended, ShardHandle},
    },
};

/// Lists and aborts the open transactions of a shard that this broker leads.
#[derive(Clone)]
pub struct ShardTransactions(Arc<ShardHandle>);

impl ShardTransactions {
    /// A memory shard has none.
    pub fn new(LocalShard(shard): LocalShard) -> Self {
        Self(shard)
    }

    /// The open transactions, the oldest first. Fails once this broker no longer serves the shard.
    pub fn open(&self) -> Result<Vec<OpenTransaction>, Ended> {
        let open = self.0.open_transactions();
        self.0.check_served()?;
        Ok(open)
    }

    /// The sequence that the shard expects next of a transaction's producer.
    pub fn next_sequence(&self, transaction: &Transaction) -> Option<Sequence> {
        self.0
            .read_core(|core| core.next_sequence(transaction.producer, transaction.epoch))
    }

    /// Aborts a transaction if it is still open. Returns whether it was, and its marker was synced in time.
    pub async fn abort(&self, transaction: Transaction, now: Nanos) -> bool {
        let current = self
            .0
            .read_core(|core| core.open_transaction(transaction.producer));
        if current.is_none_or(|current| current.transaction.number != transaction.number) {
            return false;
        }
        let abort = self.0.write_marker(transaction, Marker::End(Outcome::Abort), now);
        matches!(timeout(PEER_TIMEOUT, abort).await, Ok(Ok(())))
    }
}

/// Reads the id of a producer from a peer's request.
pub fn parse_producer(text: &str) -> Result<ProducerId, RequestError> {
    let parsed = text.parse::<ProducerId>();
    parsed.map_err(|error| RequestError::new(felix_wire::ErrorCode::ProtocolViolation, error.to_string()))
}

impl Serve<BrokerContext> for WriteMarkers {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        let transaction = Transaction {
            producer: parse_producer(&self.producer)?,
            kafka_id: self.kafka_id,
            epoch: ProducerEpoch(self.epoch.into()),
            number: self.number,
            follows_abort: self.follows_abort,
        };
        let marker = match self.kind {
            MarkerKind::Begin => Marker::Begin,
            MarkerKind::Commit => Marker::End(Outcome::Commit),
            MarkerKind::Abort => Marker::End(Outcome::Abort),
        };
        let writes = self
            .shards
            .iter()
            .map(|shard| write_here(context, shard, transaction, marker));
        Ok(join_all(writes).await)
    }
}

async fn write_here(
    context: &BrokerContext,
    marked: &MarkedShard,
    transaction: Transaction,
    marker: Marker,
) -> MarkerResult {
    let stream = context
        .catalogue
        .streams()
        .get_incarnation(&marked.stream, &marked.incarnation);
    let Some(shard) = stream.and_then(|stream| find_shard(&stream, ShardId(marked.shard)).ok()) else {
        return MarkerResult::Retry;
    };
    match timeout(
        PEER_TIMEOUT,
        shard.write_marker(transaction, marker, context.clock.now()),
    )
    .await
    {
        // A memory stream may have replaced the one that the client has named. No transaction is ever open in it.
        Ok(Ok(()) | Err(ControlStateError::NotDurable)) => MarkerResult::Synced,
        Ok(Err(ControlStateError::Full | ControlStateError::Failed)) => MarkerResult::CannotStore,
        Ok(Err(_)) | Err(_) => MarkerResult::Retry,
    }
}
