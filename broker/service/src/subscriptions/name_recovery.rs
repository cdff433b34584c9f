//! Recovers the named subscriptions that shard 0 has lost with a volume or by damage. The committed offsets in the other shards are
//! valid only under the generation that created the name, so shard 0 asks those shards for that generation. Its own committed
//! offset restarts at 0, where the subscriber gets a gap.

use std::collections::BTreeMap;

use felix_core::{Claim, NameRefusal};
use felix_log::{ShardState, start_of_offset_epoch};
use felix_replication::offset_beyond_lost_replicas;
use felix_wire::{Commit, ErrorCode, Generation, Offset, ShardId, SubscriptionName};

use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    peers::{
        protocol::REQUEST_TIMEOUT,
        requests::{ListTraces, Trace},
    },
    shards::{
        shard::{ControlStateError, Ended, ShardHandle},
        streams::Stream,
    },
    subscriptions::disasters::is_loss_recent,
};

/// The claim for a name about which no shard knows anything. No generation is lower.
const UNTRACED: Claim = Claim {
    created: Generation(1),
    generation: Generation(1),
};

/// An offset after all that a shard has lost with volumes or by damage; 0 if it has lost nothing. A restore from a backup
/// is no loss: it begins a new incarnation.
pub(super) fn lost_below(
    context: &BrokerContext,
    stream: &Stream,
    number: ShardId,
    shard: &ShardHandle,
) -> Result<Offset, Ended> {
    let catalogue = context.catalogue.current();
    let entry = catalogue
        .streams()
        .get(stream.name().as_str())
        .and_then(|entry| entry.shards.get(number.0 as usize));
    Ok(match entry {
        Some(entry) if entry.replicas.is_none() => {
            let damaged_to = shard
                .status()
                .damaged
                .last()
                .map_or(Offset::ZERO, |range| range.end);
            let epoch = start_of_offset_epoch(shard.tail()?);
            if entry
                .restored
                .as_ref()
                .is_some_and(|restored| restored.end == epoch.0)
            {
                return Ok(damaged_to);
            }
            epoch.max(damaged_to)
        }
        Some(entry) if entry.losses_since_restore() > 0 => offset_beyond_lost_replicas(shard.tail()?),
        Some(_) | None => Offset::ZERO,
    })
}

/// [`lost_below`] if the shard does not know the subscriber that sent this offset commit, and otherwise 0.
pub(super) fn forgotten_below(
    context: &BrokerContext,
    stream: &Stream,
    number: ShardId,
    shard: &ShardHandle,
    commit: &Commit,
) -> Result<Offset, Ended> {
    if matches!(
        shard.held_by(&commit.name, commit.generation),
        Err(ControlStateError::Refused(NameRefusal::Unknown))
    ) {
        lost_below(context, stream, number, shard)
    } else {
        Ok(Offset::ZERO)
    }
}

