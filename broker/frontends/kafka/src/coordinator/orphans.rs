//! Aborts the transactions in this broker's shards that the coordinator will never end. Their first marker has come late, or from a
//! coordinator that was replaced, or the table is lost.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use felix_broker_service::{
    RequestError, read::ShardReader, routing::Serve, streams::Stream, table::ShardTransactions,
};
use felix_core::Transaction;
use felix_kafka_protocol::transactions::Transactions;
use futures::future::join_all;
use tokio::time::sleep;

use super::{Coordinator, home};
use crate::coordinator::requests::{CheckTransactions, TransactionStatus, parse_producer};

/// The coordinator is asked about the transactions that have stayed open for such an interval.
const INTERVAL: Duration = Duration::from_secs(5);
/// So many transactions fit into a request.
const PER_REQUEST: usize = 512;

struct Open {
    stream: Arc<Stream>,
    shard_number: u32,
    shard: ShardTransactions,
    transaction: Transaction,
}

impl Coordinator {
    /// Aborts the transactions in this broker's shards that no coordinator will end. Never completes.
    pub async fn abort_orphans(&self) {
        let key = |open: &Open| (open.transaction.producer, open.transaction.number);
        let mut seen = BTreeSet::new();
        loop {
            sleep(INTERVAL).await;
            if !home::exists(&self.context) {
                continue;
            }
            let mut open = self.open_here();
            let seen_before = std::mem::replace(&mut seen, open.iter().map(key).collect());
            open.retain(|open| seen_before.contains(&key(open)));
            for open in open.chunks(PER_REQUEST) {
                if let Err(error) = self.check(open).await {
                    tracing::debug!(
                        error.message,
                        "the coordinator has not confirmed open transactions"
                    );
                    break;
                }
            }
        }
    }

    fn open_here(&self) -> Vec<Open> {
        let mut open = Vec::new();
        for stream in self.context.catalogue().streams().durable() {
            for reader in ShardReader::all_of(&stream) {
                let shard = ShardTransactions::new(reader.shard());
                open.extend(shard.open().unwrap_or_default().into_iter().map(|found| Open {
                    stream: Arc::clone(&stream),
                    shard_number: reader.id().0,
                    shard: shard.clone(),
                    transaction: found.transaction,
                }));
            }
        }
        open
    }

    async fn check(&self, open: &[Open]) -> Result<(), RequestError> {
        let name = |open: &Open| (open.transaction.producer.to_string(), open.transaction.number);
        let request = CheckTransactions(open.iter().map(name).collect());
        let statuses = self.request(home::leader(&self.context).await?, &request).await?;
        join_all(
            open.iter()
                .zip(statuses)
                .map(|(open, status)| self.abort_if_orphan(open, status)),
        )
        .await;
        Ok(())
    }

    async fn abort_if_orphan(&self, open: &Open, status: TransactionStatus) {
        let Open {
            shard, transaction, ..
        } = open;
        if status == TransactionStatus::Unfinished {
            return;
        }
        let is_aborted = shard.abort(*transaction, self.context.clock().now()).await;
        if is_aborted && status == TransactionStatus::Lost {
            self.metrics.count_transaction("lost");
            tracing::warn!(
                stream = %open.stream.name(),
                shard = open.shard_number,
                producer_id = transaction.kafka_id,
                "aborted a transaction that the coordinator does not know; if that has lost its volume, other shards may have committed it"
            );
        }
    }
}

impl Serve<Coordinator> for CheckTransactions {
    async fn serve(&self, coordinator: &Coordinator) -> Result<Self::Response, RequestError> {
        let loaded = coordinator.loaded()?;
        let mut statuses = Vec::new();
        for (producer, number) in &self.0 {
            let producer = parse_producer(producer)?;
            let status = |transactions: &mut Transactions| {
                if transactions.is_unfinished(producer, *number) {
                    TransactionStatus::Unfinished
                } else if transactions.has_lost(producer, *number) {
                    TransactionStatus::Lost
                } else {
                    TransactionStatus::Over
                }
            };
            statuses.push(loaded.with_transactions(status)?);
        }
        // A coordinator that was replaced lacks the transactions of its successor.
        if statuses
            .iter()
            .any(|status| *status != TransactionStatus::Unfinished)
        {
            loaded.confirm().await?;
        }
        Ok(statuses)
    }
}
