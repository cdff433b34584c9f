//! Keeps the order of an ordered group across a growth. An added shard dispatches nothing until the group has reached the cut in each
//! of the shard's ancestors.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use felix_wire::{Generation, Offset, Parent, ShardId, SubscriptionName};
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
}

impl<'a> AncestorWait<'a> {
    /// Has to be called before the member's first frame is read. `None` if the group need not wait.
    pub(crate) fn begin(
        context: &'a BrokerContext,
        stream: &Arc<Stream>,
        shard: ShardId,
        membership: &'a Membership<'a>,
    ) -> Result<Option<Self>, RequestError> {
        let waits = stream.growths().has_parent(shard)
            && membership.apply(|groups, own| groups.wait_for_ancestors(own))?;
        Ok(waits.then(|| Self {
            context,
            stream: Arc::downgrade(stream),
            shard,
            membership,
        }))
    }

    /// Asks the ancestors until the group may go on.
    pub(crate) async fn run(self) -> Result<(), RequestError> {
        let mut pause = FIRST_PAUSE;
        while !self.is_over().await? {
            time::sleep(pause).await;
            pause = LONGEST_PAUSE.min(2 * pause);
        }
        Ok(self
            .membership
            .apply(|groups, own| groups.end_wait_for_ancestors(own))?)
    }

    async fn is_over(&self) -> Result<bool, Ended> {
        let stream = self.stream.upgrade().ok_or(Ended::Incarnation)?;
        let ancestors = Vec::from_iter(stream.growths().all().ancestors(self.shard));
        for ancestor in ancestors {
            // An ancestor that is unavailable is asked again.
            if !self.ask(&stream, ancestor).await.unwrap_or(false) {
                return Ok(false);
            }
        }
        Ok(true)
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
    if shard.group_position(&name, Generation(query.generation)) < Some(Offset(query.cut)) {
        return Ok(false);
    }
    shard.store_groups(context.clock.now()).await?;
    Ok(true)
}
