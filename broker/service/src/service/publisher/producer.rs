//! What a shard remembers of a publisher's producer, by which it recognizes duplicates.

use felix_core::Shard;
use felix_wire::{Nanos, Origin, Sequence};

use super::ShardPublisher;

impl ShardPublisher {
    /// The origin of this producer's batch with that sequence.
    pub const fn origin(&self, sequence: Sequence) -> Origin {
        Origin {
            producer: self.producer,
            epoch: self.epoch,
            sequence,
        }
    }

    /// Whether a batch is from this producer in this epoch.
    pub fn is_own(&self, origin: &Origin) -> bool {
        origin.producer == self.producer && origin.epoch == self.epoch
    }

    /// See [`felix_core::Shard::next_sequence`].
    pub fn next_sequence(&self) -> Option<Sequence> {
        self.shard
            .read_core(|core| core.next_sequence(self.producer, self.epoch))
    }

    /// See [`felix_core::Shard::is_new_producer`].
    pub fn is_new_producer(&self) -> bool {
        self.shard
            .read_core(|core| core.is_new_producer(self.producer, self.epoch))
    }

    /// See [`felix_core::Shard::remembers_all_batches`]. True once the term is over.
    pub fn remembers_all_batches(&self) -> bool {
        self.shard.remembers_all_batches(self.producer)
    }

    /// See [`felix_core::Shard::forgotten_until`].
    pub fn forgotten_until(&self) -> Option<Nanos> {
        self.shard.read_core(Shard::forgotten_until)
    }

    /// Makes the shard expect this sequence of a producer that it does not know.
    pub fn adopt(&self, sequence: Sequence) {
        self.shard.adopt_producer(self.origin(sequence));
    }
}
