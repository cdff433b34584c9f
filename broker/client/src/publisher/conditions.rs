//! Publishes records only if their key is unchanged. A condition applies to a whole batch, so each such record is a batch of its own.

use felix_wire::{ErrorCode, Partitioner, Version};

use super::{Batch, Publisher};
use crate::ack::VersionedAck;
use crate::error::PublishError;
use crate::record::Record;

impl Publisher {
    /// Like [`send`](Self::send), but the record is stored only if no record of its key was stored since `version`, by whichever
    /// client. Versions come from [`Client::get`](crate::Client::get), tables, subscriptions and receipts.
    ///
    /// Otherwise the acknowledgement fails, and [`PublishError::needs_new_version`] is true. Later records are not affected. The
    /// client needs the rights to publish and to subscribe. This waits while 64 batches of the shard are unacknowledged.
    ///
    /// A stream with Kafka's partitioner and several shards refuses conditions, because a key may be in any of its shards.
    ///
    /// ```no_run
    /// # use felix_client::{Client, Record};
    /// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let publisher = client.publisher("seats").open().await?;
    /// let seat = client.get("seats", "12A").await?;
    /// if seat.value.is_none() {
    ///     let ack = publisher.send_if_unchanged(seat.version, Record::new("ann").key("12A")).await?;
    ///     match ack.await {
    ///         Ok(_) => println!("booked"),
    ///         Err(error) if error.needs_new_version() => println!("look again"),
    ///         Err(error) => return Err(error.into()),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn send_if_unchanged(
        &self,
        version: Version,
        record: Record<'_>,
    ) -> Result<VersionedAck, PublishError> {
        let mut set = &*self.inner.first;
        let shard = self.shard_of_record(&mut set, record.key_bytes())?;
        let mut batch = self.batch_for(set, Some(shard));
        batch.push(&record)?;
        self.send_batch_if_unchanged(version, batch).await
    }

    /// Like [`send_if_unchanged`](Self::send_if_unchanged), for records that all have the same key. All of them are stored, or none.
    pub async fn send_batch_if_unchanged(
        &self,
        version: Version,
        mut batch: Batch,
    ) -> Result<VersionedAck, PublishError> {
        // A broker of 0.7.0 would check only one shard.
        if batch.partitioner == Partitioner::Kafka && batch.shards > 1 {
            let code = ErrorCode::ConditionsNotAllowed;
            return Err(PublishError::Refused { code, detail: 0 });
        }
        let builder = batch.builder.as_mut();
        if !builder.is_some_and(|builder| builder.set_condition(version)) {
            let reason = "a condition needs at least one record, and the same key in all of them".into();
            return Err(PublishError::Record { reason });
        }
        Ok(self.send_batch(batch).await?.into())
    }
}
