//! Decides when a batch may make its shard adopt a producer that it has forgotten. No batch may overtake a refused one, because that could
//! then never be stored. The state belongs to the connection, since a publisher may be closed between two batches. Pure.

use felix_kafka::Producer;
use felix_wire::{Incarnation, ShardId};
use tokio::time::Instant;

use super::refusals::IN_FLIGHT;

/// Maximum number of partitions in which a connection waits for an adoption. Further ones take their turn at a later try.
const MAX_WAITING: usize = 32;

type Partition = (Incarnation, ShardId);

#[derive(Default)]
pub(super) struct PendingAdoptions {
    /// When a batch was last refused before its shard had seen it.
    refused_at: Option<Instant>,
    /// When `waiting` last had no room for a batch.
    overflowed_at: Option<Instant>,
    waiting: Vec<UnadoptedBatch>,
}

/// The last batch for a partition that was not adopted.
struct UnadoptedBatch {
    partition: Partition,
    producer: Producer,
    at: Instant,
}

impl PendingAdoptions {
    pub(super) const fn record_refusal(&mut self, now: Instant) {
        self.refused_at = Some(now);
    }

    /// Whether no earlier batch can have been refused. A client that sends its batches again begins with the earliest, so only a batch with
    /// a higher sequence than the last one can overtake.
    pub(super) fn is_in_order(&mut self, partition: Partition, producer: Producer, now: Instant) -> bool {
        let is_recent = |at: Option<Instant>| at.is_some_and(|at| now < at + IN_FLIGHT);
        let index = self.waiting.iter().position(|last| {
            last.partition == partition
                && (last.producer.id, last.producer.epoch) == (producer.id, producer.epoch)
        });
        let may_overtake = match index {
            Some(index) => self.waiting.swap_remove(index).producer.sequence < producer.sequence,
            None => is_recent(self.overflowed_at),
        };
        !may_overtake && !is_recent(self.refused_at)
    }

    /// Has to follow [`Self::is_in_order`] unless the producer is adopted.
    pub(super) fn record_unadopted(&mut self, partition: Partition, producer: Producer, now: Instant) {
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
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn after_a_refusal_each_of_many_partitions_is_adopted_at_its_earliest_batch() {
        let mut adoptions = PendingAdoptions::default();
        let mut now = Instant::now();
        adoptions.record_refusal(now);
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
                    let partition = (Incarnation(1), ShardId(shard));
                    if adoptions.is_in_order(partition, producer, now) {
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
