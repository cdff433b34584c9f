//! `kill -9` and power loss in turn, under load. Nothing that was acknowledged or delivered is missing, moved or doubled.
//! Plain and compressed batches lie side by side in each log.

use std::{collections::BTreeMap, env, slice, time::Instant};

use felix_client::{Delivery, Position, Start, Subscription};
use felix_wire::{Compression, ErrorCode, Frame, SealedBatch, ShardId};
use quinn::Connection;
use serde_json::json;
use tokio::{sync::mpsc, task::JoinSet};

use crate::{
    admin,
    bulk::{BULK, Bulk},
    files,
    image::Image,
    support::{
        STREAM, next, number_of, numbered,
        process::{self, Process},
        wire, within,
    },
};

const SHARDS: usize = 4;
const PRODUCERS: usize = 2 * SHARDS;
/// Batches that each producer has under way.
const IN_FLIGHT: u64 = 4;
/// A new image is made after this number of rounds, so that logs stay short and often begin a segment.
const ROUNDS_PER_IMAGE: u64 = 20;

/// Records of the stream `bulk` that go with each round. They take longer than the time until most crashes.
const BULK_RECORDS: u64 = 150;

/// Names a record, which is a batch of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Id {
    producer: usize,
    sequence: u64,
}

impl Id {
    /// Half of the shards have only small records, which are settled. The others also have large ones, which stay in the shared files.
    fn value(self) -> Vec<u8> {
        let is_large = self.producer < SHARDS / 2 && self.sequence.is_multiple_of(2);
        let bytes = if is_large {
            100_000
        } else {
            self.sequence as usize * 997 % 5000
        };
        numbered(self.sequence * PRODUCERS as u64 + self.producer as u64, bytes)
    }

    /// The second producer of each shard has each codec in turn.
    fn batch(self) -> SealedBatch {
        let codecs = [None, Some(Compression::Zstd), Some(Compression::Lz4)];
        let compression = codecs[self.sequence as usize % codecs.len()].filter(|_| self.producer >= SHARDS);
        wire::sealed_batch(
            self.producer as u128 + 1,
            self.sequence,
            &self.value(),
            compression,
        )
    }

    fn is_compressed(self) -> bool {
        self.batch().frame().len() < self.value().len()
    }
}

/// All acks and deliveries that clients have received.
#[derive(Default)]
struct Observed {
    records: [BTreeMap<u64, Id>; SHARDS],
    offsets: BTreeMap<Id, u64>,
    acknowledged: [u64; PRODUCERS],
}

impl Observed {
    fn end(&self, shard: usize) -> u64 {
        self.records[shard]
            .last_key_value()
            .map_or(0, |(offset, _)| offset + 1)
    }

    fn record(&mut self, id: Id, offset: u64) {
        assert_eq!(
            *self.offsets.entry(id).or_insert(offset),
            offset,
            "{id:?} has two offsets"
        );
        assert_eq!(
            *self.records[id.producer % SHARDS].entry(offset).or_insert(id),
            id,
            "offset {offset} has two records"
        );
    }

    fn delivered(&mut self, delivery: Delivery) {
        let Delivery::Record(record) = delivery else {
            panic!("{delivery:?}")
        };
        let number = number_of(&record.value);
        let id = Id {
            producer: number as usize % PRODUCERS,
            sequence: number / PRODUCERS as u64,
        };
        assert!(
            record.value == id.value(),
            "{id:?} has other bytes than were sent"
        );
        self.record(id, record.offset);
    }

    /// Checks that a new process has every record that clients have observed, and returns where its shards end.
    async fn check_ends(&self, broker: &Process, round: u64) -> [u64; SHARDS] {
        let shards = admin::shards_after(broker, STREAM, "opening").await;
        std::array::from_fn(|shard| {
            let reported = self.end(shard);
            let (shard, end) = (&shards[shard], shards[shard]["nextOffset"].as_u64().unwrap());
            let is_intact = shard["state"] == "open" && shard["damaged"] == json!([]) && end >= reported;
            assert!(
                is_intact,
                "clients know {reported} records, but {round} crashes have left {shard}"
            );
            end
        })
    }

    async fn read(&mut self, subscription: &mut Subscription, records: u64) {
        for _ in 0..records {
            self.delivered(next(subscription).await);
        }
    }
}

#[derive(Debug, Default)]
struct Counts {
    kills: u64,
    power_losses: u64,
    acks: u64,
    compressed_batches: usize,
    retries_of_stored_batches: u64,
    live_deliveries: u64,
    segment_files: usize,
    shared_files: usize,
    crashes_amid_large_commits: u64,
}

#[tokio::test]
async fn nothing_that_clients_observed_is_taken_back() {
    let rounds = env::var("ROUNDS").map_or(12, |text| text.parse().expect("ROUNDS is a number"));
    let began = Instant::now();
    let mut counts = Counts::default();
    for first in (0..rounds).step_by(ROUNDS_PER_IMAGE as usize) {
        crash_on_new_image(ROUNDS_PER_IMAGE.min(rounds - first), &mut counts).await;
    }
    eprintln!("{rounds} rounds in {:.1?}: {counts:?}", began.elapsed());
    assert!(counts.compressed_batches > 0);
}

