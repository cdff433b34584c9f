//! A flood of compressed batches of zeros, each of which unpacks to 4 MB, to subscribers that know no codec and do not read.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use felix_client::{GroupEvent, Record};
use felix_wire::{Offset, Start};
use serde_json::json;
use tokio::task::JoinSet;

use crate::{
    pod::Pod,
    support::{
        STREAM, TIMEOUT,
        compression::{OlderSubscriber, compressible, origin, records},
        next_number, number_of,
        wire::{greeted, publisher_of, responses},
        within,
    },
};

const FLOODERS: u128 = 8;
const CONNECTIONS: u64 = 20;
const STALLED_EACH: u64 = 25;
/// Each stalled subscriber begins at a batch of its own, so they would hold 2 GB if each kept one.
const STALLED: u64 = CONNECTIONS * STALLED_EACH;
const RECORDS_OF_BATCH: u64 = 4;
const GOOD_RECORDS: u64 = 300;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_older_subscribers_and_a_flood_of_zeros_leave_room_for_a_good_client() {
    for class in ["memory", "durable"] {
        let pod = Pod::start(&[]).await;
        // The ring of the durable stream soon forgets the first batches, so most subscribers read the log.
        let ring_bytes = if class == "memory" { 64 << 20 } else { 4 << 20 };
        let spec = json!({ "class": class, "compression": "zstd", "ringBytes": ring_bytes });
        for name in [STREAM, "good"] {
            pod.create_stream(name, spec.clone()).await;
        }
        let is_over = Arc::new(AtomicBool::new(false));
        let flooders = flood(&pod, &is_over).await;
        pod.until_metric("felix_publish_records_total", |records| {
            records >= STALLED * RECORDS_OF_BATCH
        })
        .await;
        let mut stalled = Vec::new();
        for first in (0..CONNECTIONS).map(|connection| connection * STALLED_EACH) {
            let greeted = greeted(&pod.broker).await;
            let mut subscribers = Vec::new();
            for batch in first..first + STALLED_EACH {
                let start = Start::Offset(Offset(batch * RECORDS_OF_BATCH));
                subscribers.push(OlderSubscriber::open(&greeted.1, |request| request.start = start).await);
            }
            stalled.push((greeted, subscribers));
        }
        pod.until_metric("felix_unpacked_bytes_total", |bytes| bytes >= STALLED * 4_000_000)
            .await;
        serve_a_good_client(&pod).await;
        pod.check_memory().await;
        // None had to be ended to make room, and one that reads again misses nothing.
        assert!(pod.metric("felix_subscriptions").await >= STALLED);
        is_over.store(true, Relaxed);
        flooders.join_all().await;
        assert_eq!(stalled[0].1[0].next_frame().await.len() as u64, RECORDS_OF_BATCH);
        drop(stalled);
        pod.check().await;
    }
}

/// Publishers that each keep a batch in flight until the flood `is_over`.
async fn flood(pod: &Pod, is_over: &Arc<AtomicBool>) -> JoinSet<()> {
    let zeros = records(0..RECORDS_OF_BATCH, |_| vec![0; 1_000_000]);
    let zstd = Some(felix_wire::Compression::Zstd);
    let batch = felix_compression::seal(zeros, origin(0, 0), zstd).unwrap();
    let mut flooders = JoinSet::new();
    for producer in 1..=FLOODERS {
        let greeted = greeted(&pod.broker).await;
        let (mut send, mut recv) = publisher_of(&greeted.1, producer).await;
        let batch = batch.clone();
        let is_over = Arc::clone(is_over);
        flooders.spawn(async move {
            let _connection = greeted;
            let mut sequence = 0;
            while !is_over.load(Relaxed) {
                let next = batch.with_origin(origin(producer, sequence));
                within(send.write_all(next.frame())).await.unwrap();
                responses(&mut recv, 1).await[0].unwrap();
                sequence += RECORDS_OF_BATCH;
            }
        });
    }
    flooders
}

/// Its subscription gets the stored bytes. Its filter and its group need the unpacker, also for large batches.
async fn serve_a_good_client(pod: &Pod) {
    let client = pod.client(64 << 20).await;
    let mut all = within(client.subscribe("good").open()).await.unwrap();
    let mut filtered = within(client.subscribe("good").key("k").open()).await.unwrap();
    let member = client.subscribe("good").group("workers").session_timeout(TIMEOUT);
    let member = within(member.open()).await.unwrap();
    let publisher = within(client.publisher("good").open()).await.unwrap();
    let begun = std::time::Instant::now();
    for number in 0..GOOD_RECORDS {
        let bytes = if number % 10 == 0 { 500_000 } else { 5000 };
        let record = Record::new(compressible(number, bytes)).key("k");
        within(within(publisher.send(record)).await.unwrap())
            .await
            .unwrap();
        assert_eq!(next_number(&mut all).await, number);
        assert_eq!(next_number(&mut filtered).await, number);
        let Some(GroupEvent::Job(job)) = within(member.next()).await.unwrap() else {
            panic!("no job")
        };
        assert_eq!(number_of(&job.record().value), number);
        job.ack();
    }
    eprintln!(
        "a good record took {:?} to its three readers",
        begun.elapsed() / GOOD_RECORDS as u32
    );
}
