//! What a publisher does when its stream grows: it waits for an added shard, or learns that its incarnation has ended.

use std::time::Duration;

use felix_broker_service::{BrokerContext, LocalShard, RequestError, streams::Stream};
use felix_wire::{ErrorCode, OpenPublish, Refusal};
use tokio::time;

/// Timeout for the cut of a shard's parent. It usually takes milliseconds, and an error would make the client back off.
const CUT_TIMEOUT: Duration = Duration::from_secs(2);

/// If a growth has ended a memory stream's incarnation, the refusal says so. The publisher then sends its records to the new shards.
pub(super) fn explain_end(stream: &Stream, refusal: &mut Refusal) {
    if refusal.code == ErrorCode::StreamEnded
        && let Some(shards) = stream.shards_of_successor()
    {
        refusal.code = ErrorCode::ShardsGrown;
        refusal.detail = shards.into();
    }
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

/// Waits until the shard has the ids of its parent, if it inherits any.
pub(super) async fn wait_for_ids(
    context: &BrokerContext,
    shard: &LocalShard,
    open: &OpenPublish,
) -> Result<(), RequestError> {
    let catalogue = context.catalogue().current();
    let entry = catalogue.streams().get(open.stream.as_str());
    if !entry.is_some_and(|entry| entry.inherits_ids(open.shard.0)) {
        return Ok(());
    }
    let inherited = time::timeout(CUT_TIMEOUT, shard.until_ids_are_inherited());
    inherited.await.map_err(|_| {
        let message = format!(
            "shard {} of stream {} still copies the ids of the shard that had its keys; try again when all shards have a leader and free space",
            open.shard, open.stream
        );
        RequestError::new(ErrorCode::NotLeader, message)
    })?
}
