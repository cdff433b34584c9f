//! Partitioning by key: the hashes that choose a record's shard.

use twox_hash::XxHash64;

use crate::ids::ShardId;

/// The seed of the key hash: "felix-k1" read as a big-endian number.
pub const KEY_HASH_SEED: u64 = u64::from_be_bytes(*b"felix-k1");

/// The shard of a key: XXH64 of its bytes with [`KEY_HASH_SEED`], modulo the number of shards.
/// Every client computes the same, so records of one key stay in one order. No shards counts as one.
pub fn shard_of_key(key: &[u8], shards: u32) -> ShardId {
    let rest = XxHash64::oneshot(KEY_HASH_SEED, key) % u64::from(shards.max(1));
    #[expect(clippy::cast_possible_truncation, reason = "the remainder of a u32 fits one")]
    ShardId(rest as u32)
}

/// A hash for tables and filters in memory. It is no part of the protocol, and does not depend on the key's shard.
#[inline]
pub fn hash_key(key: &[u8]) -> u64 {
    XxHash64::oneshot(!KEY_HASH_SEED, key)
}

/// How the keys of a stream are placed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Partitioner {
    /// By [`shard_of_key`].
    #[default]
    Felix,
    /// As Kafka's Java client does. Other clients of Kafka use other hashes, so a key may be in any shard.
    Kafka,
}

impl Partitioner {
    /// The shard to which a publisher sends a key.
    #[inline]
    pub fn shard_of_key(self, key: &[u8], shards: u32) -> ShardId {
        match self {
            Self::Felix => shard_of_key(key, shards),
            Self::Kafka => ShardId((murmur2(key) & 0x7fff_ffff) % shards.max(1)),
        }
    }
}

/// MurmurHash2 with Kafka's seed.
fn murmur2(key: &[u8]) -> u32 {
    const FACTOR: u32 = 0x5bd1_e995;
    const SEED: u32 = 0x9747_b28c;
    let (words, rest) = key.as_chunks();
    let mut hash = SEED ^ key.len() as u32;
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash = hash.wrapping_mul(FACTOR) ^ (word ^ word >> 24).wrapping_mul(FACTOR);
    }
    if !rest.is_empty() {
        let word = rest.iter().rfold(0, |word, byte| word << 8 | u32::from(*byte));
        hash = (hash ^ word).wrapping_mul(FACTOR);
    }
    hash = (hash ^ hash >> 13).wrapping_mul(FACTOR);
    hash ^ hash >> 15
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_of_known_keys_do_not_change() {
        let of = |key: &str| shard_of_key(key.as_bytes(), 64).0;
        assert_eq!([of(""), of("a"), of("order-1"), of("order-2")], [29, 27, 36, 35]);
        assert_eq!(shard_of_key(b"a", 0), ShardId(0));
        assert_eq!(shard_of_key(b"a", 1), ShardId(0));
    }

    /// The numbers are those of kafka-python's partitioner, which follows Java's.
    #[test]
    fn kafka_places_these_keys_in_the_same_shards() {
        let of = |key: &str| Partitioner::Kafka.shard_of_key(key.as_bytes(), 1000).0;
        assert_eq!(
            ["", "a", "ab", "abc", "123456789"].map(of),
            [681, 524, 434, 107, 566]
        );
    }

    #[test]
    fn keys_spread_over_all_shards() {
        let mut hits = [0_u32; 12];
        for n in 0..12_000_u32 {
            hits[shard_of_key(&n.to_le_bytes(), 12).0 as usize] += 1;
        }
        assert!(hits.iter().all(|n| (800..1200).contains(n)), "{hits:?}");
    }
}
