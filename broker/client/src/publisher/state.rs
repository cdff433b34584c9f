//! What a [`Publisher`] tells about its own part of the client's state.

use super::Publisher;
use crate::shard_publisher::ShardPublisher;
use crate::state::Reachability;

impl Publisher {
    /// Whether the leader of the key's shard is unavailable, and that of another shard is not.
    pub(super) fn reaches_only_other_shards(&self, key: Option<&[u8]>) -> bool {
        let own = self.shard_of_record(&mut &*self.inner.first, key);
        let mut all = self.newest().shards.iter();
        own.is_ok_and(ShardPublisher::is_unavailable) && all.any(|shard| !shard.is_unavailable())
    }

    /// The shards that this publisher cannot reach, in ascending order; see [`Client::state`](crate::Client::state).
    pub fn unreachable_shards(&self) -> Vec<u32> {
        let Some(first) = self.inner.first.shards.first() else {
            return Vec::new();
        };
        let shards = self.inner.first.all_shards().map(|shard| &shard.tracked);
        Reachability::new(&first.links, shards).unreachable_shards()
    }

    /// The bytes that this publisher holds until they are acknowledged, before compression and with the headers of its batches.
    pub fn unacknowledged_bytes(&self) -> u64 {
        let shards = self.inner.first.all_shards();
        shards.map(|shard| shard.unacknowledged_bytes()).sum()
    }
}
