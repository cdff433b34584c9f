//! Tells the groups what a session has decided about records, and waits until that is stored.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use felix_broker_service::{RequestError, groups};
use felix_kafka_protocol::{
    ErrorCode, Refusal,
    messages::consumer_group_heartbeat::Partition as Key,
    share::{Discarded, Reason, Settlements},
};
use felix_wire::{Offset, Outcome, Reject};
use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use tokio::time::{sleep, timeout};

use super::session::{Joined, ShareSession, count, explain, joined_in};
use crate::client::Client;

/// Timeout for a sync, as in Kafka.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns what the consumer is told about each partition.
pub(super) async fn carry_out(
    client: &Client,
    session: &mut ShareSession,
    decided: Vec<(Key, Settlements)>,
) -> Vec<(Key, Result<(), Refusal>)> {
    let mut stores = Vec::new();
    for (key, settlements) in decided {
        // The settlements are those of a member that the session had a moment ago.
        let Ok(joined) = joined_in(&session.partitions, key) else {
            continue;
        };
        let settled = settle(client, joined, &settlements);
        stores.push(async move { (key, store(client, joined, settled, settlements).await) });
    }
    let outcomes = join_all(stores).await;
    for (key, outcome) in &outcomes {
        // Further jobs would be done, and come again. A join succeeds only once the log takes changes.
        if let Err(refusal) = outcome
            && refusal.code == ErrorCode::KafkaStorageError
        {
            session.end_member(*key, refusal.clone());
        }
    }
    outcomes
}

fn settle(client: &Client, joined: &Joined, settlements: &Settlements) -> Result<(), RequestError> {
    joined.member.settle(Outcome::Ack, &settlements.accepted)?;
    joined.member.settle(Outcome::Nack, &settlements.failed)?;
    for offsets in &settlements.lost {
        joined.member.lose(offsets.clone())?;
    }
    let metrics = client.context.metrics();
    metrics.count_share_records("accepted", settlements.accepted.iter().map(count).sum());
    metrics.count_share_records("released", settlements.failed.iter().map(count).sum());
    metrics.count_share_records("lost", settlements.lost.iter().map(count).sum());
    discard(client, joined, &settlements.discarded)
}

async fn store(
    client: &Client,
    joined: &Joined,
    settled: Result<(), RequestError>,
    mut settlements: Settlements,
) -> Result<(), Refusal> {
    let refused = |error| explain(&client.context, error);
    settled.map_err(refused)?;
    let refusal = settlements.refusal.take();
    if settlements == Settlements::default() {
        // A renewal changes nothing in the shard, but must not be confirmed after the member's end.
        joined.member.check().map_err(refused)?;
    } else {
        if joined.member.is_short_of_space() {
            wait_for_next_second(client, joined).await;
        }
        let late = |_| {
            Refusal::new(
                ErrorCode::RequestTimedOut,
                "the acknowledgements are not synced yet",
            )
        };
        let stored = timeout(SYNC_TIMEOUT, joined.member.store()).await;
        stored.map_err(late)?.map_err(refused)?;
    }
    refusal.map_or(Ok(()), Err)
}

/// Lets all consumers of a shard share one control batch a second, which is the rate that the space for groups is planned for.
async fn wait_for_next_second(client: &Client, joined: &Joined) {
    let stream = joined.partition.reader.stream().name();
    client.context.warn(
        "space for acknowledgements",
        format_args!("share consumers of the stream {stream} are confirmed only once a second, because its volume is full or its log is larger than its team is charged; enlarge the volume, raise retention.bytes, or delete groups that nobody uses"),
    );
    let elapsed = Duration::from_nanos(client.broker.session_time().subsec_nanos().into());
    sleep(Duration::from_secs(1).saturating_sub(elapsed)).await;
}

/// Nobody waits for the dead letters, so a slow shard of theirs does not hold up the consumer.
fn discard(client: &Client, joined: &Joined, discarded: &[Discarded]) -> Result<(), RequestError> {
    let mut given_up = Vec::new();
    let mut letters = FuturesUnordered::new();
    for records in discarded {
        for offset in (records.offsets.start.0..records.offsets.end.0).map(Offset) {
            let reject = Reject {
                offset,
                attempts: records.attempts,
                reason: records.reason.as_str().to_owned(),
            };
            match joined.member.reject(&client.session, reject)? {
                groups::Discarded::Letter(pending) => letters.push(pending),
                groups::Discarded::GivenUp => given_up.push(Discarded {
                    offsets: offset..offset.plus(1),
                    ..*records
                }),
                groups::Discarded::Unchanged => {}
            }
        }
    }
    log_given_up(joined, &given_up);
    let context = Arc::clone(&client.context);
    context
        .metrics()
        .count_share_records("given_up", given_up.len() as u64);
    if !letters.is_empty() {
        tokio::spawn(async move {
            while let Some(written) = letters.next().await {
                let is_stored = written.is_ok_and(|outcome| outcome.is_ok());
                let outcome = if is_stored {
                    "dead_letter"
                } else {
                    "dead_letter_failed"
                };
                context.metrics().count_share_records(outcome, 1);
            }
        });
    }
    Ok(())
}

/// This is the only trace of a record that is given up, so no limit applies to these lines.
fn log_given_up(joined: &Joined, discarded: &[Discarded]) {
    let mut by_reason = BTreeMap::<Reason, Vec<_>>::new();
    for records in discarded {
        by_reason
            .entry(records.reason)
            .or_default()
            .push(records.offsets.clone());
    }
    let reader = &joined.partition.reader;
    for (reason, ranges) in by_reason {
        tracing::warn!(
            stream = %reader.stream().name(),
            group = %joined.member.group(),
            shard = %reader.id(),
            offsets = %list(ranges, joined.partition.base()),
            reason = reason.as_str(),
            "a share group has given up records"
        );
    }
}

/// Offsets as Kafka's clients see them, such as `7-9,12`.
fn list(mut ranges: Vec<Range<Offset>>, base: i64) -> String {
    ranges.sort_unstable_by_key(|offsets| offsets.start);
    ranges.dedup_by(|next, before| {
        let touches = before.end == next.start;
        if touches {
            before.end = next.end;
        }
        touches
    });
    let texts = ranges.iter().map(|offsets| {
        let first = base.saturating_add_unsigned(offsets.start.0);
        match count(offsets) {
            1 => first.to_string(),
            records => format!("{first}-{}", first.saturating_add_unsigned(records - 1)),
        }
    });
    Vec::from_iter(texts).join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbouring_offsets_are_listed_as_one_range() {
        let ranges = [(12, 13), (7, 8), (8, 10)].map(|(from, to)| Offset(from)..Offset(to));
        assert_eq!(list(ranges.into(), 100), "107-109,112");
    }
}
