//! What a named subscription asks of the broker beyond records: to hold its name, and to commit.

use std::sync::Arc;

use felix_core::{Claim, NameRefusal};
use felix_wire::{
    Commit, ErrorCode, Generation, Incarnation, Offset, ShardId, Start, Subscribe, SubscriptionName,
};

use super::log_cursor::LogCursor;
use crate::{
    access::{policy::Action, session::Session},
    clients::door::{find_shard, find_stream},
    clients::refusal::Refused,
    process::broker::Broker,
    shards::shard::{NamesError, ShardHandle},
    shards::streams::Stream,
};

/// The name of a subscription on one shard; see [`SubscribeNamed`](felix_wire::SubscribeNamed).
pub(crate) struct Named {
    pub(crate) name: SubscriptionName,
    pub(crate) generation: Generation,
    pub(crate) committed: Option<Offset>,
}

impl Named {
    /// Takes the name in a shard, and returns the subscription's cursor once no crash can take that back.
    pub(super) async fn begin(
        &mut self,
        broker: &Broker,
        stream: &Stream,
        shard: &Arc<ShardHandle>,
        request: &Subscribe,
    ) -> Result<LogCursor, Refused> {
        let granted = self.granted(stream, request).await?;
        let name = &self.name;
        let log = shard.disk_log().ok_or(NamesError::NotDurable)?;
        let held = shard.with_names(|names, _| names.claim(name));
        // A position may lie behind a control batch that is not safe yet.
        let position = |claim| shard.with_names(|names, tail| Some(names.position(name, claim)?.min(tail)));
        let mut request = request.clone();
        if self.committed.is_none()
            && let Some(position) = granted.or(held).and_then(position)
        {
            request.start = Start::Offset(position);
        }
        // A request that is refused here has not ended the name's holder.
        let cursor = LogCursor::begin(broker, shard, log, &request).await?;
        let start = cursor.next().min(self.committed.unwrap_or(Offset(u64::MAX)));
        // One that comes back writes nothing, so it can go on reading a log that has failed.
        let claim = match granted {
            Some(claim) if self.committed.is_some() && held == granted => claim,
            Some(_) | None => shard.claim_name(name, granted, start, broker.clock.now()).await?,
        };
        self.generation = claim.generation;
        if self.committed.is_some() {
            shard.commit(name, claim.generation, start)?;
            return Ok(cursor);
        }
        // The former holder may have committed meanwhile.
        request.start = Start::Offset(position(claim).ok_or(NameRefusal::Unknown)?);
        LogCursor::begin(broker, shard, log, &request).await
    }

    /// The claim that shard 0 has given to this subscription; `None` if it asks for one.
    async fn granted(&self, stream: &Stream, request: &Subscribe) -> Result<Option<Claim>, Refused> {
        if ![Incarnation(0), stream.incarnation()].contains(&request.incarnation) {
            return Err(NameRefusal::Unknown.into());
        }
        if self.generation != Generation::NEW {
            let first = find_shard(stream, ShardId(0))?;
            first.recovered().await.map_err(|_| NamesError::Failed)?;
            return Ok(Some(first.held_by(&self.name, self.generation)?));
        }
        if request.shard != ShardId(0) || self.committed.is_some() {
            let message = "generation 0 is only for the first opening of shard 0; send the generation that shard 0 gave";
            return Err(Refused::new(ErrorCode::ProtocolViolation, message));
        }
        Ok(None)
    }
}

/// Ends when a subscription has lost its name, so never if it has none.
pub(super) async fn lost(named: Option<&Named>, shard: Arc<ShardHandle>) -> Refused {
    let Some(named) = named else {
        return std::future::pending().await;
    };
    Box::pin(shard.name_lost(&named.name, named.generation))
        .await
        .into()
}

/// Moves the positions of a name. This never waits, since other requests of the connection stand behind it.
pub(crate) fn commit(broker: &Broker, who: &Session, commit: &Commit) -> Result<(), Refused> {
    let stream = find_stream(broker, who, &commit.stream, Action::Subscribe)?;
    if stream.incarnation() != commit.incarnation {
        return Err(NameRefusal::Unknown.into());
    }
    let first = find_shard(&stream, ShardId(0))?;
    first.check_log()?;
    first.held_by(&commit.name, commit.generation)?;
    for (shard, offset) in &commit.positions {
        let shard = find_shard(&stream, *shard)?;
        shard.check_log()?;
        shard.commit(&commit.name, commit.generation, *offset)?;
    }
    Ok(())
}

impl From<NamesError> for Refused {
    fn from(error: NamesError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

impl From<NameRefusal> for Refused {
    fn from(refusal: NameRefusal) -> Self {
        NamesError::from(refusal).into()
    }
}
