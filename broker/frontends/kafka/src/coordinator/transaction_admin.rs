//! Lists the unfinished transactions for the admin API and the metrics, and aborts one. Any broker passes these requests to the coordinator.

use std::cmp::Reverse;

use felix_admin::{Transaction, TransactionShard, TransactionState};
use felix_broker_service::{RequestError, routing::Serve};
use felix_kafka_protocol::{
    ErrorCode,
    transactions::{Description, State, TransactionalId},
};

use super::{Coordinator, home};
use crate::coordinator::requests::{AbortTransaction, ListTransactions};

impl Coordinator {
    /// The unfinished transactions from the oldest on, without their waiting readers.
    pub async fn list_transactions(&self) -> Result<Vec<Transaction>, RequestError> {
        if !home::exists(&self.context) {
            return Ok(Vec::new());
        }
        self.request(home::leader(&self.context).await?, &ListTransactions)
            .await
    }

    /// Returns false if the transaction is no longer open.
    pub async fn abort_listed(&self, transaction: &Transaction) -> Result<bool, RequestError> {
        let request = AbortTransaction {
            id: transaction.id.clone(),
            client: transaction.client.clone(),
            number: transaction.number,
        };
        self.request(home::leader(&self.context).await?, &request).await
    }

    /// Like [`Self::list_transactions`], but it fails unless this broker is the coordinator.
    pub fn local_transactions(&self) -> Result<Vec<Transaction>, ErrorCode> {
        let unfinished = self
            .loaded()?
            .describe_transactions(|_, state| unfinished_state(state).is_some())?;
        let now_ms = self.context.clock().now().0 / 1_000_000;
        let mut listed = Vec::from_iter(unfinished.into_iter().filter_map(|found| describe(found, now_ms)));
        listed.sort_by_key(|transaction| Reverse(transaction.age_ms));
        Ok(listed)
    }
}

impl Serve<Coordinator> for ListTransactions {
    async fn serve(&self, coordinator: &Coordinator) -> Result<Self::Response, RequestError> {
        Ok(coordinator.local_transactions()?)
    }
}

impl Serve<Coordinator> for AbortTransaction {
    async fn serve(&self, coordinator: &Coordinator) -> Result<Self::Response, RequestError> {
        let id = TransactionalId {
            owner: self.client.clone(),
            name: self.id.clone(),
        };
        Ok(coordinator
            .loaded()?
            .abort_transaction(&id, Some(self.number))
            .await?)
    }
}

const fn unfinished_state(state: State) -> Option<TransactionState> {
    match state {
        State::Ongoing => Some(TransactionState::Open),
        State::PrepareCommit => Some(TransactionState::Committing),
        State::PrepareAbort => Some(TransactionState::Aborting),
        State::Empty | State::CompleteCommit | State::CompleteAbort => None,
    }
}

fn describe(mut found: Description, now_ms: u64) -> Option<Transaction> {
    found.partitions.sort_unstable();
    let shards = found
        .partitions
        .into_iter()
        .map(|(stream, partition)| TransactionShard {
            stream,
            shard: partition.cast_unsigned() as usize,
            ..TransactionShard::default()
        });
    Some(Transaction {
        id: found.id.name,
        client: found.id.owner,
        producer_id: found.instance.producer_id,
        epoch: found.instance.epoch,
        number: found.number,
        state: unfinished_state(found.state)?,
        age_ms: now_ms.saturating_sub(found.started_at_ms?.cast_unsigned()),
        timeout_ms: found.timeout_ms.cast_unsigned().into(),
        shards: shards.collect(),
        groups: found.groups,
    })
}
