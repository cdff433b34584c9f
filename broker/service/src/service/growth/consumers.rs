//! Gives added shards the groups and named subscriptions of their stream. A consumer does that itself when it opens the shard. But
//! the lag of a stopped one would leave the shard out, so neither an alert nor an autoscaler would see those records.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use felix_core::Claim;
use felix_wire::{Generation, Offset, ShardId, SubscriptionName};
use tokio::time;

use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    peers::requests::{ListGroups, ListNames, ListTraces, Trace},
    service::{
        leaders::request_shards,
        peers::{Serve, request_leader},
    },
    shards::{lookup::find_location, shard::ShardHandle, streams::Stream},
    subscriptions::{groups, name_recovery},
};

/// The interval at which a broker looks for added shards that it has begun to lead.
const INTERVAL: Duration = Duration::from_secs(1);

/// Never returns.
pub(super) async fn run(context: &BrokerContext) {
    let mut done = BTreeSet::new();
    loop {
        time::sleep(INTERVAL).await;
        let done_before = std::mem::take(&mut done);
        for stream in context.catalogue.streams().all() {
            let growths = stream.growths().all();
            if growths.0.is_empty() || !growths.is_complete() {
                continue;
            }
            for (number, shard) in stream.shards() {
                let number = ShardId(number as u32);
                let growth = growths.0.iter().rfind(|growth| growth.from <= number.0);
                // The former shards of a memory stream begin anew too.
                if growth.is_none() && shard.disk_log().is_some() {
                    continue;
                }
                let added = AddedShard {
                    context,
                    stream: &stream,
                    number,
                    shard,
                    first_cut: growth.and_then(|growth| *growth.cuts.first()?),
                };
                let key = (stream.incarnation(), number);
                if done_before.contains(&key) || added.add_consumers().await.is_ok() {
                    done.insert(key);
                }
            }
        }
    }
}

struct AddedShard<'a> {
    context: &'a BrokerContext,
    stream: &'a Stream,
    number: ShardId,
    shard: Arc<ShardHandle>,
    /// The cut of shard 0 in the growth that has added this one.
    first_cut: Option<Offset>,
}

impl AddedShard<'_> {
    async fn add_consumers(&self) -> Result<(), RequestError> {
        let Self { context, stream, .. } = *self;
        let has_log = self.shard.disk_log().is_some();
        if has_log {
            self.shard.check_log()?;
        }
        let leader = find_location(stream, ShardId(0))?.broker;
        let list_groups = ListGroups(stream.name().to_string());
        for group in request_shards(context, stream, leader, &[ShardId(0)], &list_groups).await? {
            if let Ok(name) = SubscriptionName::new(&group.name) {
                groups::extend_to(context, stream, self.number, &self.shard, &name).await?;
            }
        }
        if !has_log {
            return Ok(());
        }
        let list_names = ListNames(stream.name().to_string());
        for named in request_shards(context, stream, leader, &[ShardId(0)], &list_names).await? {
            if let Ok(name) = SubscriptionName::new(&named.name) {
                self.add_name(leader, &name).await?;
            }
        }
        Ok(())
    }

    /// `leader` is that of shard 0.
    async fn add_name(&self, leader: u64, name: &SubscriptionName) -> Result<(), RequestError> {
        let Self { context, stream, .. } = *self;
        if self
            .shard
            .with_named_subscriptions(|names, _| names.claim(name))
            .is_some()
        {
            return Ok(());
        }
        let request = ListTraces {
            stream: stream.name().to_string(),
            incarnation: stream.incarnation().to_string(),
            name: name.to_string(),
        };
        let traces = request_leader(context, leader, &request).await?;
        let Some(&Trace::Held { created, generation }) = traces.get(&0) else {
            return Ok(());
        };
        // Generations are offsets of shard 0. A name that is newer than the growth begins where its subscriber asks.
        if self.first_cut.is_some_and(|cut| created > cut.0) {
            return Ok(());
        }
        let claim = Claim {
            created: Generation(created),
            generation: Generation(generation),
        };
        let claimed = self
            .shard
            .claim_subscription(name, claim, Offset::ZERO.into(), context.clock.now());
        Ok(claimed.await?)
    }
}

impl Serve<BrokerContext> for ListTraces {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        Ok(name_recovery::traces(context, self))
    }
}
