//! Opens a named subscription in one shard: claims its name, and finds its committed offset.
//!
//! Only one subscriber holds a name at a time. Shard 0 decides which, by issuing a *generation*, a fencing token. The subscriber
//! shows that generation to the other shards, which confirm it with shard 0.

use felix_core::{Claim, NameRefusal, NameStart};
use felix_wire::{ErrorCode, Generation, Incarnation, Offset, ShardId, Start, Subscribe, SubscriptionName};

use super::{disasters, log_cursor::LogCursor, name_recovery};
use crate::{
    base::request_error::RequestError,
    cluster::shard_leader::ShardLeader,
    context::BrokerContext,
    peers::requests::ConfirmClaim,
    shards::{
        lookup::{confirmed, find_location, find_shard},
        shard::{ControlStateError, ShardHandle, Takeover},
        streams::Stream,
    },
};

/// The name and generation with which a subscriber opens one shard; see [`SubscribeNamed`](felix_wire::SubscribeNamed).
pub struct Named {
    /// The name under which its offsets are committed.
    pub name: SubscriptionName,
    /// The generation that shard 0 has issued, or [`Generation::NEW`].
    pub generation: Generation,
    /// What a subscriber that reconnects has committed.
    pub committed: Option<Offset>,
}

impl Named {
    /// Claims the name in a shard, and returns the subscription's cursor once the claim is synced.
    pub(super) async fn begin<'a>(
        &mut self,
        context: &'a BrokerContext,
        stream: &Stream,
        shard: &'a ShardHandle,
        request: &Subscribe,
    ) -> Result<LogCursor<'a>, RequestError> {
        let granted = self.granted(context, stream, request).await?;
        let name = &self.name;
        let log = shard.disk_log().ok_or(ControlStateError::NotDurable)?;
        if granted.is_none() {
            name_recovery::recover(context, stream, shard, name, self.generation).await?;
        }
        let held = shard.with_named_subscriptions(|names, _| names.claim(name));
        // A committed offset may lie after a control batch that is not synced yet.
        let committed_offset = |claim| {
            shard.with_named_subscriptions(|names, tail| Some(names.committed_offset(name, claim)?.min(tail)))
        };
        // If the name is older than this subscriber and the shard has no committed offset, the shard was unavailable when the name
        // was created, or has lost the offset. It then starts at 0, so that nothing is skipped.
        let is_old = granted.is_some_and(|claim| claim.created != claim.generation);
        let oldest = is_old.then_some(Offset::ZERO);
        let mut request = request.clone();
        request.start = start_of_new_name(context, &request);
        request.last_below_cutoff = 0;
        if self.committed.is_none()
            && let Some(committed_offset) = granted.or(held).and_then(committed_offset).or(oldest)
        {
            request.start = Start::Offset(committed_offset);
            if request.last_records > 0 {
                // The search has set it, for a subscriber that has seen no record.
                request.first_horizon = Offset::ZERO;
            }
        }
        // The start is validated before the claim, so that a refused request does not supersede the name's holder.
        let mut cursor = LogCursor::begin(context, shard, log, &request).await?;
        let mut start = NameStart::from(cursor.next().min(self.committed.unwrap_or(Offset(u64::MAX))));
        start.cutoff = cursor.cutoff();
        // Only a new name gets a first horizon. An earlier subscriber of an old name may have got records that the snapshot lacks.
        if !is_old && self.committed.is_none() {
            start.first_horizon = cursor.first_horizon();
        }
        // A subscriber that reconnects writes nothing, so it can continue to read a log that has failed.
        let claim = match granted {
            Some(claim) if self.committed.is_some() && held == granted => claim,
            Some(claim) => {
                shard
                    .claim_subscription(name, claim, start, context.clock.now())
                    .await?;
                claim
            }
            None => take_over(context, shard, name, request.takeover_limit, start).await?,
        };
        self.generation = claim.generation;
        let stored = shard.with_named_subscriptions(|names, _| names.first_horizon(name));
        let first_horizon = stored.max(request.first_horizon);
        request.cutoff = shard.with_named_subscriptions(|names, _| names.cutoff(name));
        if self.committed.is_some() {
            shard.commit(name, claim.generation, start.offset)?;
            cursor.set_cutoff(cursor.next()..request.cutoff);
            cursor.set_older_than_restore(|| claim.is_restored());
            return Ok(cursor.begun_at(first_horizon));
        }
        // The former holder may have committed meanwhile.
        let Some(offset) = committed_offset(claim) else {
            // A shard that has stepped down shows no names, and the client would take `Unknown` as final.
            shard.check_served().map_err(ControlStateError::from)?;
            return Err(NameRefusal::Unknown.into());
        };
        request.start = Start::Offset(offset);
        let mut cursor = LogCursor::begin(context, shard, log, &request).await?;
        cursor.set_older_than_restore(|| claim.is_restored());
        Ok(cursor.begun_at(first_horizon))
    }

    /// The claim that shard 0 has issued to this subscriber; `None` if the subscriber asks for a new one.
    async fn granted(
        &self,
        context: &BrokerContext,
        stream: &Stream,
        request: &Subscribe,
    ) -> Result<Option<Claim>, RequestError> {
        if ![Incarnation(0), stream.incarnation()].contains(&request.incarnation) {
            return Err(NameRefusal::Unknown.into());
        }
        if self.generation != Generation::NEW {
            return self.claim(context, stream, request).await.map(Some);
        }
        if request.shard != ShardId(0) || self.committed.is_some() {
            let message = "generation 0 is only for the first opening of shard 0; send the generation that shard 0 gave";
            return Err(RequestError::new(ErrorCode::ProtocolViolation, message));
        }
        Ok(None)
    }

    /// Asks shard 0, on whichever broker, whether this generation holds the name.
    async fn claim(
        &self,
        context: &BrokerContext,
        stream: &Stream,
        request: &Subscribe,
    ) -> Result<Claim, RequestError> {
        let generation = self.generation;
        let first = find_location(stream, ShardId(0))?.shard;
        let (Some(cluster), None) = (&context.cluster, first) else {
            return claim_in_first_shard(context, stream, &self.name, generation).await;
        };
        // A subscriber that holds the name here can continue while shard 0 is unavailable. A newer one will claim this shard too.
        if let Ok(claim) = find_shard(stream, request.shard)?.held_by(&self.name, generation) {
            return Ok(claim);
        }
        let peer_request = ConfirmClaim {
            stream: stream.name().to_string(),
            incarnation: stream.incarnation().to_string(),
            name: self.name.to_string(),
            generation: generation.0,
        };
        let Some((_, created)) = ShardLeader::request(cluster, stream, ShardId(0), &peer_request).await?
        else {
            return claim_in_first_shard(context, stream, &self.name, generation).await;
        };
        Ok(Claim {
            created: Generation(created),
            generation,
        })
    }
}

