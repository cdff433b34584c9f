//! Collects which logs are full, failed, unreadable or damaged, for the field `storage` of a broker and of a stream.

use felix_admin::Storage;
use felix_log::ShardState;

use super::peers::request_all_peers;
use crate::{
    context::BrokerContext,
    peers::requests::{CheckLogs, UnhealthyLogs},
    shards::{storage_report::StorageReport, streams::LiveStreams},
};

/// `None` if the broker has never had a durable stream.
pub(crate) fn of_broker(streams: &LiveStreams) -> Option<Storage<u64>> {
    streams.storage().volume()?;
    let report = StorageReport::of(streams);
    Some(Storage {
        full: report.is_full,
        failed_shards: report.shards_that_are(ShardState::Failed),
        unreadable_shards: report.shards_that_are(ShardState::Unreadable),
        damaged_shards: report.damaged_shards,
        full_shards: 0,
    })
}

/// The stream that takes most of this broker's volume.
pub(crate) fn largest_stream(streams: &LiveStreams) -> Option<String> {
    let sizes = streams.durable().into_iter().map(|stream| {
        let mut bytes = 0;
        for (_, status) in stream.stored() {
            bytes += status.bytes;
        }
        (bytes, stream.name().to_string())
    });
    sizes.max().map(|(_, name)| name)
}

/// Checks this broker's shards of `only` one stream, or of all streams.
pub(super) fn local(context: &BrokerContext, CheckLogs(only): &CheckLogs) -> UnhealthyLogs {
    let streams = context.catalogue.streams();
    let is_full = streams.storage().is_full();
    let mut health = UnhealthyLogs::new();
    for stream in only
        .as_ref()
        .map_or_else(|| streams.durable(), |name| Vec::from_iter(streams.get(name)))
    {
        let mut view = Storage::<Vec<usize>>::default();
        for (number, status) in stream.stored() {
            view.full |= is_full || status.state == ShardState::Full;
            view.failed_shards
                .extend((status.state == ShardState::Failed).then_some(number));
            view.unreadable_shards
                .extend((status.state == ShardState::Unreadable).then_some(number));
            view.damaged_shards
                .extend((!status.damaged.is_empty()).then_some(number));
        }
        for (number, shard) in stream.shards() {
            view.full_shards
                .extend(shard.has_reached_max_bytes().then_some(number));
        }
        if view != Storage::default() {
            health.insert(stream.name().to_string(), view);
        }
    }
    health
}

/// Merges the results of this broker and of all peers that respond.
pub async fn collect(context: &BrokerContext, only: Option<&str>) -> UnhealthyLogs {
    let request = CheckLogs(only.map(str::to_owned));
    let others = request_all_peers(context, &request).await;
    let mut all = local(context, &request);
    for (name, part) in others.into_iter().flatten() {
        let whole = all.entry(name).or_default();
        whole.full |= part.full;
        for (shards, more) in [
            (&mut whole.failed_shards, part.failed_shards),
            (&mut whole.unreadable_shards, part.unreadable_shards),
            (&mut whole.damaged_shards, part.damaged_shards),
            (&mut whole.full_shards, part.full_shards),
        ] {
            shards.extend(more);
            shards.sort_unstable();
            shards.dedup();
        }
    }
    all
}
