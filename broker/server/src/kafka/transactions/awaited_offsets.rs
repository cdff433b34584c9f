//! Wakes a producer of librdkafka that hangs between AddOffsetsToTxn and TxnOffsetCommit.
//!
//! librdkafka keeps the coordinator of a group in its cache after that broker has left Metadata. It then waits for the broker until one of
//! its connections changes state (<https://github.com/confluentinc/librdkafka/issues/5511>). So a broker closes one. Keeping stopped
//! brokers in Metadata would stall the tools that ask every broker.
//!
//! That is the connection of the AddOffsetsToTxn. If its broker has crashed, it is the one on which the producer has found the next
//! coordinator of transactions.

use std::{future::pending, sync::Mutex, time::Duration};

use felix_kafka::transactions::{MAX_ID_BYTES, TransactionalId};
use tokio::time::sleep;

use super::own_id;
use crate::{base::fatal, kafka::client::Client};

/// librdkafka looks for the coordinator only if it has waited for more than a second.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The id of a connection's AddOffsetsToTxn or FindCoordinator, while the coordinator may await offsets of it.
#[derive(Default)]
pub(in crate::kafka) struct AwaitedOffsets(Mutex<Option<TransactionalId>>);

impl AwaitedOffsets {
    pub(super) fn set(&self, id: Option<TransactionalId>) {
        *self.0.lock().unwrap_or_else(fatal::poisoned) = id;
    }

    fn get(&self) -> Option<TransactionalId> {
        self.0.lock().unwrap_or_else(fatal::poisoned).clone()
    }
}

/// The client has found the coordinator of these transactional ids. A producer asks for only one.
pub(in crate::kafka) fn note_lookup(client: &Client, names: &[String]) {
    if let [name] = names
        && name.len() <= MAX_ID_BYTES
    {
        client.awaited_offsets.set(Some(own_id(client, name.clone())));
    }
}

/// Completes if the client has announced offsets, and they do not come on any connection.
pub(in crate::kafka) async fn are_overdue(client: Option<&Client>) {
    while let Some(client) = client
        && let Some(id) = client.awaited_offsets.get()
    {
        sleep(TIMEOUT).await;
        // Boxed, so that the task of each connection stays small.
        match Box::pin(client.context.coordinator.awaits_offsets(id)).await {
            Ok(true) => return,
            Ok(false) => client.awaited_offsets.set(None),
            // The client could not find a coordinator either.
            Err(_) => {}
        }
    }
    pending().await
}