/// A start that counts from the end of the shard skips nothing that came after a recent restore; see [`disasters`].
fn start_of_new_name(context: &BrokerContext, request: &Subscribe) -> Start {
    match (request.start, disasters::latest_after_restore(context, request)) {
        (Start::Latest, Some(after_restore)) => after_restore,
        (Start::Offset(found), Some(Start::Offset(after_restore))) if request.last_records > 0 => {
            Start::Offset(found.min(after_restore))
        }
        (start, _) => start,
    }
}

/// A refusal tells the subscriber the generation of the name, so that it can raise its limit.
async fn take_over(
    context: &BrokerContext,
    first: &ShardHandle,
    name: &SubscriptionName,
    limit: Generation,
    start: NameStart,
) -> Result<Claim, RequestError> {
    match first
        .take_over_subscription(name, limit, start, context.clock.now())
        .await?
    {
        Takeover::Done(claim) => Ok(claim),
        Takeover::Refused(held) => {
            let mut refused = RequestError::from(NameRefusal::Superseded);
            refused.refusal.detail = held.0;
            Err(refused)
        }
    }
}

async fn claim_in_first_shard(
    context: &BrokerContext,
    stream: &Stream,
    name: &SubscriptionName,
    generation: Generation,
) -> Result<Claim, RequestError> {
    let first = find_shard(stream, ShardId(0))?;
    first.recovered().await.map_err(|_| ControlStateError::Failed)?;
    name_recovery::recover(context, stream, &first, name, generation).await?;
    confirmed(&first, first.held_by(name, generation)).await
}

/// The response to [`ConfirmClaim`]: the generation that created the name, if `generation` holds it.
pub(crate) async fn creator_for_peer(
    context: &BrokerContext,
    request: &ConfirmClaim,
) -> Result<u64, RequestError> {
    let stream = context
        .catalogue
        .streams()
        .get_incarnation(&request.stream, &request.incarnation);
    let (stream, name) = stream
        .zip(SubscriptionName::new(&request.name).ok())
        .ok_or(NameRefusal::Unknown)?;
    let claim = claim_in_first_shard(context, &stream, &name, Generation(request.generation)).await?;
    Ok(claim.created.0)
}

/// Completes when a subscriber has lost its name, so never if it has none.
pub(crate) async fn lost(named: Option<&Named>, shard: &ShardHandle) -> RequestError {
    let Some(named) = named else {
        return std::future::pending().await;
    };
    Box::pin(shard.claim_lost(&named.name, named.generation))
        .await
        .into()
}
