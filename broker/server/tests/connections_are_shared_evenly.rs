//! Busy QUIC streams of one connection get about equal shares of its throughput.

use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
};

use crate::support::{
    STREAM, broker_of, client_of, publish,
    wire::{encoded, greeted, greeted_by, narrow, publisher_of, read_frame, subscribe},
    within,
};
use felix_broker::{EmbeddedBroker, settings::Bytes};
use felix_client::Record;
use felix_wire::{Frame, Start};
use quinn::{Connection, RecvStream, SendStream};
use tokio::task::JoinSet;

const RECORD: usize = 32 << 10;
const RECORDS: u64 = 160;
const BYTES: usize = RECORDS as usize * RECORD;
const STREAMS: usize = 5;
/// More than all that a subscription is sent.
const LARGE_WINDOW: u32 = 16 << 20;
/// Connections that share the smallest budget with the one under test.
const OTHERS: usize = 15;

/// With the smallest budget.
async fn small_broker() -> EmbeddedBroker {
    broker_of(
        |settings| settings.memory_budget = Some(Bytes(32 << 20)),
        |spec| spec.ring_bytes = 8 << 20,
    )
    .await
}

/// Reads all records from the first on.
async fn subscribed(connection: &Connection, credit: u64) -> (SendStream, RecvStream) {
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    let Frame::Subscribe(mut request) = subscribe(None, credit) else {
        panic!("another frame")
    };
    request.start = Start::Earliest;
    within(send.write_all(&encoded(&Frame::Subscribe(request))))
        .await
        .unwrap();
    assert!(matches!(read_frame(&mut recv).await, Frame::Subscribed(_)));
    (send, recv)
}

/// How far the subscriptions of a connection have come, in bytes, when the first of them has everything.
async fn when_the_first_is_done(credit: u64) -> [usize; STREAMS] {
    let broker = small_broker().await;
    let mut others = Vec::new();
    for _ in 0..OTHERS {
        let other = greeted(&broker).await;
        others.push((subscribed(&other.1, 1).await, other));
    }
    publish(&client_of(&broker).await, 0..RECORDS, RECORD).await;
    let (_endpoint, connection, _control, _answers) =
        greeted_by(&broker, narrow(&broker, LARGE_WINDOW)).await;
    let read = Arc::new([const { AtomicUsize::new(0) }; STREAMS]);
    let mut reading = JoinSet::new();
    for number in 0..STREAMS {
        let (send, mut recv) = subscribed(&connection, credit).await;
        let read = read.clone();
        reading.spawn(async move {
            while read[number].load(Relaxed) < BYTES {
                let chunk = within(recv.read_chunk(usize::MAX, true)).await.unwrap();
                read[number].fetch_add(chunk.unwrap().bytes.len(), Relaxed);
            }
            send
        });
    }
    let _first = within(reading.join_next()).await.unwrap().unwrap();
    let read = read.each_ref().map(|read| read.load(Relaxed));
    broker.shutdown().await;
    read
}

#[tokio::test]
async fn subscriptions_with_credit_advance_together() {
    let read = when_the_first_is_done(LARGE_WINDOW.into()).await;
    assert!(read.iter().all(|bytes| *bytes > BYTES / 2), "{read:?}");
}

#[tokio::test]
async fn no_subscription_without_credit_starves() {
    let read = when_the_first_is_done(0).await;
    assert!(read.iter().all(|bytes| *bytes > BYTES / 10), "{read:?}");
}

#[tokio::test]
async fn no_publisher_starves() {
    let broker = small_broker().await;
    let mut others = Vec::new();
    for producer in 0..OTHERS {
        let other = greeted(&broker).await;
        others.push((publisher_of(&other.1, producer as u128).await, other));
    }
    let client = client_of(&broker).await;
    let mut publishers = Vec::new();
    for _ in 0..STREAMS {
        publishers.push(within(client.publisher(STREAM).open()).await.unwrap());
    }
    let stored = Arc::new([const { AtomicU64::new(0) }; STREAMS]);
    let mut publishing = JoinSet::new();
    for (number, publisher) in publishers.into_iter().enumerate() {
        let stored = stored.clone();
        publishing.spawn(async move {
            let mut acks = Vec::new();
            for _ in 0..RECORDS {
                let record = Record::new(vec![0; RECORD]);
                acks.push(within(publisher.send(record)).await.unwrap());
            }
            for ack in acks {
                within(ack).await.unwrap();
                stored[number].fetch_add(1, Relaxed);
            }
        });
    }
    within(publishing.join_next()).await.unwrap().unwrap();
    let stored = stored.each_ref().map(|stored| stored.load(Relaxed));
    assert!(stored.iter().all(|records| *records > RECORDS / 10), "{stored:?}");
    broker.shutdown().await;
}
