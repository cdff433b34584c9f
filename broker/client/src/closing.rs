//! Closes a [`Client`], with or without a wait for the records of its publishers.

use std::sync::Arc;
use std::time::Duration;

use crate::ack::outcome_of;
use crate::client::Client;
use crate::error::PublishError;
use crate::shard_publisher::ShardPublisher;

impl Client {
    /// Closes all publishers, waits until their records are acknowledged or have failed, and then closes all connections. That takes
    /// at most about the delivery timeout. A [`FireAndForget`](crate::FireAndForget) publisher gets 5 s. It logs the error that [`try_close`](Self::try_close) would return.
    pub async fn close(&self) {
        if let Err(error) = self.try_close().await {
            tracing::error!(%error, "the client is closed, and some of its records have failed");
        }
    }

    /// Closes the client like [`close`](Self::close). Fails with [`NotAcknowledged`](PublishError::NotAcknowledged) if records have
    /// failed, and neither their [`Ack`](crate::Ack) nor a [`flush`](crate::Publisher::flush) has reported that.
    pub async fn try_close(&self) -> Result<(), PublishError> {
        self.close_fire_and_forget(self.delivery_timeout()).await;
        let drained = self.drain_publishers().await;
        self.abort().await;
        outcome_of(
            drained
                .iter()
                .filter_map(|shard| shard.unreported().take_unflushed()),
        )
    }

    /// Closes all connections at once. Unacknowledged records fail.
    pub async fn abort(&self) {
        self.close_fire_and_forget(Duration::ZERO).await;
        self.links().close().await;
        self.links().undelivered().warn_now();
    }

    /// Closes all fire-and-forget publishers. Python's package needs it, because that closes the other publishers itself.
    #[doc(hidden)]
    pub async fn close_fire_and_forget(&self, timeout: Duration) {
        self.fire_and_forgets().close(timeout).await;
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
