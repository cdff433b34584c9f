//! Publishing and subscribing with the Felix client, to a broker or to the forwarder that stands in for one.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use felix_client::{Ack, BatchDelivery, Publisher, Record, SubscribeError, Subscription};
use tokio::task::JoinSet;

use super::load::{Load, Span};
use super::meter::Meter;
use super::pace::Pace;
use super::payload::Pattern;
use super::subscribers::{Consume, RECORDS_PER_CLOCK, counts};
use crate::clock::now_ns;

/// Maximum number of unacknowledged batches before the publisher awaits the oldest ack.
pub const UNANSWERED_BATCHES: usize = 512;

impl Consume for Subscription {
    async fn consume_all(&mut self, meter: &mut Meter) -> anyhow::Result<()> {
        loop {
            let Some(mut delivery) = self.next_batch().await.map_err(failed)? else {
                anyhow::bail!("a subscription was closed");
            };
            let (mut now, mut age) = (now_ns(), 0);
            loop {
                if age >= RECORDS_PER_CLOCK {
                    (now, age) = (now_ns(), 0);
                }
                match delivery {
                    BatchDelivery::Batch(batch) => {
                        for record in batch.records() {
                            let record = record.map_err(failed)?;
                            meter.record(record.shard, record.value, now);
                            age += 1;
                        }
                    }
                    BatchDelivery::Gap(gap) => meter.gap(gap.records().unwrap_or(0)),
                }
                match self.next_batch_buffered() {
                    Some(more) => delivery = more,
                    None => break,
                }
            }
            meter.report_progress();
        }
    }
}

fn failed(error: SubscribeError) -> anyhow::Error {
    anyhow::anyhow!("a subscription failed: {error}")
}

/// Publishes a span and waits for all acks. Returns how many records each publisher has sent, including those before the span.
pub async fn publish(
    publisher: &Publisher,
    pattern: &Arc<Pattern>,
    load: &Load,
    span: Span,
    pace: &Arc<Pace>,
) -> anyhow::Result<Vec<u64>> {
    if load.publishers > 1 {
        return publish_concurrently(publisher, pattern, load, span, pace).await;
    }
    let sent = if load.acked {
        publish_singly(publisher, pattern, span, pace).await?
    } else {
        publish_batches(publisher, pattern, load.batch, span, pace).await?
    };
    Ok(vec![sent])
}

/// Sends batches as fast as the client accepts them.
async fn publish_batches(
    publisher: &Publisher,
    pattern: &Pattern,
    batch_records: u64,
    span: Span,
    pace: &Pace,
) -> anyhow::Result<u64> {
    let mut values = pattern.values(0);
    let mut unanswered: VecDeque<Ack> = VecDeque::with_capacity(UNANSWERED_BATCHES);
    let mut sent = span.from;
    while let Some(end) = span.end_of_batch(sent, batch_records) {
        pace.wait_until_allowed(end).await?;
        let mut batch = publisher.batch();
        let now = now_ns();
        for sequence in sent..end {
            let record = Record::new(values.write(sequence, now));
            // Where the records of a batch are too large for one, the client makes several.
            if let Some(ack) = publisher.fill(&mut batch, &record).await? {
                await_all_but(UNANSWERED_BATCHES - 1, &mut unanswered).await?;
                unanswered.push_back(ack);
            }
        }
        sent = end;
        await_all_but(UNANSWERED_BATCHES - 1, &mut unanswered).await?;
        unanswered.push_back(publisher.send_batch(batch).await?);
    }
    await_all_but(0, &mut unanswered).await?;
    Ok(sent)
}

/// Awaits the oldest acks until at most the given number are outstanding.
async fn await_all_but(left: usize, unanswered: &mut VecDeque<Ack>) -> anyhow::Result<()> {
    while unanswered.len() > left
        && let Some(oldest) = unanswered.pop_front()
    {
        oldest.await?;
    }
    Ok(())
}

/// Keeps one record in flight: the next is sent when the last is acknowledged and `pace` allows it.
async fn publish_singly(
    publisher: &Publisher,
    pattern: &Pattern,
    span: Span,
    pace: &Pace,
) -> anyhow::Result<u64> {
    let mut values = pattern.values(0);
    let mut sent = span.from;
    while let Some(end) = span.end_of_batch(sent, 1) {
        let value = values.write(sent, now_ns());
        publisher.send(Record::new(value)).await?.await?;
        sent = end;
        pace.wait_until_allowed(sent + 1).await?;
    }
    Ok(sent)
}

async fn publish_concurrently(
    publisher: &Publisher,
    pattern: &Arc<Pattern>,
    load: &Load,
    span: Span,
    pace: &Arc<Pace>,
) -> anyhow::Result<Vec<u64>> {
    let total = Arc::new(AtomicU64::new(0));
    let mut tasks = JoinSet::new();
    for number in 0..load.publishers {
        let (publisher, mut values) = (publisher.clone(), pattern.values(number as u32));
        let (total, pace) = (total.clone(), pace.clone());
        let most_unanswered = load.unanswered as usize;
        tasks.spawn(async move {
            let mut sent = span.from;
            let mut unanswered = VecDeque::with_capacity(most_unanswered + 1);
            while let Some(end) = span.end_of_batch(sent, 1) {
                // Relaxed is enough: no other memory depends on this count, and a stale value only delays the pacing.
                pace.wait_until_allowed(total.fetch_add(1, Ordering::Relaxed) + 1)
                    .await?;
                let value = values.write(sent, now_ns());
                unanswered.push_back(publisher.send(Record::new(value)).await?);
                sent = end;
                await_all_but(most_unanswered, &mut unanswered).await?;
            }
            await_all_but(0, &mut unanswered).await?;
            anyhow::Ok((number, sent))
        });
    }
    counts(tasks, load.publishers).await
}
