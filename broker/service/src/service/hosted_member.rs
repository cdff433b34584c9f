//! A member of a shared group on one shard that the broker runs for a client, because the client's protocol has no such members.

use std::{ops::Range, sync::Arc};

use felix_core::{Consumer, Demand, Taken};
use felix_log::ShardState;
use felix_wire::{MemberId, Offset, Outcome, Reject, Settlement, Start, Subscribe, SubscriptionName};
use tokio::sync::Notify;

use crate::{
    auth::session::Session,
    base::{request_error::RequestError, shutdown::Phase},
    context::BrokerContext,
    service::{
        dead_letters::{Discarded, discard},
        member_settings::update_backoff,
        reader::ShardReader,
    },
    shards::{
        dead_letter_queue::ShardJob,
        lookup::confirmed,
        shard::{MemberView, ShardHandle},
        size_limit::is_above_charge,
        streams::Stream,
    },
    subscriptions::groups::{self, hosted, storage},
};

/// Whom a [`HostedMember`] stands for.
pub struct MemberOptions<'a> {
    /// The group's name.
    pub group: &'a SubscriptionName,
    /// The member's id, which is the same in all shards.
    pub member: MemberId,
    /// Where the group begins if it is new.
    pub start: Start,
    /// Is notified when the group has something for a demand that stands. The members of one client may share it.
    pub woken: &'a Arc<Notify>,
}

/// Takes and settles the jobs of one group in one shard. Dropping it counts as its loss for the jobs that it holds, unless the broker stops.
pub struct HostedMember {
    context: Arc<BrokerContext>,
    stream: Arc<Stream>,
    shard: Arc<ShardHandle>,
    consumer: Consumer,
    subscribe: Subscribe,
}

impl HostedMember {
    /// Joins the group in the reader's shard, and creates it if necessary. Returns once that is stored.
    pub async fn join(
        context: &Arc<BrokerContext>,
        reader: &ShardReader,
        options: &MemberOptions<'_>,
    ) -> Result<Self, RequestError> {
        let ShardReader { stream, id, shard } = reader;
        let request = hosted::join_request(stream, *id, options.group, options.member, options.start);
        // Boxed, because a client joins many shards at once, and most joins find their group.
        Box::pin(hosted::ensure(context, stream, shard, &request)).await?;
        storage::prepare(context, shard)?;
        let now = context.session_clock.now();
        let joined = shard.host_member(&request, stream.shard_count(), options.woken, now);
        let member = Self {
            consumer: confirmed(shard, joined).await?,
            context: Arc::clone(context),
            stream: Arc::clone(stream),
            shard: Arc::clone(shard),
            subscribe: request.subscribe,
        };
        update_backoff(context, stream.name(), member.view())?;
        shard.store_groups_together(context.clock).await?;
        Ok(member)
    }

    /// The name of its group.
    pub const fn group(&self) -> &SubscriptionName {
        &self.consumer.group
    }

    /// Whether another broker may lead the shard by now, and may have confirmed jobs that are unfinished here.
    pub fn may_be_replaced(&self) -> bool {
        super::local_shard::may_be_replaced(&self.context, &self.shard)
    }

    /// Whether the volume is full, or the log is larger than its team is charged. Neither refuses the state of groups.
    pub fn is_short_of_space(&self) -> bool {
        self.shard.disk_log().is_some_and(|log| {
            log.state() == ShardState::Full || is_above_charge(&self.stream.spec(), log.size())
        })
    }

    /// Fails if the member has ended.
    pub fn check(&self) -> Result<(), RequestError> {
        Ok(self.view().apply(|groups, own| groups.settle(own, &[]))?)
    }

    /// See [`felix_core::GroupAccess::take`].
    pub fn take(&self, demand: Demand) -> Result<Taken, RequestError> {
        let progress = self.view().progress(0);
        Ok(self
            .view()
            .apply(|groups, own| groups.take(own, demand, progress))?)
    }

    /// See [`felix_core::GroupAccess::has_isolated`]. A member that has ended sees none.
    pub fn has_isolated(&self) -> bool {
        self.view()
            .apply(|groups, own| groups.has_isolated(own))
            .unwrap_or(false)
    }

    /// See [`felix_core::GroupAccess::withdraw`].
    pub fn withdraw(&self) -> Result<(), RequestError> {
        Ok(self.view().apply(|groups, own| groups.withdraw(own))?)
    }

    /// Reads the log where a take has asked for that. Returns false if nothing can be read yet.
    pub async fn read_log(&self, from: Offset) -> Result<bool, RequestError> {
        Box::pin(groups::read_log(
            &self.context,
            self.view(),
            &self.subscribe,
            from,
        ))
        .await
    }

    /// Gives all these jobs the same outcome. After a nack, they wait for the backoff.
    pub fn settle(&self, outcome: Outcome, jobs: &[Range<Offset>]) -> Result<(), RequestError> {
        if jobs.is_empty() {
            return Ok(());
        }
        if outcome == Outcome::Nack {
            update_backoff(&self.context, self.stream.name(), self.view())?;
        }
        let settlements = Vec::from_iter(jobs.iter().map(|offsets| Settlement {
            outcome,
            from: offsets.start,
            count: u32::try_from(offsets.start.distance_to(offsets.end)).unwrap_or(u32::MAX),
            delay_ms: None,
        }));
        Ok(self
            .view()
            .apply(|groups, own| groups.settle(own, &settlements))?)
    }

    /// See [`felix_core::GroupAccess::lose`].
    pub fn lose(&self, offsets: Range<Offset>) -> Result<(), RequestError> {
        Ok(self.view().apply(|groups, own| groups.lose(own, offsets))?)
    }

    /// Makes a job a dead letter, or gives it up if the group has no stream for those.
    pub fn reject(&self, session: &Session, reject: Reject) -> Result<Discarded, RequestError> {
        let Some(found) = self
            .view()
            .apply(|groups, own| groups.reject(own, reject.offset))?
        else {
            return Ok(Discarded::Unchanged);
        };
        let job = ShardJob {
            stream: Arc::clone(&self.stream),
            shard_id: self.subscribe.shard,
            shard: Arc::clone(&self.shard),
            group: self.consumer.group.clone(),
            found,
        };
        discard(&self.context, session, job, reject)
    }

    /// Waits until no crash can undo what the member has settled.
    pub async fn store(&self) -> Result<(), RequestError> {
        Ok(self.shard.store_groups_together(self.context.clock).await?)
    }

    /// Gives back the jobs that the member holds, so that its end is no loss for them.
    pub fn leave(&self) {
        // This fails only if the member has ended already.
        self.view().apply(|groups, own| groups.leave(own)).ok();
    }

    fn view(&self) -> MemberView<'_> {
        MemberView {
            shard: &self.shard,
            consumer: &self.consumer,
            clock: &self.context.session_clock,
        }
    }
}

impl Drop for HostedMember {
    fn drop(&mut self) {
        if self.context.stopping.has_reached(Phase::Leaving) {
            self.leave();
        }
        self.view().disconnect();
    }
}
