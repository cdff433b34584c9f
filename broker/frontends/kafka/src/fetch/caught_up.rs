//! Remembers in which partitions a consumer has reached the end, so that the metric of delivery latency can tell a slow consumer from
//! one that reads old records. A Fetch itself does not say which it is.

use std::collections::VecDeque;

use parking_lot::Mutex;

use super::Key;

/// Maximum number of partitions that one connection remembers. They take about 1 KiB. In other partitions, only a Fetch that waits for its
/// records is measured.
const MAX_PARTITIONS: usize = 32;

/// The partitions in which the consumer of one connection has caught up, each with the offset at which its next Fetch is expected. The most
/// recently fetched one is last.
#[derive(Default)]
pub(crate) struct CaughtUpPartitions(Mutex<VecDeque<(Key, i64)>>);

impl CaughtUpPartitions {
    /// Forgets a partition, and returns the offset that was expected. A consumer that asks for another one has changed its position.
    pub(super) fn take(&self, partition: Key) -> Option<i64> {
        let mut partitions = self.0.lock();
        let index = partitions.iter().position(|(key, _)| *key == partition)?;
        partitions.remove(index).map(|(_, offset)| offset)
    }

    /// At the limit, the partition that was fetched longest ago is forgotten.
    pub(super) fn insert(&self, partition: Key, next_offset: i64) {
        let mut partitions = self.0.lock();
        if partitions.len() == MAX_PARTITIONS {
            partitions.pop_front();
        }
        partitions.push_back((partition, next_offset));
    }
}

#[cfg(test)]
mod tests {
    use felix_wire::{Incarnation, ShardId};

    use super::*;

    #[test]
    fn only_the_partitions_that_were_fetched_last_are_remembered() {
        let key = |shard: usize| (Incarnation(1), ShardId(shard as u32));
        let caught_up = CaughtUpPartitions::default();
        for shard in 0..=MAX_PARTITIONS {
            caught_up.insert(key(shard), 7);
        }
        assert_eq!(caught_up.take(key(0)), None);
        assert_eq!(caught_up.take(key(1)), Some(7));
        assert_eq!(caught_up.take(key(1)), None);
    }
}
