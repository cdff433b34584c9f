//! Decides when a batch may make its shard adopt a producer of which it has no batch. No batch may overtake a refused one, because that
//! could then never be stored. The state belongs to the connection, since a publisher may be closed between two batches. Pure.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use felix_kafka_protocol::Producer;
use tokio::time::Instant;

use super::refusals::IN_FLIGHT;

/// Maximum number of partitions in which a connection waits for an adoption. Further ones take their turn at a later try.
const MAX_WAITING: usize = 32;

/// A partition as its client names it, so the key outlasts a deletion of the topic.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct PartitionKey(u64);

impl PartitionKey {
    pub(super) fn new(topic: &str, index: i32) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one((topic, index)))
    }
}

/// What the connection knows about the batches before one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// The client has begun its retries with this batch, so it has no earlier one.
    Retried,
    /// The connection has refused none of them.
    First,
    MayOvertake,
}

#[derive(Default)]
pub(super) struct PendingAdoptions {
    /// When a batch was last refused whose producer could not be read.
    unreadable_at: Option<Instant>,
    /// When `waiting` last had no room for a batch.
    overflowed_at: Option<Instant>,
    waiting: Vec<UnadoptedBatch>,
}

/// The last batch for a partition that was not adopted.
struct UnadoptedBatch {
    partition: PartitionKey,
    producer: Producer,
    at: Instant,
}

impl PendingAdoptions {
    pub(super) const fn record_unreadable(&mut self, now: Instant) {
        self.unreadable_at = Some(now);
    }

    /// Compares a batch with the last one that was not adopted, and forgets that. A client that sends its batches again begins with the
    /// earliest, so only a batch with a higher sequence can overtake.
    pub(super) fn take_order(&mut self, partition: PartitionKey, producer: Producer, now: Instant) -> Order {
        let last = self.take(partition, producer);
        let is_recent = |at: Option<Instant>| at.is_some_and(|at| now < at + IN_FLIGHT);
        match last {
            _ if is_recent(self.unreadable_at) => Order::MayOvertake,
            Some(last) if producer.sequence <= last.producer.sequence => Order::Retried,
            None if !is_recent(self.overflowed_at) => Order::First,
            Some(_) | None => Order::MayOvertake,
        }
    }

    /// Has to follow [`Self::take_order`] unless the producer is adopted, and each refusal of a batch that its shard has not seen.
    pub(super) fn record_unadopted(&mut self, partition: PartitionKey, producer: Producer, now: Instant) {
        self.take(partition, producer);
        if self.waiting.len() == MAX_WAITING {
            self.waiting.retain(|last| now < last.at + IN_FLIGHT);
        }
        if self.waiting.len() == MAX_WAITING {
            self.overflowed_at = Some(now);
            return;
        }
        self.waiting.push(UnadoptedBatch {
            partition,
            producer,
            at: now,
        });
    }

    fn take(&mut self, partition: PartitionKey, producer: Producer) -> Option<UnadoptedBatch> {
        let index = self.waiting.iter().position(|last| {
            last.partition == partition
                && (last.producer.id, last.producer.epoch) == (producer.id, producer.epoch)
        })?;
        Some(self.waiting.swap_remove(index))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn after_a_refusal_each_of_many_partitions_is_adopted_at_its_earliest_batch() {
        let mut adoptions = PendingAdoptions::default();
        let mut now = Instant::now();
        adoptions.record_unreadable(now);
        let mut forgotten = Vec::from_iter(0..256);
        // Each try has two batches for each partition. The time after the refusal ends between those of one try.
        for _ in 0..20 {
            for sequence in [5, 7] {
                now += Duration::from_millis(900);
                let producer = Producer {
                    id: 1,
                    epoch: 0,
                    sequence,
                };
                forgotten.retain(|&shard| {
                    let partition = PartitionKey::new("orders", shard);
                    if adoptions.take_order(partition, producer, now) != Order::MayOvertake {
                        assert_eq!(sequence, 5, "partition {shard}");
                        return false;
                    }
                    adoptions.record_unadopted(partition, producer, now);
                    true
                });
                assert!(adoptions.waiting.len() <= MAX_WAITING);
            }
        }
        assert!(forgotten.is_empty(), "{forgotten:?}");
    }
}
