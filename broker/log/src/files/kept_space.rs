//! The free space that a volume keeps for compaction. A compacted log shrinks only after it has got a new snapshot, so records that
//! took this space would leave the volume full for good.

use std::{collections::BTreeMap, sync::Mutex};

use crate::{base::lock, formats::paths::ShardKey};

#[derive(Debug, Default)]
pub(crate) struct KeptSpace(Mutex<Claims>);

#[derive(Debug, Default)]
struct Claims {
    /// The size of each compacted log's last snapshot. The next one is expected to be as large.
    snapshots: BTreeMap<ShardKey, u64>,
    sum: u64,
    largest: u64,
    /// What running rounds have yet to write.
    held: u64,
}

impl KeptSpace {
    /// The bytes that records have to leave on a volume of this size, beside its margin.
    ///
    /// The leaders of several replicas may write their snapshots at once, so each log counts. The manual plans four times the live
    /// data. A volume that has more keeps only a quarter free, or enough for its largest snapshot.
    pub(crate) fn bytes(&self, volume: u64) -> u64 {
        let claims = lock(&self.0);
        claims.largest.max(claims.sum.min(volume / 4)) + claims.held
    }

    pub(crate) fn set_snapshot(&self, shard: ShardKey, bytes: u64) {
        let mut claims = lock(&self.0);
        let former = if bytes == 0 {
            claims.snapshots.remove(&shard)
        } else {
            claims.snapshots.insert(shard, bytes)
        };
        if former.unwrap_or(0) != bytes {
            claims.sum = claims.snapshots.values().sum();
            claims.largest = claims.snapshots.values().copied().max().unwrap_or(0);
        }
    }

    pub(crate) fn hold(&self, bytes: u64) {
        lock(&self.0).held += bytes;
    }

    pub(crate) fn release(&self, bytes: u64) {
        lock(&self.0).held -= bytes;
    }
}

#[cfg(test)]
mod tests {
    use felix_wire::{Incarnation, ShardId};

    use super::*;

    #[test]
    fn all_snapshots_count_up_to_a_quarter_of_the_volume_and_the_largest_always() {
        let kept = KeptSpace::default();
        let set = |shard, bytes| {
            let key = ShardKey {
                incarnation: Incarnation(1),
                shard: ShardId(shard),
            };
            kept.set_snapshot(key, bytes);
            kept.bytes(100)
        };
        assert_eq!(
            [set(0, 10), set(1, 10), set(2, 10), set(0, 40), set(0, 0)],
            [10, 20, 25, 40, 20]
        );
    }
}
