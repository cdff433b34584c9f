//! Remembers where the consumer of a connection was out of range. Most consumers then jump to the end, and only their next Fetch shows
//! how much they have missed.

use std::{collections::HashMap, ops::Range};

use felix_wire::Offset;
use parking_lot::Mutex;

use super::Key;

/// Maximum number of partitions that one connection remembers, each until its next Fetch.
const MAX_PARTITIONS: usize = 256;

#[derive(Default)]
pub(crate) struct OvertakenPartitions(Mutex<State>);

#[derive(Default)]
struct State {
    phase: Phase,
    /// From the offset that was refused to the end of what has been counted as lost.
    refused: HashMap<Key, Range<Offset>>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    New,
    /// It has asked for offsets before it has read any.
    Searching,
    Reading,
}

impl OvertakenPartitions {
    pub(crate) fn note_search(&self) {
        let phase = &mut self.0.lock().phase;
        if *phase == Phase::New {
            *phase = Phase::Searching;
        }
    }

    pub(super) fn note_read(&self) {
        self.0.lock().phase = Phase::Reading;
    }

    /// Whether the consumer still looks for its start, as `kcat -o -1000` does.
    pub(super) fn is_searching(&self) -> bool {
        self.0.lock().phase == Phase::Searching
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
