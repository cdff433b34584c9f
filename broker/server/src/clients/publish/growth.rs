//! What a publisher does when its stream grows: it waits for an added shard, and meets the fence of a former one.

use std::time::Duration;

use felix_wire::{ErrorCode, FEATURE_GROWTH, OpenPublish};
use tokio::time;

use super::Publisher;
use crate::{base::request_error::RequestError, service::publisher::ShardPublisher, shards::streams::Stream};

/// Timeout for the cut of a shard's parent. It usually takes milliseconds, and an error would make the client back off.
const CUT_TIMEOUT: Duration = Duration::from_secs(2);

/// The number of shards among which a publisher places its keys. An older client does not say that, but can only know the first.
pub(super) fn known_shards(stream: &Stream, open: &OpenPublish, features: u64) -> u32 {
    if features & FEATURE_GROWTH != 0 {
        return open.shards;
    }
    let present = stream.shard_count();
    stream
        .growths()
        .all()
        .0
        .first()
        .map_or(present, |first| first.from)
}

/// Waits until the shard's parent, if it has one, stores no more records with the shard's keys.
pub(super) async fn wait_for_cut(stream: &Stream, open: &OpenPublish) -> Result<(), RequestError> {
    if open.shards == 0 {
        return Ok(());
    }
    let writable = time::timeout(CUT_TIMEOUT, stream.growths().until_writable(open.shard));
    writable.await.map_err(|_| {
        let message = format!(
            "shard {} of stream {} is new, and waits for the shard that had its keys; try again when all shards have a leader",
            open.shard, open.stream
        );
        RequestError::new(ErrorCode::NotLeader, message)
    })
}

impl Publisher {
    pub(super) fn is_outdated(&self) -> bool {
        self.shards > 0 && self.shards < self.inner.stream.shard_count()
    }

    /// Gives the log its fence. Nothing else does that after a growth without cuts, a restore, or the loss of a volume.
    pub(super) async fn ensure_fence(&self) {
        let ShardPublisher {
            context,
            stream,
            shard,
            ..
        } = &self.inner;
        if let Some(count) = stream.growths().last_count() {
            // A log that cannot take the fence does not take the publisher's batch either, which then gets the error.
            shard.fence(count, context.clock.now()).await.ok();
        }
    }
}
