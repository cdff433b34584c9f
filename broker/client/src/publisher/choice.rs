//! Chooses the [`ShardPublisher`] for a record or a batch. After a growth, that is the first one which may still hold its key.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Batch, Publisher, TrySendError};
use crate::ack::Ack;
use crate::error::PublishError;
use crate::outbox::NotAccepted;
use crate::shard_publisher::{PublisherSet, ShardPublisher};

impl Publisher {
    /// Searches from `set` on, and leaves it at the set of the result.
    #[inline]
    pub(super) fn shard_of_record<'a>(
        &self,
        set: &mut &'a PublisherSet,
        key: Option<&[u8]>,
    ) -> Result<&'a ShardPublisher, PublishError> {
        if key.is_none() {
            *set = set.newest();
        }
        loop {
            let shard = self.shard_in(set, key).ok_or(PublishError::Closed)?;
            match set.next() {
                Some(next) if shard.is_bypassed() => *set = next,
                _ => return Ok(shard),
            }
        }
    }

    #[inline]
    fn shard_in<'a>(&self, set: &'a PublisherSet, key: Option<&[u8]>) -> Option<&'a Arc<ShardPublisher>> {
        let shards = &set.shards;
        if shards.len() <= 1 {
            return shards.first();
        }
        match (key, &self.inner.sticky) {
            (Some(key), _) => shards.get(set.partitioner.shard_of_key(key, set.count()).0 as usize),
            (None, Some(sticky)) => sticky.choose(shards, || self.next_shard(set)),
            (None, None) => self.next_shard(set),
        }
    }

    /// The next shard round-robin, skipping those whose leader is unavailable if there are others.
    ///
    /// The counter guards no other data, and it is harmless if two senders pick the same shard.
    pub(super) fn next_shard<'a>(&self, set: &'a PublisherSet) -> Option<&'a Arc<ShardPublisher>> {
        let shards = &set.shards;
        if shards.len() <= 1 {
            return shards.first();
        }
        let next_shard = self.inner.next_shard.fetch_add(1, Ordering::Relaxed) % shards.len();
        let (before, from) = shards.split_at(next_shard);
        from.iter()
            .chain(before)
            .find(|shard| !shard.is_unavailable())
            .or_else(|| from.first())
    }

    /// Makes an attempt that does not wait, at the publisher for a key.
    #[inline]
    pub(super) fn try_at_shard(
        &self,
        key: Option<&[u8]>,
        attempt: impl Fn(&PublisherSet, &ShardPublisher) -> Result<Ack, NotAccepted>,
    ) -> Result<Ack, TrySendError> {
        let mut set = &*self.inner.first;
        loop {
            let shard = self.shard_of_record(&mut set, key)?;
            match attempt(set, shard) {
                Err(NotAccepted::Never(error)) => set = set_after(set, error)?,
                other => return Ok(other?),
            }
        }
    }
}

/// Like [`Publisher::shard_of_record`], but the search ends at the set for which the batch was made. In an earlier set, its keys
/// share a shard only if the count has become a multiple.
pub(super) fn shard_of_batch<'a>(set: &mut &'a PublisherSet, batch: &Batch) -> &'a ShardPublisher {
    loop {
        let count = set.count();
        let shard = &set.shards[(batch.shard.0 % count) as usize];
        let may_hold_keys = || batch.shards.is_multiple_of(count) && !shard.is_bypassed();
        match set.next() {
            Some(next) if count < batch.shards && !may_hold_keys() => *set = next,
            _ => return shard,
        }
    }
}

/// The set to try next if the error says that a publisher of `set` has retired. Any other error is returned.
pub(super) fn set_after(set: &PublisherSet, error: PublishError) -> Result<&PublisherSet, PublishError> {
    set.next().filter(|_| error.is_grown()).ok_or(error)
}