async fn crash_on_new_image(rounds: u64, counts: &mut Counts) {
    let image = Image::new(128 << 20);
    let mut reported = Observed::default();
    let mut broker = process::start(&image.data_dir(), None).await;
    admin::put(&broker, STREAM, json!({"shards": SHARDS, "compression": "zstd"})).await;
    admin::put(&broker, BULK, Bulk::spec("durable")).await;
    let mut bulk = Bulk::default();
    let (mut position, mut read): (Option<Position>, u64) = (None, 0);
    for round in 0..rounds {
        let ends = reported.check_ends(&broker, round).await;
        // The subscriber reads the records of the last round again, now from the disk, and then stays for the live ones.
        let client = broker.client().await;
        let builder = match position {
            Some(position) => client.subscribe(STREAM).resume(position),
            None => client.subscribe(STREAM).start(Start::Earliest),
        };
        let mut subscription = within(builder.open()).await.unwrap();
        let stored: u64 = ends.iter().sum();
        reported.read(&mut subscription, stored - read).await;
        position = Some(subscription.position());
        read = stored;

        bulk.check(&client).await;
        let publisher = within(client.publisher(BULK).open()).await.unwrap();
        bulk.until_next_file(&publisher, slice::from_ref(&image)).await;

        let power_loss = round.is_multiple_of(2).then_some(&image);
        let publishing = bulk.publish(&publisher, BULK_RECORDS);
        crash_under_load(broker, subscription, power_loss, &mut reported, counts).await;
        publishing.abort();
        match publishing.await {
            Ok(Ok(())) => {}
            Err(error) if error.is_panic() => panic!("{error}"),
            Ok(Err(_)) | Err(_) => counts.crashes_amid_large_commits += 1,
        }
        broker = process::start(&image.data_dir(), None).await;
    }
    let stored = reported.check_ends(&broker, rounds).await.iter().sum();
    let client = broker.client().await;
    let mut all = within(client.subscribe(STREAM).start(Start::Earliest).open())
        .await
        .unwrap();
    reported.read(&mut all, stored).await;
    bulk.check(&client).await;
    broker.kill().await;
    counts.compressed_batches += reported.offsets.keys().filter(|id| id.is_compressed()).count();
    let all = files::below(&image.data_dir());
    counts.segment_files += all.iter().filter(|file| files::is_segment(file)).count();
    counts.shared_files += files::shared(&image.data_dir()).len();
}

/// After a power loss the broker keeps running until it has rejected each producer. All its acks until then must hold too.
async fn crash_under_load(
    broker: Process,
    mut subscription: Subscription,
    power_loss: Option<&Image>,
    reported: &mut Observed,
    counts: &mut Counts,
) {
    let ends: [u64; SHARDS] = std::array::from_fn(|shard| reported.end(shard));
    let (_endpoint, connection, _send, _recv) = wire::greeted(&broker).await;
    let (sender, mut responses) = mpsc::channel(PRODUCERS);
    let mut producers = JoinSet::new();
    for (producer, sequence) in reported.acknowledged.into_iter().enumerate() {
        producers.spawn(produce(
            connection.clone(),
            Id { producer, sequence },
            sender.clone(),
        ));
    }
    drop(sender);
    let crash_at = counts.acks + rand::random_range(20..200);
    // A broker that never syncs never notices the power loss.
    while counts.acks < crash_at + 1000 {
        let response = tokio::select! {
            response = responses.recv() => response,
            Ok(Some(delivery)) = subscription.next() => {
                reported.delivered(delivery);
                counts.live_deliveries += 1;
                continue;
            }
        };
        let Some((id, response)) = response else { break };
        if response == Err(ErrorCode::LogFailed) && counts.acks >= crash_at {
            continue;
        }
        let offset = response.unwrap();
        reported.record(id, offset);
        reported.acknowledged[id.producer] += 1;
        counts.acks += 1;
        counts.retries_of_stored_batches += u64::from(offset < ends[id.producer % SHARDS]);
        if counts.acks == crash_at {
            let Some(image) = power_loss else { break };
            image.lose_power();
        }
    }
    broker.kill().await;
    while let Some(ended) = producers.try_join_next() {
        ended.unwrap();
    }
    if let Some(image) = power_loss {
        image.mount_again();
        counts.power_losses += 1;
    } else {
        counts.kills += 1;
    }
}

/// Publishes from `first` on until a batch is rejected, and reports each response. This also retries the batches that the former process
/// did not acknowledge.
async fn produce(connection: Connection, first: Id, responses: mpsc::Sender<(Id, Result<u64, ErrorCode>)>) {
    let producer = first.producer as u128 + 1;
    let mut frame = wire::open_publish(producer);
    if let Frame::OpenPublish(open) = &mut frame {
        open.shard = ShardId((first.producer % SHARDS) as u32);
        open.sent_before = first.sequence > 0;
    }
    let (mut send, mut recv) = wire::opened_by(&connection, frame).await;
    let mut unsent = first;
    let mut unacked = first;
    loop {
        while unsent.sequence < unacked.sequence + IN_FLIGHT {
            within(send.write_all(unsent.batch().frame())).await.unwrap();
            unsent.sequence += 1;
        }
        for response in wire::responses(&mut recv, 1).await {
            responses.send((unacked, response)).await.unwrap();
            if response.is_err() {
                return;
            }
            unacked.sequence += 1;
        }
    }
}
