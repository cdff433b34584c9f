//! The transactions of a shard, as their coordinator sees them: it writes their markers, and asks which are open.

use std::sync::Arc;

use felix_core::{Marker, OpenTransaction, Outcome, Transaction};
use felix_wire::{Nanos, Sequence};
use tokio::time::timeout;

use crate::{
    service::{local_shard::LocalShard, peers::PEER_TIMEOUT},
    shards::shard::{ControlStateError, Ended, ShardHandle},
};

/// Lists, marks and aborts the transactions of a shard that this broker leads.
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
        let abort = self.write_marker(transaction, Marker::End(Outcome::Abort), now);
        matches!(abort.await, Some(Ok(())))
    }

    /// Appends a marker, and waits until it is synced. `None` if that takes too long.
    pub async fn write_marker(
        &self,
        transaction: Transaction,
        marker: Marker,
        now: Nanos,
    ) -> Option<Result<(), ControlStateError>> {
        timeout(PEER_TIMEOUT, self.0.write_marker(transaction, marker, now))
            .await
            .ok()
    }
}
