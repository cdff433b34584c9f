//! Chooses the shard for records without a key if the publisher has a linger. They stay on one shard until its batch is complete.
//! Spread over all shards, they would fill no batch within the linger.

use std::sync::{Arc, Mutex};

use crate::lock::lock;
use crate::shard_publisher::ShardPublisher;

/// The shard that gets the records without a key.
#[derive(Default)]
pub(super) struct StickyShard(Mutex<Option<Choice>>);

#[derive(Clone, Copy)]
struct Choice {
    index: usize,
    /// The shard's [`ShardPublisher::filling_batch`] when it was chosen.
    batch: u64,
}

impl StickyShard {
    /// The chosen shard while it fills the same batch. Otherwise `next` chooses another one.
    pub(super) fn choose<'a>(
        &self,
        shards: &'a [Arc<ShardPublisher>],
        next: impl FnOnce() -> Option<&'a Arc<ShardPublisher>>,
    ) -> Option<&'a Arc<ShardPublisher>> {
        let mut choice = lock(&self.0);
        if let Some(Choice { index, batch }) = *choice
            && let Some(shard) = shards.get(index)
            && shard.filling_batch() == Some(batch)
        {
            return Some(shard);
        }
        let shard = next()?;
        let index = shard.shard().0 as usize;
        *choice = shard.filling_batch().map(|batch| Choice { index, batch });
        Some(shard)
    }
}
