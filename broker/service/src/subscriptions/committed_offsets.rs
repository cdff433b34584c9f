//! Named subscriptions across the shards of a stream: lists them with their committed offsets and lag, deletes them, and writes
//! committed offsets to the logs. Shard 0 decides whether a name exists and who holds it; each shard keeps its own committed
//! offset.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use felix_admin::{ShardOffset, Subscription};
use felix_log::ShardState;
use felix_wire::{Nanos, SubscriptionName};

use crate::shards::{
    shard::ControlStateError,
    streams::{LiveStreams, MAX_SERIES, OTHERS, Stream},
};

/// Timeout for logs that cannot accept a control batch yet.
const SPACE_TIMEOUT: Duration = Duration::from_secs(3);

/// The named subscriptions that this broker's shards of a stream know, sorted by name.
pub(crate) fn list(stream: &Stream) -> Vec<Subscription> {
    let mut reports = BTreeMap::new();
    for (shard, handle) in stream.shards() {
        let jumps = handle.jumps_for_lags();
        let listed = handle.with_named_subscriptions(|names, tail| {
            let listed = names.list(tail);
            Vec::from_iter(listed.map(|(name, position, lag)| (name.clone(), position..position.plus(lag))))
        });
        for (name, unread) in listed {
            let report = reports.entry(name.clone()).or_insert_with(|| Subscription {
                name: name.to_string(),
                ..Subscription::default()
            });
            let committed_offset = unread.start.0;
            // The two may count the same offsets.
            let offsets = unread.start.distance_to(unread.end);
            let acknowledgements = handle.read_core(|core| core.share_group_offsets(unread.clone()));
            let without_acknowledgements = offsets.saturating_sub(acknowledgements);
            let lag = jumps.records_in(unread).min(without_acknowledgements);
            report.lag += lag;
            report.shards.push(ShardOffset {
                shard,
                committed_offset,
                lag,
            });
        }
    }
    reports.into_values().collect()
}

/// Like [`list`], but fails while the list would be incomplete because a log is not open.
pub(crate) fn list_when_open(stream: &Stream) -> Result<Vec<Subscription>, ControlStateError> {
    check_logs_are_open(stream)?;
    Ok(list(stream))
}

/// Fails while a shard has yet to recover its state from its log.
pub(crate) fn check_logs_are_open(stream: &Stream) -> Result<(), ControlStateError> {
    for (_, shard) in stream.shards() {
        match shard.status().state {
            ShardState::Opening => return Err(ControlStateError::Opening),
            ShardState::Unreadable => return Err(ControlStateError::Failed),
            ShardState::Open | ShardState::Full | ShardState::Failed => {}
        }
    }
    Ok(())
}

/// Merges the lists of several brokers.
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

/// One time series of the lag metric.
#[derive(Debug)]
pub(crate) struct Lag {
    pub(crate) stream: String,
    pub(crate) name: String,
    pub(crate) records: u64,
}

/// The lags of the named subscriptions that lag most, and one sum for all others.
pub(crate) fn lags(streams: &LiveStreams) -> Vec<Lag> {
    let mut lags = Vec::new();
    let mut others = None;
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

/// Deletes a named subscription from this broker's shards. Shard 0 comes first, so that what a crash then leaves in other shards is
/// ignored by later subscribers.
///
/// A name that is created again meanwhile has to stay, so it is deleted only if the generation that created it is at most `up_to`.
/// Returns whether any shard had it, and that bound, which the leader of shard 0 determines for the other brokers.
pub(crate) async fn delete(
    stream: &Stream,
    name: &SubscriptionName,
    mut up_to: u64,
    now: Nanos,
) -> Result<(bool, u64), ControlStateError> {
    let mut known = Vec::new();
    let given = up_to;
    for (number, shard) in stream.shards() {
        shard.check_log()?;
        let (claim, tail) = shard.with_named_subscriptions(|names, tail| (names.claim(name), tail));
        // The replica may have stepped down meanwhile.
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
        shard.delete_subscription(name, claim.created, now).await?;
    }
    Ok((!known.is_empty(), up_to))
}

/// Appends to each log the committed offsets and the groups that are due. What a log does not accept stays due for the next call.
pub(crate) async fn write_control_state(streams: &LiveStreams, now: Nanos) {
    let streams = streams.durable();
    let shards = streams
        .iter()
        .flat_map(|stream| stream.shards())
        .map(|(_, shard)| shard);
    // All logs are tried before any is waited for, so that they make space at the same time.
    let waiting: Vec<_> = shards
        .filter(|shard| matches!(shard.try_write_control_state(now), Ok(false)))
        .collect();
    let deadline = tokio::time::Instant::now() + SPACE_TIMEOUT;
    for shard in waiting {
        tokio::time::timeout_at(deadline, shard.write_control_state(now))
            .await
            .ok();
    }
}
