//! What a shard has to wait for before a publisher may open it.

use std::time::Duration;

use felix_wire::{ErrorCode, OpenPublish};
use tokio::time;

use super::ShardPublisher;
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    service::{growth::wait_for_responders, local_shard::LocalShard},
    shards::streams::Stream,
    subscriptions::groups::check_requests_allowed,
};

/// Timeout for the cut of a shard's parent. It usually takes milliseconds, and an error would make the client back off.
const CUT_TIMEOUT: Duration = Duration::from_secs(2);

impl ShardPublisher {
    /// Waits until an added shard is ready for this publisher. Fails if the stream takes no requests from a requester.
    pub async fn until_ready(
        context: &BrokerContext,
        stream: &Stream,
        shard: &LocalShard,
        open: &OpenPublish,
        is_requester: bool,
    ) -> Result<(), RequestError> {
        wait_for_cut(stream, open).await?;
        wait_for_ids(context, shard, open).await?;
        if is_requester {
            check_requests_allowed(stream)?;
            wait_for_responders(context, stream, shard).await;
        }
        Ok(())
    }
}

/// Waits until the shard's parent, if it has one, stores no more records with the shard's keys.
async fn wait_for_cut(stream: &Stream, open: &OpenPublish) -> Result<(), RequestError> {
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
async fn wait_for_ids(
    context: &BrokerContext,
    LocalShard(shard): &LocalShard,
    open: &OpenPublish,
) -> Result<(), RequestError> {
    let catalogue = context.catalogue().current();
    let entry = catalogue.streams().get(open.stream.as_str());
    if !entry.is_some_and(|entry| entry.inherits_ids(open.shard.0)) {
        return Ok(());
    }
    let inherited = time::timeout(CUT_TIMEOUT, shard.until_ids_are_inherited());
    let inherited = inherited.await.map_err(|_| {
        let message = format!(
            "shard {} of stream {} still copies the ids of the shard that had its keys; try again when all shards have a leader and free space",
            open.shard, open.stream
        );
        RequestError::new(ErrorCode::NotLeader, message)
    })?;
    Ok(inherited?)
}
