//! What brokers ask each other about share groups: where the groups are in their shards, and who may give a consumer isolated records.

use std::collections::{BTreeMap, BTreeSet};

use felix_admin::GroupKind;
use felix_broker_service::{
    RequestError,
    groups::{list_local_groups, list_share_groups},
    routing::{SHORT_TIMEOUT, Serve},
    streams::Stream,
};
use felix_wire::{ErrorCode, Offset};
use tokio::time::timeout;

use super::{Coordinator, home, report::partitions};
use crate::coordinator::requests::{LeaseIsolation, ListShareGroups, SharePosition, TranslateOffsets};

impl Coordinator {
    /// Where the shared groups with these names are, in the shards of all brokers that respond in time. Without names, it finds all
    /// that share consumers have used, without their positions.
    pub(crate) async fn share_positions(&self, names: BTreeSet<String>) -> Vec<SharePosition> {
        let request = ListShareGroups(names);
        let mut positions = request.serve(self).await.unwrap_or_default();
        if let Some(cluster) = self.context.cluster() {
            let parts = cluster.request_all(&request, SHORT_TIMEOUT).await;
            positions.extend(parts.into_iter().flatten());
        }
        positions
    }

    /// Felix's own offsets for those that Kafka's clients see, by shard. Those beyond the end of their shard are left out.
    pub async fn felix_offsets(
        &self,
        stream: &Stream,
        offsets: &BTreeMap<i32, i64>,
    ) -> Result<BTreeMap<u32, u64>, RequestError> {
        let request = TranslateOffsets {
            stream: stream.name().to_string(),
            offsets: offsets.clone().into_iter().collect(),
        };
        let mut found = BTreeMap::new();
        for leader in stream.leaders() {
            found.extend(self.request(leader, &request).await?);
        }
        if found.len() < offsets.len() {
            let message = "a shard is getting another leader; try again";
            return Err(RequestError::new(ErrorCode::NotLeader, message));
        }
        let known = found
            .into_iter()
            .filter_map(|(shard, offset)| Some((shard, offset?)));
        Ok(known.collect())
    }

    /// Whether this broker may give a member isolated records; see [`felix_kafka_protocol::share::Members::lease`]. `None` if the
    /// coordinator cannot tell.
    pub(crate) async fn lease_isolation(&self, group: &str, member: &str) -> Option<bool> {
        if self.context.cluster().is_none() {
            return Some(true);
        }
        let request = LeaseIsolation {
            group: group.to_owned(),
            member: member.to_owned(),
            broker: self.context.catalogue().streams().broker(),
        };
        let asked = async { self.request(home::leader(&self.context).await?, &request).await };
        timeout(SHORT_TIMEOUT, asked).await.ok()?.ok()?
    }
}

impl Serve<Coordinator> for ListShareGroups {
    async fn serve(&self, coordinator: &Coordinator) -> Result<Self::Response, RequestError> {
        let Self(names) = self;
        let mut positions = Vec::new();
        for stream in coordinator.context.catalogue().streams().all() {
            if names.is_empty() {
                positions.extend(list_share_groups(&stream).iter().map(|group| SharePosition {
                    group: group.to_string(),
                    stream: stream.name().to_string(),
                    ..SharePosition::default()
                }));
                continue;
            }
            let mut groups = list_local_groups(&stream);
            groups.retain(|group| group.kind == GroupKind::Shared && names.contains(&group.name));
            for partition in partitions(&stream) {
                let shard = partition.reader.id().0;
                // Acknowledgements after the last record take offsets, which Kafka's clients do not see.
                let end = partition
                    .reader
                    .offsets()
                    .map_or(u64::MAX, |offsets| offsets.end.0);
                for group in &groups {
                    let part = group.shards.iter().find(|part| part.shard == shard as usize);
                    positions.extend(part.map(|part| SharePosition {
                        group: group.name.clone(),
                        stream: stream.name().to_string(),
                        shard,
                        offset: partition.to_kafka(Offset(part.position.min(end))),
                        lag: part.lag,
                    }));
                }
            }
            tokio::task::consume_budget().await;
        }
        Ok(positions)
    }
}

impl Serve<Coordinator> for TranslateOffsets {
    async fn serve(&self, coordinator: &Coordinator) -> Result<Self::Response, RequestError> {
        let stream = coordinator.context.catalogue().streams().get(&self.stream);
        let asked = BTreeMap::from_iter(self.offsets.iter().copied());
        let mut found = Vec::new();
        for partition in stream.iter().flat_map(partitions) {
            let reader = &partition.reader;
            let Some(offset) = asked.get(&reader.id().0.cast_signed()) else {
                continue;
            };
            reader.check_log()?;
            // An offset below the base is one of a memory shard's former incarnation.
            let mut offset = partition.to_felix(*offset).unwrap_or(Offset::ZERO);
            // Kafka's clients take the control batches that retention has removed last for the beginning of the shard.
            if offset >= reader.offsets()?.start {
                offset = offset.max(reader.first_offset());
            }
            found.push((reader.id().0, (offset <= reader.tail()?).then_some(offset.0)));
        }
        Ok(found)
    }
}

impl Serve<Coordinator> for LeaseIsolation {
    async fn serve(&self, coordinator: &Coordinator) -> Result<Self::Response, RequestError> {
        let loaded = coordinator.loaded()?;
        Ok(loaded.with_share_members(|members, now, _| {
            members.lease(&self.group, &self.member, self.broker, now)
        })?)
    }
}
