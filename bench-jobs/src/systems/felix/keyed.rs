//! The clients of the pattern `keyed`: publishers of single records with random keys, and consumers that each read some of the shards.

use anyhow::Context;
use felix_client::{Ack, BatchDelivery, Client, PublishError, Publisher, Record, Subscription};
use felix_latency::clock::now_ns;
use felix_latency::engine::keys::Keys;
use felix_latency::engine::meter::Meter;
use felix_latency::engine::publishers::{Outgoing, Publishers, Sender};
use felix_latency::engine::subscribers::{Consume, Subscriber};
use futures::StreamExt;
use futures::future::try_join_all;
use futures::stream::FuturesUnordered;
use tokio::task::JoinHandle;

use super::FelixStream;
use crate::plan::Case;

/// This pod's publishers, which take the opened ones in turn.
pub(super) fn publishers(case: &Case, opened: impl Iterator<Item = Publisher> + Clone) -> Publishers {
    let load = case.load();
    let sender = |(publisher, number)| KeyedSender {
        publisher,
        number,
        keys: Keys(case.keyed.keys),
        times_acks: case.times_acks(),
        acked_ns: 0,
    };
    Publishers::new(opened.cycle().zip(load.own_publishers()).map(sender), load)
}

struct KeyedSender {
    publisher: Publisher,
    number: u32,
    keys: Keys,
    times_acks: bool,
    acked_ns: u64,
}

enum Pending {
    Untimed(Ack),
    /// A task that returns when the ack arrived. Waiting for the acks in turn would charge a slow shard's delay to the others.
    Timed(JoinHandle<Result<u64, PublishError>>),
}

impl Sender for KeyedSender {
    type Pending = Pending;

    async fn send(&mut self, mut batch: Outgoing<'_>) -> anyhow::Result<Pending> {
        let sequence = batch.sequences.start;
        let key = self.keys.of(self.number, sequence).to_be_bytes();
        let record = Record::new(batch.value(sequence)).key(&key[..]);
        let ack = self.publisher.send(record).await?;
        Ok(if self.times_acks {
            Pending::Timed(tokio::spawn(async move { ack.await.map(|_| now_ns()) }))
        } else {
            Pending::Untimed(ack)
        })
    }

    async fn wait(&mut self, pending: Pending) -> anyhow::Result<u64> {
        match pending {
            Pending::Untimed(ack) => {
                ack.await?;
            }
            Pending::Timed(task) => self.acked_ns = task.await??,
        }
        Ok(0)
    }

    fn acked_ns(&self) -> u64 {
        self.acked_ns
    }
}

/// Opens the consumer with this number. A subscription reads either one shard or all.
pub(super) async fn consumer(
    case: &Case,
    stream: &FelixStream,
    client: &Client,
    number: usize,
) -> anyhow::Result<Subscriber> {
    let subscriptions = if case.fanout == 1 {
        vec![stream.subscribe(client).open().await?]
    } else {
        let shards = case.keyed.shards_of(number, case.fanout);
        try_join_all(shards.map(|shard| stream.subscribe(client).shard(shard).open())).await?
    };
    Ok(Box::new(Consumer(subscriptions)))
}

struct Consumer(Vec<Subscription>);

impl Consume for Consumer {
    async fn consume_all(&mut self, meter: &mut Meter) -> anyhow::Result<()> {
        let mut waiting = FuturesUnordered::from_iter(self.0.iter_mut().map(next_batch));
        while let Some(next) = waiting.next().await {
            let (subscription, delivery) = next?;
            match delivery {
                BatchDelivery::Batch(batch) => {
                    let now = now_ns();
                    for record in batch.records() {
                        let record = record.context("reading a batch")?;
                        meter.keyed_record(record.shard, record.key, record.value, now);
                    }
                }
                BatchDelivery::Gap(gap) => meter.gap(gap.records().unwrap_or(0)),
            }
            meter.report_progress();
            waiting.push(next_batch(subscription));
        }
        Ok(())
    }
}

async fn next_batch(subscription: &mut Subscription) -> anyhow::Result<(&mut Subscription, BatchDelivery)> {
    let delivery = subscription.next_batch().await.context("a subscription failed")?;
    Ok((subscription, delivery.context("a subscription was closed")?))
}
