//! A set of shards as a bitmap, for the assignments of ordered groups.

use alloc::vec::Vec;
use core::fmt;

use bytes::BytesMut;

use crate::codec::{Fields, put_bytes};
use crate::frame::DecodeError;
use crate::ids::ShardId;
use crate::limits::MAX_SHARDS;

const MAX_BITMAP_BYTES: usize = MAX_SHARDS as usize / 8;

/// A set of shards below [`MAX_SHARDS`]. Shard n is bit n % 8 of byte n / 8. The last byte is never 0, so equal sets have equal bytes.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ShardSet(Vec<u8>);

impl ShardSet {
    /// Adds a shard. One from [`MAX_SHARDS`] on does not exist, and is ignored.
    pub fn insert(&mut self, shard: ShardId) {
        if shard.0 >= MAX_SHARDS {
            return;
        }
        let (byte, bit) = locate(shard);
        if self.0.len() <= byte {
            self.0.resize(byte + 1, 0);
        }
        self.0[byte] |= bit;
    }

    /// Whether the shard is in the set.
    pub fn contains(&self, shard: ShardId) -> bool {
        let (byte, bit) = locate(shard);
        self.0.get(byte).is_some_and(|bits| bits & bit != 0)
    }

    /// The shards in rising order.
    pub fn iter(&self) -> impl Iterator<Item = ShardId> + '_ {
        let candidates = (0..self.0.len() as u32 * 8).map(ShardId);
        candidates.filter(|shard| self.contains(*shard))
    }

    /// How many shards there are.
    pub fn len(&self) -> usize {
        self.0.iter().map(|bits| bits.count_ones() as usize).sum()
    }

    /// Whether there is no shard.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn decode(fields: &mut Fields) -> Result<Self, DecodeError> {
        let bitmap = fields.bytes("shards", MAX_BITMAP_BYTES)?;
        let used = bitmap
            .iter()
            .rposition(|bits| *bits != 0)
            .map_or(0, |last| last + 1);
        Ok(Self(bitmap[..used].to_vec()))
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        put_bytes(out, &self.0, MAX_BITMAP_BYTES);
    }
}

/// The index of a shard's byte, and the mask of its bit.
const fn locate(shard: ShardId) -> (usize, u8) {
    (shard.0 as usize / 8, 1 << (shard.0 % 8))
}

impl FromIterator<ShardId> for ShardSet {
    fn from_iter<I: IntoIterator<Item = ShardId>>(shards: I) -> Self {
        let mut set = Self::default();
        for shard in shards {
            set.insert(shard);
        }
        set
    }
}

impl fmt::Debug for ShardSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter().map(|shard| shard.0)).finish()
    }
}
