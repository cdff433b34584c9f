//! What each broker does after the catalogue has raised a stream's number of shards: it ends the outdated readers, fences the former
//! shards that it leads, and reports their cuts. Every step may be repeated, so the next leader finishes what a lost one has begun.

mod consumers;
pub(crate) mod ids;

use std::{collections::BTreeSet, future::pending, sync::Arc, time::Duration};

use felix_catalogue::{Catalogue, ShardRef};
use felix_core::GroupReport;
use felix_wire::{GroupKind, Incarnation, ShardId};
use tokio::time;

use super::local_shard::LocalShard;
use crate::{
    context::BrokerContext,
    shards::{lookup::find_shard, streams::Stream},
};

/// While a cut is missing, the pause between two attempts begins at this, and doubles. Publishers wait for the cut.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_millis(200);
/// How long after a growth the responders may take to join the new shards.
const REJOIN_TIME: Duration = Duration::from_secs(2);

/// Never returns.
pub(crate) async fn run(context: &BrokerContext) {
    tokio::join!(
        follow_catalogue(context),
        consumers::run(context),
        ids::run(context)
    );
}

/// Holds a requester back just after a growth, until the shard has a responder again. Its requests would fail otherwise.
pub(crate) async fn wait_for_responders(
    context: &BrokerContext,
    stream: &Stream,
    LocalShard(shard): &LocalShard,
) {
    let catalogue = context.catalogue.current();
    let entry = catalogue.streams().get(stream.name().as_str());
    let grown_at = entry
        .and_then(|entry| entry.growths.last())
        .map_or(0, |growth| growth.at_ms);
    let age = Duration::from_nanos(context.clock.now().0).saturating_sub(Duration::from_millis(grown_at));
    let deadline = time::Instant::now() + REJOIN_TIME.saturating_sub(age);
    let responds = |group: &GroupReport| group.kind == GroupKind::Responders && !group.members.is_empty();
    while time::Instant::now() < deadline && !shard.has_ended() && !shard.group_reports().iter().any(responds)
    {
        time::sleep(FIRST_PAUSE).await;
    }
}

async fn follow_catalogue(context: &BrokerContext) {
    let mut newest = context.catalogue.watch();
    let mut handled = BTreeSet::new();
    let mut pause = FIRST_PAUSE;
    loop {
        let catalogue = Arc::clone(&newest.borrow_and_update());
        let is_applied = context
            .catalogue
            .until_applied(catalogue.version())
            .await
            .is_some();
        handled = end_outdated_clients(context, &handled).await;
        report_cuts(context, &catalogue).await;
        let is_growing = catalogue.streams().values().any(|entry| entry.is_growing());
        tokio::select! {
            Ok(()) = newest.changed() => pause = FIRST_PAUSE,
            () = time::sleep(pause), if is_growing || !is_applied => pause = LONGEST_PAUSE.min(2 * pause),
            // The broker has left its cluster.
            else => return pending().await,
        }
    }
}

/// Handles each growth that is not `handled` yet, and returns all grown streams with their numbers of shards.
async fn end_outdated_clients(
    context: &BrokerContext,
    handled: &BTreeSet<(Incarnation, u32)>,
) -> BTreeSet<(Incarnation, u32)> {
    let mut grown = BTreeSet::new();
    // A memory stream gets a new incarnation, which ends all its clients.
    for stream in context.catalogue.streams().durable() {
        let Some(count) = stream.growths().last_count() else {
            continue;
        };
        let growth = (stream.incarnation(), count);
        if !handled.contains(&growth) {
            fence_for_returned_keys(context, &stream);
            context.sessions.end_outdated(&stream).await;
        }
        grown.insert(growth);
    }
    grown
}

/// A get knows that a returned key's record is the latest only if it lies after the fence. So the fence must not wait for the first get.
fn fence_for_returned_keys(context: &BrokerContext, stream: &Stream) {
    let growths = stream.growths().all();
    // Only a growth without cuts brings a key back, and only after another one.
    if let [_, .., last] = &growths.0[..]
        && last.cuts.is_empty()
    {
        for (number, shard) in stream.shards() {
            // No key returns to a shard that has just been added.
            if number < last.from as usize {
                // If this fails, the first get appends the fence.
                shard.try_fence(last.to, context.clock.now()).ok();
            }
        }
    }
}

/// Fences the shards without a cut that this broker leads, and stores the cuts of those whose fences are synced. It waits for no log,
/// so that a slow one delays no other.
async fn report_cuts(context: &BrokerContext, catalogue: &Catalogue) {
    let streams = context.catalogue.streams();
    let mut cuts = Vec::new();
    for (name, entry) in catalogue.streams() {
        for number in entry.uncut_shards().map(|number| number as u32) {
            if let Some(stream) = streams.get_incarnation(name, &entry.incarnation)
                && let Ok(shard) = find_shard(&stream, ShardId(number))
                && let Ok(Some(cut)) = shard.try_fence(entry.spec.shards.into(), context.clock.now())
            {
                cuts.push((ShardRef::new(name, entry, number), entry.spec.shards, cut));
            }
        }
    }
    if cuts.is_empty() {
        return;
    }
    let stored = context.catalogue.update(|next| {
        for (at, shards, cut) in &cuts {
            next.record_cut(at, *shards, cut.0);
        }
    });
    if let Err(error) = stored.await {
        let message =
            format_args!("added shards take no records until the catalogue can be changed: {error}");
        context.warnings.warn("cuts", message);
    }
}
