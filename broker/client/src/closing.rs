//! Closes a [`Client`], with or without a wait for the records of its publishers.

use std::sync::Arc;

use crate::ack::outcome_of;
use crate::client::Client;
use crate::error::PublishError;
use crate::shard_publisher::ShardPublisher;

/// What has become of the records that a client had when it was [closed](Client::close).
#[derive(Clone, Debug)]
pub struct Closed(Result<(), PublishError>);

impl Closed {
    /// Fails with [`NotAcknowledged`](PublishError::NotAcknowledged) if records have failed, and neither their [`Ack`](crate::Ack) nor
    /// a [`flush`](crate::Publisher::flush) has reported that.
    pub fn result(self) -> Result<(), PublishError> {
        self.0
    }
}

impl Client {
    /// Closes all publishers, waits until their records are acknowledged or have failed, and then closes all connections. That takes
    /// at most about the delivery timeout. Failed records are logged as an error, and `close().await.result()` returns that.
    pub async fn close(&self) -> Closed {
        let drained = self.drain_publishers().await;
        let outcome = outcome_of(
            drained
                .iter()
                .filter_map(|shard| shard.unreported().take_unflushed()),
        );
        if let Err(error) = &outcome {
            tracing::error!(%error, "the client is closed, and some of its records have failed");
        }
        self.abort().await;
        Closed(outcome)
    }

    /// Closes all connections at once. Unacknowledged records fail.
    pub async fn abort(&self) {
        self.links().close().await;
    }

    /// Returns the publishers of all shards once they hold no record. A growth hands records on to new ones, so it looks again.
    async fn drain_publishers(&self) -> Vec<Arc<ShardPublisher>> {
        let mut drained = Vec::new();
        loop {
            let shards = self.links().waiting().of_records();
            let was_drained = |shard| drained.iter().any(|known| Arc::ptr_eq(known, shard));
            let open = Vec::from_iter(shards.iter().filter(|shard| !was_drained(shard)).cloned());
            if open.is_empty() {
                return drained;
            }
            open.iter().for_each(|shard| shard.close());
            for shard in &open {
                shard.until_completed(shard.begin_flush()).await;
            }
            drained.extend(open);
        }
    }
}
