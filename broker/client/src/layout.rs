//! [`Layout`]: how a stream is divided into shards, and what it means that a broker describes it differently now. It is pure.

use felix_wire::{Growths, Incarnation, Metadata, Partitioner, ShardId, StreamClass};

/// A stream's shards at one time.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Layout {
    pub(crate) metadata: Metadata,
    pub(crate) partitioner: Partitioner,
    pub(crate) growths: Growths,
}

/// How the number of shards in a broker's description relates to the known one.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum CountChange {
    Same,
    Grown,
    /// The stream had this count before a growth. The broker's catalogue lags, or the stream was restored from that time.
    Former,
    /// The stream was created again.
    Unrelated,
}

impl Layout {
    /// The layout of a stream that has never grown.
    pub(crate) fn new(metadata: Metadata, partitioner: Partitioner) -> Self {
        Self {
            metadata,
            partitioner,
            growths: Growths::default(),
        }
    }

    pub(crate) fn shards(&self) -> u32 {
        self.metadata.shards
    }

    pub(crate) fn has_log(&self) -> bool {
        self.metadata.class != StreamClass::Memory
    }

    /// Whether Kafka's producers choose among several shards, so that a key may be in any of them.
    pub(crate) fn has_keys_anywhere(&self) -> bool {
        self.partitioner == Partitioner::Kafka && self.shards() > 1
    }

    /// The shards that may have records of a key. The one that Felix's publishers choose now comes first, and former ones follow from
    /// the latest on.
    pub(crate) fn shards_of_key(&self, key: &[u8]) -> Vec<ShardId> {
        let present = self.partitioner.shard_of_key(key, self.shards());
        if self.has_keys_anywhere() {
            let others = (0..self.shards()).map(ShardId).filter(|shard| *shard != present);
            [present].into_iter().chain(others).collect()
        } else if self.has_grown() && self.has_log() {
            self.growths.path_of(key, self.partitioner)
        } else {
            // A memory stream loses its records when it grows.
            vec![present]
        }
    }

    pub(crate) fn has_grown(&self) -> bool {
        !self.growths.0.is_empty()
    }

    /// Whether this is the incarnation of the stream or of one of its shards.
    pub(crate) fn has_incarnation(&self, incarnation: Incarnation) -> bool {
        self.metadata.incarnation.version_of(incarnation).is_some()
    }

    pub(crate) fn change_to(&self, described: &Self) -> CountChange {
        if described.shards() == self.shards() {
            CountChange::Same
        } else if described.growths.had(self.shards()) {
            CountChange::Grown
        } else if self.growths.had(described.shards()) {
            CountChange::Former
        } else {
            CountChange::Unrelated
        }
    }
}
