//! Remembers where the consumer of a connection was out of range. Most consumers then jump to the end, and only their next Fetch shows
//! how much they have missed.

use std::{collections::HashMap, ops::Range};

use felix_wire::Offset;
use parking_lot::Mutex;

use super::Key;

/// Maximum number of partitions that one connection remembers in each of its tables.
const MAX_PARTITIONS: usize = 256;

#[derive(Default)]
pub(crate) struct OvertakenPartitions(Mutex<State>);

#[derive(Default)]
struct State {
    /// The last response to a ListOffsets for the earliest offset.
    earliest: HashMap<Key, i64>,
    /// From the offset that was refused to the end of what has been counted as lost.
    refused: HashMap<Key, Range<Offset>>,
}

impl OvertakenPartitions {
    /// The consumer has been told that the partition begins at this offset of Kafka.
    pub(crate) fn note_earliest(&self, partition: Key, offset: i64) {
        let earliest = &mut self.0.lock().earliest;
        if earliest.len() < MAX_PARTITIONS || earliest.contains_key(&partition) {
            earliest.insert(partition, offset);
        }
    }

    /// Whether the consumer only wants to begin at the oldest record. A busy partition removes that one before the Fetch arrives.
    pub(super) fn was_earliest(&self, partition: Key, offset: i64) -> bool {
        self.0.lock().earliest.get(&partition) == Some(&offset)
    }

    /// The consumer lacks these offsets. Returns where the part begins that was not counted before, because it may ask again.
    pub(super) fn refuse(&self, partition: Key, lacked: Range<Offset>) -> Offset {
        let refused = &mut self.0.lock().refused;
        let earlier = refused
            .remove(&partition)
            .filter(|earlier| earlier.start == lacked.start);
        let from = earlier.map_or(lacked.start, |earlier| earlier.end);
        if refused.len() < MAX_PARTITIONS {
            refused.insert(partition, lacked);
        }
        from
    }

    /// The consumer asks for `offset`. Returns the further offsets that it has jumped over since a refusal.
    pub(super) fn resume(&self, partition: Key, offset: Offset) -> Option<Range<Offset>> {
        let refused = &mut self.0.lock().refused;
        if refused.get(&partition)?.start == offset {
            return None;
        }
        let jumped = refused.remove(&partition)?.end..offset;
        refused.shrink_to(4 * refused.len());
        (!jumped.is_empty()).then_some(jumped)
    }
}
