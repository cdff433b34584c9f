//! Resets, restores and deletes Kafka's groups for the admin API. Each concerns only a group's offsets in one stream.

use felix_broker_service::{
    RequestError,
    routing::{Serve, requests::ResetTo},
    streams::Stream,
};
use felix_kafka_protocol::{
    ErrorCode,
    groups::{check_group_id, stored::Key},
    messages::member::Membership,
};
use felix_wire::{Nanos, Start};

use super::{Coordinator, home, report::partitions, state::without_metadata};
use crate::coordinator::requests::{DeleteOffsets, FindOffsets, ResetOffsets, RestoreOffsets, ShardOffsets};

impl Coordinator {
    /// Moves a group without members to where a new subscription would begin, in all shards or in none.
    pub async fn reset(&self, stream: &Stream, group: &str, to: ResetTo) -> Result<(), RequestError> {
        let coordinator = self.find_for(group).await?;
        let find = FindOffsets {
            stream: stream.name().to_string(),
            to,
        };
        let mut offsets = ShardOffsets::new();
        for leader in stream.leaders() {
            offsets.extend(self.request(leader, &find).await?);
        }
        offsets.sort_unstable();
        if !offsets
            .iter()
            .map(|(shard, _)| shard.cast_unsigned())
            .eq(0..stream.shard_count())
        {
            let message = "a shard is getting another leader; try again";
            return Err(RequestError::new(felix_wire::ErrorCode::NotLeader, message));
        }
        let request = ResetOffsets {
            stream: find.stream,
            group: group.to_owned(),
            offsets,
        };
        self.request(coordinator, &request).await
    }

    /// Deletes the offsets of a group in a stream that none of its members subscribes to.
    pub async fn delete(&self, stream: &Stream, group: &str) -> Result<(), RequestError> {
        let coordinator = self.find_for(group).await?;
        let stream = stream.name().to_string();
        let group = group.to_owned();
        self.request(coordinator, &DeleteOffsets { stream, group }).await
    }

    /// Commits an offset for each shard of a stream that is being restored. A negative offset stands for no commit.
    pub async fn restore(&self, request: &RestoreOffsets) -> Result<(), RequestError> {
        if !home::exists(&self.context) {
            home::create(&self.context).await?;
        }
        self.request(self.find_for(&request.group).await?, request).await
    }

    async fn find_for(&self, group: &str) -> Result<u64, RequestError> {
        check_group_id(group)?;
        if !home::exists(&self.context) {
            return Err(ErrorCode::GroupIdNotFound.into());
        }
        home::leader(&self.context).await
    }
}

impl Serve<Coordinator> for FindOffsets {
    async fn serve(&self, coordinator: &Coordinator) -> Result<Self::Response, RequestError> {
        let stream = coordinator.context.catalogue().streams().get(&self.stream);
        let mut found = ShardOffsets::new();
        for partition in Vec::from_iter(stream.iter().flat_map(partitions)) {
            partition.reader.check_log()?;
            let offsets = partition.reader.offsets()?;
            let offset = match self.to {
                ResetTo::Earliest => offsets.start,
                ResetTo::Latest => partition.reader.last_boundary()?,
                ResetTo::Time(time) => {
                    partition
                        .reader
                        .cursor(&coordinator.context, Start::Time(Nanos(time)), None)
                        .await?
                        .1
                }
            };
            let offset = offset.clamp(offsets.start, offsets.end);
            found.push((partition.reader.id().0.cast_signed(), partition.to_kafka(offset)));
        }
        Ok(found)
    }
}

impl Serve<Coordinator> for ResetOffsets {
    async fn serve(&self, coordinator: &Coordinator) -> Result<Self::Response, RequestError> {
        let loaded = coordinator.loaded()?;
        let exists = loaded.with_groups(|groups, _| groups.get(&self.group).is_some())?;
        if !exists {
            return Err(ErrorCode::GroupIdNotFound.into());
        }
        // The commit of a client that is no member is refused while the group has any.
        let outsider = Membership {
            group_id: self.group.clone(),
            generation: -1,
            ..Membership::default()
        };
        let commits = without_metadata(&self.stream, self.offsets.iter().copied());
        Ok(loaded.commit(&outsider, None, &commits).await?)
    }
}

impl Serve<Coordinator> for RestoreOffsets {
    async fn serve(&self, coordinator: &Coordinator) -> Result<Self::Response, RequestError> {
        let offsets = (0..).zip(self.offsets.iter().copied());
        let commits = without_metadata(&self.restore.name, offsets.filter(|(_, offset)| *offset >= 0));
        Ok(coordinator
            .loaded()?
            .restore(&self.restore, &self.group, &commits)
            .await?)
    }
}

impl Serve<Coordinator> for DeleteOffsets {
    async fn serve(&self, coordinator: &Coordinator) -> Result<Self::Response, RequestError> {
        let loaded = coordinator.loaded()?;
        let prefix = Key::of_topic(&self.group, &self.stream);
        let has_offsets = !loaded.offsets(&prefix)?.is_empty();
        let deleted = loaded.delete(&self.group, std::slice::from_ref(&prefix), |group, _| {
            if group.has_opaque_members() || group.topics().contains(self.stream.as_str()) {
                return Err(ErrorCode::GroupSubscribedToTopic);
            }
            if !has_offsets {
                return Err(ErrorCode::GroupIdNotFound);
            }
            Ok(())
        });
        Ok(deleted.await?)
    }
}
