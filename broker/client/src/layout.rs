//! [`Layout`]: how a stream is divided into shards, and what it means that a broker describes it differently now. It is pure.

use felix_wire::{Growths, Metadata, Partitioner, StreamClass};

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

    pub(crate) fn has_grown(&self) -> bool {
        !self.growths.0.is_empty()
    }

    /// All numbers of shards that the stream has had, in ascending order.
    pub(crate) fn counts(&self) -> Vec<u32> {
        let former = self.growths.0.iter().map(|growth| growth.from);
        former.chain([self.shards()]).collect()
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