/// Recovers a name that shard 0 may have lost, before a subscriber of `generation` uses it.
pub(super) async fn recover(
    context: &BrokerContext,
    stream: &Stream,
    first: &ShardHandle,
    name: &SubscriptionName,
    generation: Generation,
) -> Result<(), RequestError> {
    let start = lost_below(context, stream, ShardId(0), first)?;
    // Generations are offsets of shard 0, so this one was not issued by the lost part of its log.
    if generation.0 >= start.0 {
        return Ok(());
    }
    let claim = match first.with_named_subscriptions(|names, _| names.claim(name)) {
        Some(held) if held.generation >= generation => None,
        // Only the last takeover was lost, or a superseded subscription has come back first.
        Some(held) => Some(held),
        None => {
            let traces = gather(context, stream, name).await?;
            let is_held = traces.iter().any(|trace| matches!(trace, Trace::Held { .. }));
            // Nothing shows that the name is old, and the subscribers that were lost have had their time to come back.
            if !is_held && generation == Generation::NEW && !is_loss_recent(context, first).await {
                return Ok(());
            }
            former_claim(&traces, start)
        }
    };
    let Some(mut claim) = claim else { return Ok(()) };
    claim.generation = claim.generation.max(generation);
    match first
        .claim_subscription(name, claim, Offset::ZERO.into(), context.clock.now())
        .await
    {
        Ok(()) | Err(ControlStateError::Refused(NameRefusal::Superseded)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// The claim that a name had before shard 0 restarted its log at `start`; `None` if the name is known to be new.
fn former_claim(traces: &[Trace], start: Offset) -> Option<Claim> {
    let claims = traces.iter().filter_map(|trace| match *trace {
        Trace::Held { created, generation } => Some(Claim {
            created: Generation(created),
            generation: Generation(generation),
        }),
        Trace::Absent | Trace::Unknown => None,
    });
    let Some(newest) = claims.max_by_key(|claim| claim.generation) else {
        return (!traces.contains(&Trace::Absent)).then_some(UNTRACED);
    };
    // If shard 0 has issued the generation since then and no longer knows the name, the name was deleted.
    (newest.generation.0 < start.0).then_some(newest)
}

/// Collects what each shard of the stream knows about a name, from all brokers.
async fn gather(
    context: &BrokerContext,
    stream: &Stream,
    name: &SubscriptionName,
) -> Result<Vec<Trace>, RequestError> {
    let request = ListTraces {
        stream: stream.name().to_string(),
        incarnation: stream.incarnation().to_string(),
        name: name.to_string(),
    };
    let mut all = traces(context, &request);
    if let Some(cluster) = &context.cluster {
        let responses = cluster.peers.request_all(&request, REQUEST_TIMEOUT).await;
        all.extend(responses.into_iter().flatten().flatten());
    }
    if let Some(missing) = (0..stream.shard_count() as usize).find(|shard| !all.contains_key(shard)) {
        let message = format!(
            "shard 0 of stream {} may have lost names with a volume or by damage, and needs shard {missing} to get them back; try again when that is served",
            stream.name()
        );
        return Err(RequestError::new(ErrorCode::NotLeader, message));
    }
    Ok(all.into_values().collect())
}

/// What this broker's shards know about a name, by shard number. This is the response to [`ListTraces`].
pub(crate) fn traces(context: &BrokerContext, request: &ListTraces) -> BTreeMap<usize, Trace> {
    let stream = context
        .catalogue
        .streams()
        .get_incarnation(&request.stream, &request.incarnation);
    let Some((stream, name)) = stream.zip(SubscriptionName::new(&request.name).ok()) else {
        return BTreeMap::new();
    };
    let trace = |number: usize, shard: &ShardHandle| {
        let is_whole = lost_below(context, &stream, ShardId(number as u32), shard) == Ok(Offset::ZERO);
        shard.with_named_subscriptions(|names, _| match names.claim(&name) {
            Some(claim) => Trace::Held {
                created: claim.created.0,
                generation: claim.generation.0,
            },
            None if is_whole => Trace::Absent,
            None => Trace::Unknown,
        })
    };
    let recovered = stream
        .shards()
        .into_iter()
        .filter(|(_, shard)| !matches!(shard.status().state, ShardState::Opening | ShardState::Unreadable));
    let traces = recovered.filter_map(|(number, shard)| {
        let trace = trace(number, &shard);
        // A replica that has stepped down meanwhile has an empty table, so its result is left out.
        (!shard.has_ended()).then_some((number, trace))
    });
    traces.collect()
}

#[cfg(test)]
mod tests {
    use super::{Trace::*, *};

    #[test]
    fn a_name_counts_as_new_only_if_an_undamaged_shard_lacks_it() {
        let held = |created, generation| Held { created, generation };
        let created = |traces: &[Trace]| former_claim(traces, Offset(100)).map(|claim| claim.created.0);
        assert_eq!(created(&[Unknown, held(2, 3), held(5, 9), Absent]), Some(5));
        assert_eq!(created(&[Unknown, Absent]), None);
        assert_eq!(created(&[Unknown, held(5, 101)]), None);
        assert_eq!(created(&[Unknown, Unknown]), Some(1));
    }
}
