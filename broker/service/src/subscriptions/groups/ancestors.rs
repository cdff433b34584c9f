//! Keeps the order of an ordered group across a growth. An added shard dispatches nothing until the group has reached the cut in each
//! of the shard's ancestors. The group stores that, and then no longer needs them.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use felix_wire::{Generation, Offset, Parent, ShardId, SubscriptionName};
use parking_lot::Mutex;
use tokio::time;

use crate::{
    base::request_error::RequestError,
    cluster::shard_leader::ShardLeader,
    context::BrokerContext,
    peers::requests::CutQuery,
    shards::{
        lookup::find_shard,
        shard::{Ended, Membership},
        streams::Stream,
    },
};

/// The pause between two queries begins at this, and doubles. A group without a backlog reaches its cuts at once.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// The wait of a member's group in one shard.
pub(crate) struct AncestorWait<'a> {
    context: &'a BrokerContext,
    stream: Weak<Stream>,
    shard: ShardId,
    membership: &'a Membership<'a>,
    /// The ancestor that the member has to be told of.
    awaited: &'a Mutex<Option<ShardId>>,
}

impl<'a> AncestorWait<'a> {
    /// Has to be called before the member's first frame is read. `None` if the group need not wait.
    pub(crate) fn begin(
        context: &'a BrokerContext,
        stream: &Arc<Stream>,
        shard: ShardId,
        membership: &'a Membership<'a>,
        awaited: &'a Mutex<Option<ShardId>>,
    ) -> Result<Option<Self>, RequestError> {
        let Some(oldest) = stream.growths().all().ancestors(shard).last() else {
            return Ok(None);
        };
        let wait = Self {
            context,
            stream: Arc::downgrade(stream),
            shard,
            membership,
            awaited,
        };
        Ok(wait.advance_to(oldest.shard)?.map(|_| wait))
    }

    /// Asks the ancestors, from the oldest on, until the group may go on.
    pub(crate) async fn run(self) -> Result<(), RequestError> {
        let mut pause = FIRST_PAUSE;
        let mut from = ShardId(0);
        while let Some(awaited) = self.advance_to(from)? {
            let stream = self.stream.upgrade().ok_or(Ended::Incarnation)?;
            let mut left = Vec::from_iter(stream.growths().all().ancestors(self.shard));
            left.retain(|ancestor| ancestor.shard >= awaited);
            // An ancestor that is unavailable is asked again.
            if let Some(oldest) = left.pop()
                && !self.ask(&stream, oldest).await.unwrap_or(false)
            {
                time::sleep(pause).await;
                pause = LONGEST_PAUSE.min(2 * pause);
            } else if let Some(next) = left.pop() {
                from = next.shard;
            } else {
                self.membership
                    .apply(|groups, own| groups.end_wait_for_ancestors(own))?;
            }
        }
        Ok(())
    }

    /// Returns the ancestor that the group waits for. Another member may have come further.
    fn advance_to(&self, from: ShardId) -> Result<Option<ShardId>, RequestError> {
        let awaited = self
            .membership
            .apply(|groups, own| groups.wait_for_ancestors(own, from))?;
        if std::mem::replace(&mut *self.awaited.lock(), awaited) != awaited {
            self.membership.woken.notify_one();
        }
        Ok(awaited)
    }

    async fn ask(&self, stream: &Stream, ancestor: Parent) -> Result<bool, RequestError> {
        let Some(cut) = ancestor.cut else {
            return Ok(false);
        };
        let consumer = &self.membership.consumer;
        let query = CutQuery {
            stream: stream.name().to_string(),
            incarnation: stream.incarnation().to_string(),
            shard: ancestor.shard.0,
            name: consumer.group.to_string(),
            generation: consumer.generation.0,
            cut: cut.0,
        };
        if let Some(cluster) = self.context.cluster.as_deref()
            && let Some((_, is_reached)) =
                ShardLeader::request(cluster, stream, ancestor.shard, &query).await?
        {
            return Ok(is_reached);
        }
        confirm_cut(self.context, &query).await
    }
}

/// The response to [`CutQuery`]. A yes waits until the group is synced, because a failover would otherwise repeat older records after
/// the added shard's newer ones.
pub(crate) async fn confirm_cut(context: &BrokerContext, query: &CutQuery) -> Result<bool, RequestError> {
    let stream = context
        .catalogue
        .streams()
        .get_incarnation(&query.stream, &query.incarnation);
    let Some((stream, name)) = stream.zip(SubscriptionName::new(&query.name).ok()) else {
        return Ok(false);
    };
    let shard = find_shard(&stream, ShardId(query.shard))?;
    shard.check_log()?;
    let position = shard.read_core(|core| core.groups().position(&name, Generation(query.generation)));
    if position < Some(Offset(query.cut)) {
        return Ok(false);
    }
    shard.store_groups(context.clock.now()).await?;
    Ok(true)
}
