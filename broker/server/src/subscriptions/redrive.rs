//! Hands records of one shard back to a consumer group, for the admin API.

use felix_admin::{RedriveGroup, Redriven};
use felix_wire::{Offset, ShardId, SubscriptionName};

use super::{context::SubscriptionContext, groups::storage};
use crate::{
    base::request_error::RequestError,
    cluster::upgrade_gate::Feature,
    shards::{
        lookup::{confirmed, find_shard},
        streams::Stream,
    },
};

/// Redrives in a shard that this broker leads, and returns once that is stored.
pub(crate) async fn redrive(
    context: &SubscriptionContext,
    stream: &Stream,
    name: &SubscriptionName,
    request: &RedriveGroup,
) -> Result<Redriven, RequestError> {
    let shard = find_shard(stream, ShardId(request.shard))?;
    if shard.disk_log().is_some() {
        context.upgrade_gate.finalize_upgrade(Feature::Postponing).await?;
    }
    storage::prepare(context, &shard)?;
    // In another incarnation, the offsets belong to other records.
    if shard.incarnation.to_string() != request.incarnation {
        return Ok(Redriven {
            gone: request.offsets.clone(),
            busy: Vec::new(),
        });
    }
    let offsets = Vec::from_iter(request.offsets.iter().copied().map(Offset));
    let taken = shard.redrive_group(name, &offsets, context.session_clock.now());
    let left = confirmed(&shard, taken).await?;
    shard.store_groups(context.clock.now()).await?;
    let numbers = |offsets: Vec<Offset>| offsets.into_iter().map(|offset| offset.0).collect();
    Ok(Redriven {
        gone: numbers(left.gone),
        busy: numbers(left.busy),
    })
}
