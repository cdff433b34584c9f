//! Lists, resets and deletes the groups, named subscriptions and records of one stream, for the admin API. The leaders of its shards do the work.

use felix_admin::{
    FirstOffset, Group, JobList, JobQuery, RedriveGroup, Redriven, RepairJob, Subscription, UnfinishedJobs,
};
use felix_wire::{ErrorCode, ShardId, SubscriptionName};

use super::Node;
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    peers::requests::{
        DeleteBefore, DeleteGroup, DeleteName, DeleteRecords, ListGroups, ListJobs, ListNames, Redrive,
        RepairInShard, ResetGroup, ResetTo,
    },
    service::{
        group_names, job_list,
        leaders::{request_leaders, request_shards},
        peers::request_leader,
    },
    shards::{lookup::find_location, streams::Stream},
    subscriptions::{committed_offsets, group_admin},
};

/// Manages the readers and records of one stream.
#[derive(Clone, Copy)]
pub struct StreamAdmin<'a> {
    context: &'a BrokerContext,
    stream: &'a Stream,
}

impl Node {
    /// The stream may have its leaders on any broker.
    pub fn stream_admin<'a>(&'a self, stream: &'a Stream) -> StreamAdmin<'a> {
        StreamAdmin {
            context: &self.context,
            stream,
        }
    }
}

