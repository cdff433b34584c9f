//! Tells the groups of a shard what they need to store their state: the wall time, the allowance in the log, and the format.

use std::time::Duration;

use felix_core::Scheduling;
use felix_wire::{GroupKind, JoinGroup};
use tokio::time::{sleep, timeout};

use crate::{
    base::request_error::RequestError,
    cluster::upgrade_gate::Feature,
    context::BrokerContext,
    shards::shard::{GroupError, ShardHandle},
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Has to precede the creation, a join or a reset of a group, and each tick.
pub(crate) fn prepare(context: &BrokerContext, shard: &ShardHandle) -> Result<(), GroupError> {
    let gate = &context.upgrade_gate;
    let scheduling = if gate.is_finalized(Feature::ScheduledRanges) {
        Scheduling::Ranges
    } else if gate.check(Feature::Postponing).is_ok() {
        Scheduling::Runs
    } else {
        Scheduling::Delays
    };
    // The groups of a memory stream have no next leader.
    let allows_key_order = gate.is_finalized(Feature::KeyOrder)
        || (shard.disk_log().is_none() && gate.check(Feature::KeyOrder).is_ok());
    shard.prepare_groups(
        context.clock.now(),
        context.session_clock.now(),
        gate.is_finalized(Feature::GroupDeltas),
        allows_key_order,
        scheduling,
    )
}

/// Lets a new group of a shard with a log begin in the newest format that the cluster allows. Otherwise its first scheduled jobs would
/// count as postponed ones until [`switch_formats`] has noticed them.
pub(super) async fn finalize_for_new_group(
    context: &BrokerContext,
    kind: GroupKind,
) -> Result<(), RequestError> {
    let gate = &context.upgrade_gate;
    gate.finalize_upgrade(Feature::Groups).await?;
    // If one of these upgrades cannot be finalized, the group begins in an older format.
    if kind == GroupKind::Shared {
        gate.finalize_upgrade(Feature::ScheduledRanges).await.ok();
    }
    gate.finalize_upgrade(Feature::GroupDeltas).await.ok();
    Ok(())
}

/// Lets a member that asks for key order have it from its first job on. If the upgrade cannot be finalized at once, its records go in
/// rounds until [`switch_formats`] succeeds.
pub(crate) async fn finalize_for_key_order(
    context: &BrokerContext,
    shard: &ShardHandle,
    join: &JoinGroup,
) -> Result<(), GroupError> {
    if join.kind == GroupKind::Ordered && shard.disk_log().is_some() {
        // The member's heartbeats wait meanwhile.
        let limit = Duration::from_millis(join.session_timeout_ms.into()) / 2;
        let finalized = context.upgrade_gate.finalize_upgrade(Feature::KeyOrder);
        timeout(limit, finalized).await.ok();
    }
    prepare(context, shard)
}

/// Finalizes the upgrade to each newer format of groups once that is possible and a log has a use for it. Never completes.
pub(crate) async fn switch_formats(context: &BrokerContext) {
    let gate = &context.upgrade_gate;
    let is_wanted = |feature, has_use: fn(&ShardHandle) -> bool| {
        if gate.is_finalized(feature) || !gate.is_finalized(Feature::Groups) || gate.check(feature).is_err() {
            return false;
        }
        let streams = context.catalogue.streams().durable();
        let mut shards = streams.iter().flat_map(|stream| stream.shards());
        shards.any(|(_, shard)| has_use(&shard))
    };
    while !gate.is_finalized(Feature::KeyOrder) {
        sleep(POLL_INTERVAL).await;
        // If an upgrade cannot be finalized, the groups keep the older format.
        if is_wanted(Feature::GroupDeltas, ShardHandle::has_groups) {
            gate.finalize_upgrade(Feature::GroupDeltas).await.ok();
        }
        if is_wanted(Feature::ScheduledRanges, ShardHandle::wants_scheduled_ranges) {
            gate.finalize_upgrade(Feature::ScheduledRanges).await.ok();
        }
        if is_wanted(Feature::KeyOrder, ShardHandle::wants_key_order) {
            gate.finalize_upgrade(Feature::KeyOrder).await.ok();
        }
    }
    std::future::pending().await
}

/// Lets the groups write the failures that they have deferred, because the broker stops.
pub(crate) fn flush_failures(context: &BrokerContext) {
    for stream in context.catalogue.streams().durable() {
        for (_, shard) in stream.shards() {
            shard.flush_failures();
        }
    }
}
