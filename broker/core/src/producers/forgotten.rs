//! A Bloom filter of the producers that a shard has forgotten. A producer that is neither known nor in the filter has stored
//! nothing, so the shard can accept what it sends again after a failover.

use alloc::{vec, vec::Vec};

use felix_wire::ProducerId;

/// Size of the filter. With 1,000 forgotten producers, 1 in 20 new producers is a false positive.
const BYTES: usize = 1024;

/// The filter. It takes no memory until a producer is forgotten.
#[derive(Clone, Debug, Default)]
pub(crate) struct Forgotten(Vec<u8>);

impl Forgotten {
    pub(crate) fn anybody() -> Self {
        Self(vec![u8::MAX; BYTES])
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Self {
        if matches!(bytes.len(), 0 | BYTES) {
            Self(bytes.to_vec())
        } else {
            Self::anybody()
        }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }

    pub(super) fn add(&mut self, id: ProducerId) {
        self.0.resize(BYTES, 0);
        for (byte, mask) in bits(id) {
            self.0[byte] |= mask;
        }
    }

    pub(super) fn may_have(&self, id: ProducerId) -> bool {
        !self.0.is_empty() && bits(id).iter().all(|&(byte, mask)| self.0[byte] & mask != 0)
    }
}

/// Ids are random, so they need no hash.
fn bits(id: ProducerId) -> [(usize, u8); 2] {
    [id.0, id.0 >> 16].map(|part| (part as usize / 8 % BYTES, 1 << (part % 8)))
}