impl StreamAdmin<'_> {
    /// Its groups, without Kafka's. Each leader has to respond.
    pub async fn groups(self) -> Result<Vec<Group>, RequestError> {
        let request = ListGroups(self.stream.name().to_string());
        let parts = request_leaders(self.context, self.stream, &request).await?;
        Ok(group_admin::merge(parts.concat()))
    }

    /// Its named subscriptions. Each leader has to respond.
    pub async fn subscriptions(self) -> Result<Vec<Subscription>, RequestError> {
        let request = ListNames(self.stream.name().to_string());
        let parts = request_leaders(self.context, self.stream, &request).await?;
        Ok(committed_offsets::merge(parts.concat()))
    }

    /// Each leader's part of its named subscriptions and groups. Leaves out the brokers that fail.
    pub async fn reported_readers(self) -> (Vec<Subscription>, Vec<Group>) {
        let name = || self.stream.name().to_string();
        let mut subscriptions = Vec::new();
        let mut groups = Vec::new();
        for leader in self.stream.leaders() {
            let part = request_leader(self.context, leader, &ListNames(name())).await;
            subscriptions.extend(part.unwrap_or_default());
            let part = request_leader(self.context, leader, &ListGroups(name())).await;
            groups.extend(part.unwrap_or_default());
        }
        (subscriptions, groups)
    }

    /// The unfinished jobs of a group that match, from all leaders that respond. `None` if there is no such group.
    pub async fn jobs(self, name: &SubscriptionName, query: &JobQuery) -> Option<JobList> {
        job_list::search(self.context, self.stream, name, query).await
    }

    /// One page of a group's unfinished jobs in a shard that has this `leader`.
    pub async fn unfinished_jobs(
        self,
        leader: u64,
        name: &SubscriptionName,
        shard: u32,
        from: u64,
    ) -> Result<UnfinishedJobs, RequestError> {
        let request = ListJobs {
            stream: self.stream.name().to_string(),
            name: name.to_string(),
            shard,
            from,
        };
        request_leader(self.context, leader, &request).await
    }

    /// Moves a group in all shards. Fails with `TooManyMembers` if it has any.
    pub async fn reset_group(self, name: &SubscriptionName, to: ResetTo) -> Result<(), RequestError> {
        let Self { context, stream } = self;
        // All shards are checked first, so that a refused reset usually changes none.
        let groups = self.groups().await?;
        let Some(group) = groups.iter().find(|group| group.name == name.as_str()) else {
            return Err(RequestError::new(
                ErrorCode::UnknownGroup,
                "there is no such group",
            ));
        };
        if !group.members.is_empty() {
            return Err(RequestError::new(
                ErrorCode::TooManyMembers,
                "the group has members",
            ));
        }
        let request = ResetGroup {
            stream: stream.name().to_string(),
            name: name.to_string(),
            to,
        };
        let shards = request_leaders(context, stream, &request).await?;
        check_all_shards_reached(stream, shards.iter().sum())
    }

    /// Hands dead letters back to their group, in a shard that has this `leader`.
    pub async fn redrive(
        self,
        leader: u64,
        name: &SubscriptionName,
        request: RedriveGroup,
    ) -> Result<Redriven, RequestError> {
        let request = Redrive {
            stream: self.stream.name().to_string(),
            name: name.to_string(),
            request,
        };
        request_leader(self.context, leader, &request).await
    }

    /// Changes one job of a group. The inner error says why it has not.
    pub async fn repair(
        self,
        name: &SubscriptionName,
        shard: u32,
        request: RepairJob,
    ) -> Result<Result<(), String>, RequestError> {
        let request = RepairInShard {
            stream: self.stream.name().to_string(),
            name: name.to_string(),
            shard,
            request,
        };
        let leader = find_location(self.stream, ShardId(shard))?.broker;
        request_leader(self.context, leader, &request).await
    }

    /// Returns whether a shard or the catalogue knew the group.
    pub async fn delete_group(self, name: &SubscriptionName) -> Result<bool, RequestError> {
        let Self { context, stream } = self;
        let request = |up_to| DeleteGroup {
            stream: stream.name().to_string(),
            name: name.to_string(),
            up_to,
        };
        // The leader of shard 0 is asked first. It returns the highest generation to delete, so that a new group of the same name stays.
        let mut was_known = false;
        let mut up_to = u64::MAX;
        let mut reached = 0;
        for leader in stream.leaders() {
            let (knew, bound, shards) = request_leader(context, leader, &request(up_to)).await?;
            was_known |= knew;
            up_to = bound;
            reached += shards;
        }
        check_all_shards_reached(stream, reached)?;
        // If shard 0 once lost the group, other shards may have a generation above its bound.
        let is_left_over =
            |group: &Group| group.name == name.as_str() && group.shards.iter().all(|part| part.shard != 0);
        if self.groups().await?.iter().any(is_left_over) {
            request_leaders(context, stream, &request(u64::MAX)).await?;
        }
        let was_recorded = self.forget_group(name.as_str()).await?;
        Ok(was_known || was_recorded)
    }

    /// Removes the users of a deleted group's name from the catalogue. Returns whether it had any.
    pub async fn forget_group(self, name: &str) -> Result<bool, RequestError> {
        group_names::forget_if_unused(self.context, self.stream, name).await
    }

    /// Returns whether a shard knew the named subscription.
    pub async fn delete_subscription(self, name: &SubscriptionName) -> Result<bool, RequestError> {
        let Self { context, stream } = self;
        group_names::record_deletion(context, stream, name.as_str()).await?;
        let mut request = DeleteName {
            stream: stream.name().to_string(),
            name: name.to_string(),
            up_to: u64::MAX,
        };
        let mut was_known = false;
        // The leader of shard 0 is asked first. It returns the highest generation to delete, so that a new subscription of the same name stays.
        for (leader, shards) in stream.shards_by_leader() {
            let (knew, bound) = request_shards(context, stream, leader, &shards, &request).await?;
            was_known |= knew;
            request.up_to = bound;
        }
        Ok(was_known)
    }

    /// Deletes the first records of one shard.
    pub async fn delete_records(self, shard: u32, before: DeleteBefore) -> Result<FirstOffset, RequestError> {
        let request = DeleteRecords {
            stream: self.stream.name().to_string(),
            shard,
            before,
        };
        let leader = find_location(self.stream, ShardId(shard))?.broker;
        request_leader(self.context, leader, &request).await
    }
}

fn check_all_shards_reached(stream: &Stream, reached: usize) -> Result<(), RequestError> {
    if reached >= stream.shard_count() as usize {
        return Ok(());
    }
    let message = "a shard is getting another leader, so the change is incomplete; repeat it";
    Err(RequestError::new(ErrorCode::NotLeader, message))
}
