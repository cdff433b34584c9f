//! Keeps librdkafka's transactional batches behind one that was refused before its shard saw it. Pure.
//!
//! After an abort, a shard lets librdkafka skip sequences, so it would take the next batch. librdkafka would then commit without the
//! refused one.

use std::collections::HashMap;

use felix_kafka_protocol::Producer;

use super::adoption::PartitionKey;
use crate::closed::Closed;

/// Maximum number of partitions in which a connection waits for a retry.
const MAX_PARTITIONS: usize = 256;

/// The last refused batch of each partition.
#[derive(Default)]
pub(super) struct RefusedBatches(HashMap<PartitionKey, Producer>);

impl RefusedBatches {
    pub(super) fn has(&self, partition: PartitionKey) -> bool {
        self.0.contains_key(&partition)
    }

    /// Whether a batch would overtake a refused one, which is forgotten. A client begins its retries with its earliest batch.
    pub(super) fn take_overtaken(&mut self, partition: PartitionKey, batch: Producer) -> bool {
        let last = self.0.remove(&partition);
        last.is_some_and(|last| {
            (last.id, last.epoch) == (batch.id, batch.epoch) && last.sequence < batch.sequence
        })
    }

    /// Beyond the limit, the connection has to end. The client then sends all its batches again, in their order.
    pub(super) fn record(&mut self, partition: PartitionKey, batch: Producer) -> Result<(), Closed> {
        self.0.insert(partition, batch);
        if self.0.len() > MAX_PARTITIONS {
            return Err(Closed::Overloaded);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn batch(epoch: u16, sequence: u32) -> Producer {
        Producer {
            id: 1,
            epoch,
            sequence,
        }
    }

    #[test]
    fn only_a_later_batch_of_the_same_epoch_overtakes() {
        let (mut refused, partition) = (RefusedBatches::default(), PartitionKey::new("orders", 0));
        let overtakes = [batch(0, 6), batch(0, 5), batch(0, 4), batch(1, 6)].map(|next| {
            refused.record(partition, batch(0, 5)).unwrap();
            refused.take_overtaken(partition, next)
        });
        assert_eq!(overtakes, [true, false, false, false]);
        assert!(!refused.has(partition));
    }

    #[test]
    fn the_connection_ends_rather_than_forget_a_refusal() {
        let mut refused = RefusedBatches::default();
        let failed = (0..1000).position(|index| {
            refused
                .record(PartitionKey::new("orders", index), batch(0, 0))
                .is_err()
        });
        assert_eq!(failed, Some(MAX_PARTITIONS));
    }
}
