//! What the admin API says about the volume and about what shards keep.

use std::sync::Arc;

use felix_log::{Reader, ShardState, Status};
use felix_wire::{Nanos, StreamClass, StreamName};
use serde::Serialize;

use crate::{
    process::broker::Broker,
    shards::{
        shard::ShardHandle,
        storage_report::StorageReport,
        streams::{LiveStreams, Stream},
    },
};

/// What is wrong with logs. `Shards` is a count for the broker, and a list of numbers for a stream.
#[derive(Serialize)]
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

impl StorageView<Vec<usize>> {
    /// `None` unless the stream is durable.
    pub(super) fn of_stream(streams: &LiveStreams, name: &str) -> Option<Self> {
        let stream = streams
            .get(&StreamName::new(name).ok()?)
            .filter(|stream| stream.class() == StreamClass::Durable)?;
        let shards: Vec<Status> = stream.shards().iter().map(|shard| shard.status()).collect();
        let numbers = |wanted: fn(&Status) -> bool| {
            (0..shards.len())
                .filter(|number| wanted(&shards[*number]))
                .collect()
        };
        Some(Self {
            full: shards.iter().any(|shard| shard.state == ShardState::Full) || streams.storage().is_full(),
            failed_shards: numbers(|shard| shard.state == ShardState::Failed),
            unreadable_shards: numbers(|shard| shard.state == ShardState::Unreadable),
            damaged_shards: numbers(|shard| !shard.damaged.is_empty()),
        })
    }
}

/// The shards of a stream.
#[derive(Serialize)]
pub(super) struct ShardsView {
    shards: Vec<ShardView>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ShardView {
    shard: usize,
    state: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<String>,
    first_offset: u64,
    next_offset: u64,
    bytes: u64,
    /// When it was stored: RFC 3339, UTC.
    oldest_record: Option<String>,
    damaged: Vec<RangeView>,
}

#[derive(Serialize)]
struct RangeView {
    from: u64,
    to: u64,
}

impl ShardsView {
    pub(super) async fn of(broker: &Broker, stream: &Stream) -> Self {
        let mut shards = Vec::new();
        for (number, shard) in stream.shards().iter().enumerate() {
            let oldest = oldest_time(broker, shard)
                .await
                .and_then(|time| jiff::Timestamp::from_nanosecond(time.0.into()).ok());
            let status = shard.status();
            shards.push(ShardView {
                shard: number,
                state: status.state.name(),
                failure: status.failure,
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
async fn oldest_time(broker: &Broker, shard: &ShardHandle) -> Option<Nanos> {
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
