//! What the admin API says about the volume and about what shards keep.

use std::{collections::BTreeMap, sync::Arc};

use felix_log::{Reader, ShardState};
use felix_wire::Nanos;
use serde::{Deserialize, Serialize};

use super::peers::ask_others;
use crate::{
    admin::context::AdminContext,
    peers::protocol::AdminRequest,
    shards::{
        shard::ShardHandle,
        storage_report::StorageReport,
        streams::{LiveStreams, Stream},
    },
};

/// What is wrong with logs. `Shards` is a count for the broker, and a list of numbers for a stream.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct StorageView<Shards> {
    full: bool,
    failed_shards: Shards,
    unreadable_shards: Shards,
    damaged_shards: Shards,
}

impl StorageView<u64> {
    /// `None` if the broker has never had a durable stream.
    pub(super) fn of_broker(streams: &LiveStreams) -> Option<Self> {
        streams.storage().volume()?;
        let report = StorageReport::of(streams);
        Some(Self {
            full: report.is_full,
            failed_shards: report.shards_that_are(ShardState::Failed),
            unreadable_shards: report.shards_that_are(ShardState::Unreadable),
            damaged_shards: report.damaged_shards,
        })
    }
}

/// The streams with whose logs something is wrong.
#[derive(Serialize, Deserialize)]
pub(crate) struct Troubles(BTreeMap<String, StorageView<Vec<usize>>>);

impl Troubles {
    /// Looks at this broker's shards of `only` one stream, or of all.
    pub(super) fn here(streams: &LiveStreams, only: Option<&str>) -> Self {
        let is_full = streams.storage().is_full();
        let mut troubles = BTreeMap::new();
        for stream in only.map_or_else(|| streams.durable(), |name| Vec::from_iter(streams.get(name))) {
            let mut view = StorageView::<Vec<usize>>::default();
            for (number, status) in stream.stored() {
                view.full |= is_full || status.state == ShardState::Full;
                view.failed_shards
                    .extend((status.state == ShardState::Failed).then_some(number));
                view.unreadable_shards
                    .extend((status.state == ShardState::Unreadable).then_some(number));
                view.damaged_shards
                    .extend((!status.damaged.is_empty()).then_some(number));
            }
            if view != StorageView::default() {
                troubles.insert(stream.name().to_string(), view);
            }
        }
        Self(troubles)
    }

    /// Does the same on all brokers that answer.
    pub(super) async fn everywhere(broker: &AdminContext, only: Option<&str>) -> Self {
        let others: Vec<Self> = ask_others(broker, AdminRequest::Troubles(only.map(str::to_owned))).await;
        let mut all = Self::here(broker.catalogue.streams(), only);
        for (name, part) in others.into_iter().flat_map(|other| other.0) {
            let whole = all.0.entry(name).or_default();
            whole.full |= part.full;
            for (shards, more) in [
                (&mut whole.failed_shards, part.failed_shards),
                (&mut whole.unreadable_shards, part.unreadable_shards),
                (&mut whole.damaged_shards, part.damaged_shards),
            ] {
                shards.extend(more);
                shards.sort_unstable();
                shards.dedup();
            }
        }
        all
    }

    pub(super) fn take(&mut self, stream: &str) -> StorageView<Vec<usize>> {
        self.0.remove(stream).unwrap_or_default()
    }
}

/// The shards of a stream.
#[derive(Serialize, Deserialize)]
pub(crate) struct ShardsView {
    shards: Vec<ShardView>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ShardView {
    shard: usize,
    state: String,
    #[serde(flatten, skip_deserializing)]
    place: Option<PlaceView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<String>,
    first_offset: u64,
    next_offset: u64,
    bytes: u64,
    /// When it was stored: RFC 3339, UTC.
    oldest_record: Option<String>,
    damaged: Vec<RangeView>,
}

#[derive(Serialize, Deserialize)]
struct RangeView {
    from: u64,
    to: u64,
}

/// Where a shard of a cluster is.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PlaceView {
    leader: Option<String>,
    leader_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    preferred_leader: Option<String>,
    copies: Vec<String>,
    moving: bool,
    incarnation: String,
}

impl PlaceView {
    /// One for each shard. `None` without peers, or if the stream was deleted meanwhile.
    fn all(broker: &AdminContext, stream: &Stream) -> Option<Vec<Self>> {
        let (cluster, catalogue) = (broker.cluster.as_ref()?, broker.catalogue.current());
        let entry = catalogue.streams().get(stream.name().as_str())?;
        let contact = |key| catalogue.members().get(&key).map(|member| &member.contact);
        let id = |key| contact(key).map(|contact| contact.id.clone());
        let places = entry
            .shards
            .iter()
            .zip(cluster.leaders_of(entry))
            .map(|(shard, leader)| Self {
                leader: leader.and_then(id),
                leader_name: leader.and_then(contact).map(|contact| contact.name.clone()),
                preferred_leader: shard.replicas.as_ref().and_then(|_| id(shard.broker)),
                copies: shard.holders().filter_map(id).collect(),
                moving: shard.is_moving(),
                incarnation: stream.incarnation_of(shard.incarnation_version).to_string(),
            });
        Some(places.collect())
    }
}

impl ShardsView {
    /// All shards. One is `waiting` if its broker does not tell of it.
    pub(super) async fn of(broker: &AdminContext, stream: &Stream) -> Self {
        let mut parts: Vec<Self> = ask_others(broker, AdminRequest::Shards(stream.name().to_string())).await;
        parts.push(Self::here(broker, stream).await);
        let mut told: BTreeMap<_, _> = parts
            .into_iter()
            .flat_map(|part| part.shards)
            .map(|view| (view.shard, view))
            .collect();
        let mut places = PlaceView::all(broker, stream).into_iter().flatten();
        let shards = (0..stream.shard_count()).map(|number| {
            let shard = number as usize;
            let waiting = || ShardView {
                shard,
                state: "waiting".to_owned(),
                ..ShardView::default()
            };
            ShardView {
                place: places.next(),
                ..told.remove(&shard).unwrap_or_else(waiting)
            }
        });
        Self {
            shards: shards.collect(),
        }
    }

    /// The shards of this broker.
    pub(super) async fn here(broker: &AdminContext, stream: &Stream) -> Self {
        let mut shards = Vec::new();
        for (number, shard) in stream.shards() {
            let oldest = oldest_time(broker, &shard)
                .await
                .and_then(|time| jiff::Timestamp::from_nanosecond(time.0.into()).ok());
            let status = shard.status();
            shards.push(ShardView {
                shard: number,
                state: status.state.name().to_owned(),
                place: None,
                failure: status.failure.or(status.stall_reason),
                first_offset: status.offsets.start.0,
                next_offset: status.offsets.end.0,
                bytes: status.bytes,
                oldest_record: oldest.map(|time| time.to_string()),
                damaged: status
                    .damaged
                    .iter()
                    .map(|range| RangeView {
                        from: range.start.0,
                        to: range.end.0,
                    })
                    .collect(),
            });
        }
        Self { shards }
    }
}

/// `None` if there is no record, or if the disk does not give it. The rest of the answer is needed most then.
async fn oldest_time(broker: &AdminContext, shard: &ShardHandle) -> Option<Nanos> {
    let Some(log) = shard.disk_log() else {
        return shard.oldest_time_in_ring();
    };
    let mut reader = Reader::new(Arc::clone(log));
    broker
        .disk_reads
        .search(move || reader.oldest_time())
        .await
        .ok()?
}
