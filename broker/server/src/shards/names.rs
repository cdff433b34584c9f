//! The names of whole streams. Shard 0 decides whether a name exists and who holds it; each shard keeps its own position.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use felix_wire::{Nanos, SubscriptionName};
use serde::Serialize;

use crate::shards::{
    shard::NamesError,
    streams::{LiveStreams, MAX_SERIES, OTHERS, Stream},
};

/// For so long [`write_positions`] waits for logs that have no room yet.
const ROOM_TIMEOUT: Duration = Duration::from_secs(3);

/// A name, as the admin API shows it.
#[derive(Default, Serialize)]
pub(crate) struct NameReport {
    name: String,
    lag: u64,
    shards: Vec<ShardPosition>,
}

#[derive(Serialize)]
struct ShardPosition {
    shard: usize,
    position: u64,
    lag: u64,
}

/// The names that any shard of a stream knows, in their order.
pub(crate) fn list(stream: &Stream) -> Vec<NameReport> {
    let mut reports = BTreeMap::new();
    for (shard, handle) in stream.shards().iter().enumerate() {
        handle.with_names(|names, tail| {
            for (name, position, lag) in names.list(tail) {
                let report = reports.entry(name.clone()).or_insert_with(|| NameReport {
                    name: name.to_string(),
                    ..NameReport::default()
                });
                report.lag += lag;
                report.shards.push(ShardPosition {
                    shard,
                    position: position.0,
                    lag,
                });
            }
        });
    }
    reports.into_values().collect()
}

/// One series of the metric of lags.
#[derive(Debug)]
pub(crate) struct Lag {
    pub(crate) stream: String,
    pub(crate) name: String,
    pub(crate) records: u64,
}

/// The largest lags of these streams, and all others together.
pub(crate) fn lags(streams: &LiveStreams) -> Vec<Lag> {
    let (mut lags, mut others) = (Vec::new(), None);
    for stream in streams.durable() {
        lags.extend(list(&stream).into_iter().map(|report| Lag {
            stream: stream.name().to_string(),
            name: report.name,
            records: report.lag,
        }));
        if lags.len() > MAX_SERIES {
            lags.sort_by_key(|lag| Reverse(lag.records));
            *others.get_or_insert(0) += lags.drain(MAX_SERIES..).map(|lag| lag.records).sum::<u64>();
        }
    }
    lags.extend(others.map(|records| Lag {
        stream: OTHERS.to_owned(),
        name: OTHERS.to_owned(),
        records,
    }));
    lags
}

/// Deletes a name from all shards, and says whether any had it. Shard 0 comes first: what a crash then leaves in others counts for
/// no later subscription. A name that is created again meanwhile stays.
pub(crate) async fn delete(stream: &Stream, name: &SubscriptionName, now: Nanos) -> Result<bool, NamesError> {
    let mut known = Vec::new();
    for shard in stream.shards() {
        shard.check_log()?;
        known.extend(
            shard
                .with_names(|names, _| names.claim(name))
                .map(|claim| (shard, claim)),
        );
    }
    for (shard, claim) in &known {
        shard.delete_name(name, claim.created, now).await?;
    }
    Ok(!known.is_empty())
}

/// Gives every log the positions that it needs, in at most one control batch. What a log does not take stays due for the next call.
pub(crate) async fn write_positions(streams: &LiveStreams, now: Nanos) {
    let streams = streams.durable();
    let shards = streams.iter().flat_map(|stream| stream.shards());
    // All are asked before any is waited for, so that they make room at the same time.
    let waiting: Vec<_> = shards
        .filter(|shard| matches!(shard.try_write_positions(now), Ok(false)))
        .collect();
    let deadline = tokio::time::Instant::now() + ROOM_TIMEOUT;
    for shard in waiting {
        tokio::time::timeout_at(deadline, shard.write_positions(now))
            .await
            .ok();
    }
}
