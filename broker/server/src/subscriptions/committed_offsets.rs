//! The names of whole streams. Shard 0 decides whether a name exists and who holds it; each shard keeps its own position.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use felix_admin::{ShardOffset, Subscription};
use felix_log::{ShardState, start_of_offset_epoch};
use felix_wire::{Nanos, SubscriptionName};

use crate::shards::{
    shard::NamesError,
    streams::{LiveStreams, MAX_SERIES, OTHERS, Stream},
};

/// For so long [`write_positions`] waits for logs that have no room yet.
const ROOM_TIMEOUT: Duration = Duration::from_secs(3);

/// The names that this broker's shards of a stream know, in their order.
pub(crate) fn list(stream: &Stream) -> Vec<Subscription> {
    let mut reports = BTreeMap::new();
    for (shard, handle) in stream.shards() {
        handle.with_names(|names, tail| {
            for (name, position, lag) in names.list(tail) {
                let report = reports.entry(name.clone()).or_insert_with(|| Subscription {
                    name: name.to_string(),
                    ..Subscription::default()
                });
                // The offsets that a new life has skipped are no records.
                let lag = lag.saturating_sub(start_of_offset_epoch(tail).0.saturating_sub(position.0));
                report.lag += lag;
                report.shards.push(ShardOffset {
                    shard,
                    committed_offset: position.0,
                    lag,
                });
            }
        });
    }
    reports.into_values().collect()
}

/// Fails while the list would lack names, because a log is not open.
pub(crate) fn list_when_open(stream: &Stream) -> Result<Vec<Subscription>, NamesError> {
    for (_, shard) in stream.shards() {
        match shard.status().state {
            ShardState::Opening => return Err(NamesError::Opening),
            ShardState::Unreadable => return Err(NamesError::Failed),
            ShardState::Open | ShardState::Full | ShardState::Failed => {}
        }
    }
    Ok(list(stream))
}

/// Makes one list of the lists of several brokers.
pub(crate) fn merge(mut reports: Vec<Subscription>) -> Vec<Subscription> {
    reports.sort_by(|one, other| one.name.cmp(&other.name));
    reports.dedup_by(|part, whole| {
        let is_same = part.name == whole.name;
        if is_same {
            whole.lag += part.lag;
            whole.shards.append(&mut part.shards);
            whole.shards.sort_by_key(|position| position.shard);
        }
        is_same
    });
    reports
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

/// Deletes a name from this broker's shards, and says whether any had it. Shard 0 comes first: what a crash then leaves in others
/// counts for no later subscription. A name that is created again meanwhile stays, so only one that a generation `up_to` this one has
/// created is deleted. The owner of shard 0 returns that bound for the other brokers.
pub(crate) async fn delete(
    stream: &Stream,
    name: &SubscriptionName,
    mut up_to: u64,
    now: Nanos,
) -> Result<(bool, u64), NamesError> {
    let (mut known, given) = (Vec::new(), up_to);
    for (number, shard) in stream.shards() {
        shard.check_log()?;
        let (claim, tail) = shard.with_names(|names, tail| (names.claim(name), tail));
        // It may have stepped down meanwhile.
        shard.check_log()?;
        if number == 0 {
            up_to = claim.map_or(tail.0, |claim| claim.generation.0);
        }
        known.extend(
            claim
                .filter(|claim| claim.created.0 <= given)
                .map(|claim| (shard, claim)),
        );
    }
    for (shard, claim) in &known {
        shard.delete_name(name, claim.created, now).await?;
    }
    Ok((!known.is_empty(), up_to))
}

/// Gives every log the positions that it needs, in at most one control batch. What a log does not take stays due for the next call.
pub(crate) async fn write_positions(streams: &LiveStreams, now: Nanos) {
    let streams = streams.durable();
    let shards = streams
        .iter()
        .flat_map(|stream| stream.shards())
        .map(|(_, shard)| shard);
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
