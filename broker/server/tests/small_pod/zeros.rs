//! A flood of zeros from Kafka's producers, in batches that unpack to 4 MB, to subscribers that do not read.

use std::{
    net::{SocketAddr, TcpListener},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use felix_client::{GroupEvent, Record};
use felix_wire::{Offset, Start};
use serde_json::json;
use tokio::task::JoinSet;

use crate::{
    pod::Pod,
    support::{
        STREAM, TIMEOUT,
        compression::{KafkaProducer, PlainSubscriber, compressible},
        next_number, number_of,
        wire::greeted,
        within,
    },
};

const FLOODERS: usize = 8;
const CONNECTIONS: u64 = 20;
const STALLED_EACH: u64 = 25;
/// Each stalled subscriber begins at a batch of its own, so they would hold 2 GB if each kept one.
const STALLED: u64 = CONNECTIONS * STALLED_EACH;
const RECORDS_OF_BATCH: u64 = 4;
const GOOD_RECORDS: u64 = 300;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_subscribers_and_a_flood_of_zeros_leave_room_for_a_good_client() {
    for class in ["memory", "durable"] {
        let kafka = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let pod = Pod::start(&[&format!("--kafka-bind={kafka}"), "--kafka-plaintext=true"]).await;
        // The ring of the durable stream soon forgets the first batches, so most subscribers read the log.
        let ring_bytes = if class == "memory" { 64 << 20 } else { 4 << 20 };
        let spec = json!({ "class": class, "compression": "zstd", "ringBytes": ring_bytes });
        for name in [STREAM, "good"] {
            pod.create_stream(name, spec.clone()).await;
        }
        let is_over = Arc::new(AtomicBool::new(false));
        let flooders = flood(kafka, &is_over).await;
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
                subscribers.push(PlainSubscriber::open(&greeted.1, |request| request.start = start).await);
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

/// Producers that each keep a batch in flight until the flood `is_over`.
async fn flood(kafka: SocketAddr, is_over: &Arc<AtomicBool>) -> JoinSet<()> {
    let request = KafkaProducer::request(0..RECORDS_OF_BATCH, |_| vec![0; 1_000_000]);
    let mut flooders = JoinSet::new();
    for _ in 0..FLOODERS {
        let mut producer = KafkaProducer::connect(kafka).await;
        let request = request.clone();
        let is_over = Arc::clone(is_over);
        flooders.spawn(async move {
            while !is_over.load(Relaxed) {
                producer.produce(&request).await;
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
