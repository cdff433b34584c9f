//! Kafka's groups as the admin API and the metrics show them: under each stream that they read, with a prefix to their name.
//!
//! The coordinator has the committed offsets, and asks the other brokers where their shards end.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use felix_admin::{Group, GroupKind, GroupShard, KAFKA_GROUP_PREFIX};
use felix_broker_service::{
    BrokerContext, RequestError,
    read::{ShardReader, near_jumps},
    routing::{SHORT_TIMEOUT, Serve},
    streams::Stream,
};
use felix_kafka_protocol::{ErrorCode, groups::stored::Key, transactions::State};
use felix_wire::Offset;

use super::{Coordinator, CoordinatorState, home};
use crate::{
    coordinator::requests::{Bounds, ListBounds, ListKafkaGroups},
    partition::Partition,
};

/// The shards that this broker leads, as partitions.
pub(super) fn partitions(stream: &Arc<Stream>) -> impl Iterator<Item = Partition> {
    ShardReader::all_of(stream).map(|reader| Partition { reader })
}

/// The bounds of this broker's shards of one stream, or of all.
pub(super) fn bounds(context: &BrokerContext, stream: Option<&str>) -> Vec<Bounds> {
    let live = context.catalogue().streams();
    let streams = stream.map_or_else(|| live.all(), |name| Vec::from_iter(live.get(name)));
    let of = |partition: Partition| {
        partition.reader.check_log().ok()?;
        let offsets = partition.reader.offsets().ok()?;
        let (earlier, last) = partition.reader.split_at_jumps(offsets);
        let to_kafka = |range: Range<Offset>| partition.to_kafka(range.start)..partition.to_kafka(range.end);
        Some(Bounds {
            stream: partition.reader.stream().name().to_string(),
            shard: partition.reader.id().0 as usize,
            offsets: to_kafka(last),
            earlier: earlier.into_iter().map(to_kafka).collect(),
        })
    };
    streams.iter().flat_map(partitions).filter_map(of).collect()
}

impl Coordinator {
    /// The groups of a stream, from whichever broker coordinates them.
    pub async fn groups(&self, stream: &Stream) -> Result<Vec<Group>, RequestError> {
        if !home::exists(&self.context) {
            return Ok(Vec::new());
        }
        let request = ListKafkaGroups(stream.name().to_string());
        self.request(home::leader(&self.context).await?, &request).await
    }

    /// The groups by stream, if this broker coordinates them. A shard without bounds is left out, like one of Felix's groups whose
    /// leader is down.
    pub fn groups_for_metrics(&self, of_peers: Vec<Bounds>) -> BTreeMap<String, Vec<Group>> {
        let report = |loaded: Arc<CoordinatorState>| self.report(&loaded, None, of_peers);
        self.loaded().and_then(report).unwrap_or_default()
    }

    /// The bounds that the other brokers send in time; none unless this broker coordinates the groups.
    pub async fn bounds_of_peers(&self, stream: Option<&str>) -> Vec<Bounds> {
        let (Some(cluster), Ok(_)) = (self.context.cluster(), self.loaded()) else {
            return Vec::new();
        };
        let request = ListBounds(stream.map(str::to_owned));
        let parts = cluster.request_all(&request, SHORT_TIMEOUT).await;
        parts.into_iter().flatten().collect()
    }

    fn report(
        &self,
        loaded: &CoordinatorState,
        stream: Option<&str>,
        mut all: Vec<Bounds>,
    ) -> Result<BTreeMap<String, Vec<Group>>, ErrorCode> {
        all.extend(bounds(&self.context, stream));
        let bounds = BTreeMap::from_iter(all.iter().map(|each| ((&*each.stream, each.shard), each)));
        let catalogue = self.context.catalogue().current();
        let is_shown =
            |topic: &str| stream.is_none_or(|name| name == topic) && catalogue.streams().contains_key(topic);
        let mut streams = BTreeMap::<_, Vec<_>>::new();
        for group_id in loaded.group_ids()? {
            let mut parts = loaded.with_groups(|groups, _| {
                let subscriptions = groups
                    .get(&group_id)
                    .into_iter()
                    .flat_map(|group| group.subscriptions());
                let mut parts = BTreeMap::<_, Group>::new();
                for (member, topic) in subscriptions.filter(|(_, topic)| is_shown(topic)) {
                    parts
                        .entry(topic.to_owned())
                        .or_default()
                        .members
                        .insert(member.to_owned());
                }
                parts
            })?;
            let prefix = stream.map_or_else(
                || Key::of_group(&group_id),
                |topic| Key::of_topic(&group_id, topic),
            );
            let offsets = loaded.offsets(&prefix)?;
            for (topic, partition, committed) in offsets.into_iter().filter(|(topic, ..)| is_shown(topic)) {
                let shard = partition.cast_unsigned() as usize;
                let known = bounds.get(&(&*topic, shard)).copied();
                // A backup takes the list of one stream, which must have each commit. Metrics must not show a lag that is unknown.
                let is_listed = known.is_some() || stream.is_some();
                let described = describe(shard, committed.offset, known).filter(|_| is_listed);
                parts.entry(topic).or_default().shards.extend(described);
            }
            for (topic, part) in parts {
                streams.entry(topic).or_default().push(Group {
                    name: format!("{KAFKA_GROUP_PREFIX}{group_id}"),
                    kind: GroupKind::Kafka,
                    lag: part.shards.iter().map(|shard| shard.lag).sum(),
                    ..part
                });
            }
        }
        Ok(streams)
    }
}

impl Serve<Coordinator> for ListKafkaGroups {
    async fn serve(&self, coordinator: &Coordinator) -> Result<Self::Response, RequestError> {
        let loaded = coordinator.loaded()?;
        near_jumps::search(&coordinator.context, Some(&self.0)).await;
        let of_peers = coordinator.bounds_of_peers(Some(&self.0)).await;
        loaded.cover_added_partitions()?;
        let mut groups = coordinator.report(&loaded, Some(&self.0), of_peers)?;
        // A commit that is not synced may still become an abort. A backup with its offsets would then lack their results.
        let committing = loaded.describe_transactions(|_, state| state == State::PrepareCommit)?;
        if !committing.is_empty() && !groups.is_empty() {
            loaded.confirm().await?;
        }
        let mut groups = groups.remove(&self.0).unwrap_or_default();
        if !coordinator.context.catalogue().current().teams().teams.is_empty() {
            for group in &mut groups {
                let group_id = &group.name[KAFKA_GROUP_PREFIX.len()..];
                group.namespace = loaded.namespace_of_group(group_id, &self.0)?;
            }
        }
        Ok(groups)
    }
}

/// `None` for a negative offset, which stands for no commit. Without `bounds`, the lag is 0.
fn describe(shard: usize, committed: i64, bounds: Option<&Bounds>) -> Option<GroupShard> {
    let unread = |range: &Range<i64>| u64::try_from(range.end - committed.max(range.start)).unwrap_or(0);
    let lag = |bounds: &Bounds| bounds.earlier.iter().chain([&bounds.offsets]).map(unread).sum();
    Some(GroupShard {
        shard,
        position: committed.try_into().ok()?,
        lag: bounds.map_or(0, lag),
        ..GroupShard::default()
    })
}
