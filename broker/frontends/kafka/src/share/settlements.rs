//! Tells the groups what a session has decided about records, and waits until that is stored.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use felix_broker_service::RequestError;
use felix_kafka_protocol::{
    ErrorCode, Refusal,
    messages::consumer_group_heartbeat::Partition as Key,
    share::{Discarded, Reason, Settings, Settlements},
};
use felix_wire::{Offset, Outcome, ProducerId};
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{
    dead_letters::DeadLetters,
    session::{Joined, ShareSession, count, explain, joined_in},
};
use crate::client::Client;

/// Timeout for the dead letters of one request. The records of those that are not stored by then come again.
const DEAD_LETTER_TIMEOUT: Duration = Duration::from_secs(3);
/// After dead letters have failed, a session tries no others for this many times as long, so that its other jobs go on.
const DEAD_LETTER_PAUSE_FACTOR: u32 = 9;
/// Timeout for a sync, as in Kafka.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns what the consumer is told about each partition.
pub(super) async fn carry_out(
    client: &Client,
    session: &mut ShareSession,
    settings: &Settings,
    decided: Vec<(Key, Settlements)>,
) -> Vec<(Key, Result<(), Refusal>)> {
    let mut discarding = Discarding {
        client,
        settings,
        producer: &mut session.producer,
        paused_until: &mut session.dead_letters_paused_until,
        deadline: Instant::now() + DEAD_LETTER_TIMEOUT,
    };
    let mut stores = Vec::new();
    for (key, settlements) in decided {
        // The settlements are those of a member that the session had a moment ago.
        let Ok(joined) = joined_in(&session.partitions, key) else {
            continue;
        };
        let mut settled = settle(client, joined, &settlements);
        if settled.is_ok() && !settlements.discarded.is_empty() {
            // Boxed, because few requests need it.
            settled = Box::pin(discarding.discard(joined, &settlements.discarded)).await;
        }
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
    Ok(())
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

struct Discarding<'a> {
    client: &'a Client,
    settings: &'a Settings,
    producer: &'a mut ProducerId,
    paused_until: &'a mut Instant,
    deadline: Instant,
}

impl Discarding<'_> {
    /// Acknowledges records only after they have become dead letters, or were reported as given up. The others fail, and come again.
    async fn discard(&mut self, joined: &Joined, discarded: &[Discarded]) -> Result<(), RequestError> {
        let all = Vec::from_iter(discarded.iter().map(|records| records.offsets.clone()));
        let total: u64 = all.iter().map(count).sum();
        let metrics = self.client.context.metrics();
        let Some(topic) = &self.settings.dead_letters else {
            log(joined, discarded, "a share group has given up records");
            metrics.count_share_records("given_up", total);
            return joined.member.settle(Outcome::Ack, &all);
        };
        let began = Instant::now();
        if began < *self.paused_until {
            metrics.count_share_records("dead_letter_failed", total);
            return joined.member.settle(Outcome::Nack, &all);
        }
        let mut letters = DeadLetters::new(self.client, joined, *self.producer);
        let published = timeout_at(self.deadline, letters.publish(topic, discarded)).await;
        let published = published.unwrap_or_else(|_| Err("it does not take them in time".to_owned()));
        if published.is_err() {
            *self.producer = ProducerId(rand::random());
            *self.paused_until = Instant::now() + DEAD_LETTER_PAUSE_FACTOR * began.elapsed();
        }
        if let Some(reason) = published.err().or_else(|| letters.take_unfit()) {
            let group = joined.member.group();
            self.client.context.warn(
                "dead letters",
                format_args!("records of the share group {group} come again, because the stream {topic} has not got their dead letters: {reason}"),
            );
        }
        let stored = letters.into_stored();
        log(joined, &stored, "records of a share group became dead letters");
        metrics.count_share_records("dead_letter", stored.len() as u64);
        metrics.count_share_records("dead_letter_failed", total - stored.len() as u64);
        let stored = Vec::from_iter(stored.into_iter().map(|record| record.offsets));
        joined.member.settle(Outcome::Ack, &stored)?;
        // A nack does not apply to the records that are acknowledged now.
        joined.member.settle(Outcome::Nack, &all)
    }
}

/// This is the only trace of a record that is given up, so no limit applies to these lines.
fn log(joined: &Joined, discarded: &[Discarded], message: &str) {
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
            "{message}"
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
