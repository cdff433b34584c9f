//! Busy QUIC streams of one connection get about equal shares of its throughput.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use crate::support::{
    STREAM, broker_of, client_of, publish,
    wire::{config, encoded, greeted, greeted_by, narrow, publisher_of, read_frame, subscribe},
    within,
};
use felix_broker::{EmbeddedBroker, settings::Bytes};
use felix_client::Record;
use felix_wire::{Credit, Frame, Start};
use quinn::{Connection, RecvStream, SendStream, TransportConfig};
use tokio::{sync::mpsc, task::JoinSet, time};

const RECORD: usize = 32 << 10;
const RECORDS: u64 = 160;
const BYTES: usize = RECORDS as usize * RECORD;
const STREAMS: usize = 5;
const ROUNDS: usize = 5;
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

fn from_the_first_record(credit: u64) -> Frame {
    let Frame::Subscribe(mut request) = subscribe(None, credit) else {
        panic!("another frame")
    };
    request.start = Start::Earliest;
    Frame::Subscribe(request)
}

/// Subscriptions from the first record on. All requests leave together, so that none has a head start of a round trip.
async fn subscribed(connection: &Connection, count: usize, credit: u64) -> Vec<(SendStream, RecvStream)> {
    let request = encoded(&from_the_first_record(credit));
    let mut streams = Vec::new();
    for _ in 0..count {
        let (mut send, recv) = within(connection.open_bi()).await.unwrap();
        within(send.write_all(&request)).await.unwrap();
        streams.push((send, recv));
    }
    for (_, recv) in &mut streams {
        assert!(matches!(read_frame(recv).await, Frame::Subscribed(_)));
    }
    streams
}

/// How far the slowest subscription of a new connection has come, in bytes, when the first has everything.
async fn slowest_when_the_first_is_done(broker: &EmbeddedBroker, has_credit: bool) -> usize {
    let (_endpoint, connection, _control, _answers) = greeted_by(broker, narrow(broker, LARGE_WINDOW)).await;
    // A credit of 1 byte holds the subscriptions back until all are open. A credit of 0 means no limit.
    let streams = subscribed(&connection, STREAMS, has_credit.into()).await;
    let credit = encoded(&Frame::Credit(Credit {
        limit: LARGE_WINDOW.into(),
    }));
    let read = Arc::new([const { AtomicUsize::new(0) }; STREAMS]);
    let mut reading = JoinSet::new();
    for (number, (mut send, mut recv)) in streams.into_iter().enumerate() {
        if has_credit {
            within(send.write_all(&credit)).await.unwrap();
        }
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
    println!("bytes read: {read:?}");
    read.into_iter().min().unwrap()
}

/// The median of that over several connections. The ring holds only a few windows, so chance has a large part in one round.
async fn median_of_the_slowest(has_credit: bool) -> usize {
    let broker = small_broker().await;
    let mut others = Vec::new();
    for _ in 0..OTHERS {
        let other = greeted(&broker).await;
        others.push((subscribed(&other.1, 1, 1).await, other));
    }
    publish(&client_of(&broker).await, 0..RECORDS, RECORD).await;
    let mut slowest = Vec::new();
    for _ in 0..ROUNDS {
        slowest.push(slowest_when_the_first_is_done(&broker, has_credit).await);
    }
    broker.shutdown().await;
    slowest.sort_unstable();
    slowest[ROUNDS / 2]
}

#[tokio::test]
async fn subscriptions_with_credit_advance_together() {
    let bytes = median_of_the_slowest(true).await;
    assert!(bytes > BYTES / 2, "{bytes}");
}

#[tokio::test]
async fn no_subscription_without_credit_starves() {
    let bytes = median_of_the_slowest(false).await;
    assert!(bytes > BYTES / 10, "{bytes}");
}

#[tokio::test]
async fn dozens_of_subscriptions_with_large_batches_share_a_slow_link() {
    const DOZENS: usize = 24;
    const WINDOW: u32 = 256 << 10;
    const SHARE: usize = 512 << 10;
    let broker = broker_of(|_| {}, |_| {}).await;
    publish(&client_of(&broker).await, 0..8, 500_000).await;
    let mut transport = TransportConfig::default();
    transport.receive_window(WINDOW.into());
    let mut config = config(broker.ca_pem());
    config.transport_config(Arc::new(transport));
    let (_endpoint, connection, _control, _answers) = greeted_by(&broker, config).await;
    let (arrived, mut link) = mpsc::channel(1);
    let mut reading = JoinSet::new();
    let request = encoded(&from_the_first_record(0));
    for number in 0..DOZENS {
        let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
        within(send.write_all(&request)).await.unwrap();
        let arrived = arrived.clone();
        reading.spawn(async move {
            while let Ok(Some(chunk)) = recv.read_chunk(usize::MAX, true).await {
                arrived.send((number, chunk.bytes.len())).await.ok();
            }
            send
        });
    }
    let mut read = [0; DOZENS];
    let mut since_pause = 0;
    while read.iter().sum::<usize>() < DOZENS * SHARE {
        let (number, bytes) = within(link.recv()).await.unwrap();
        read[number] += bytes;
        since_pause += bytes;
        // The pauses make the link slow, so that the broker's writes stall.
        if since_pause >= WINDOW as usize / 2 {
            since_pause = 0;
            time::sleep(Duration::from_millis(20)).await;
        }
    }
    assert!(read.iter().all(|bytes| *bytes > SHARE / 3), "{read:?}");
    connection.close(0_u32.into(), b"");
    broker.shutdown().await;
}

/// How many records the slowest publisher of a connection has stored when the first has stored all.
async fn records_of_the_slowest<const PUBLISHERS: usize>(records: u64, record_bytes: usize) -> u64 {
    let broker = small_broker().await;
    let mut others = Vec::new();
    for producer in 0..OTHERS {
        let other = greeted(&broker).await;
        others.push((publisher_of(&other.1, producer as u128).await, other));
    }
    let client = client_of(&broker).await;
    let mut publishers = Vec::new();
    for _ in 0..PUBLISHERS {
        publishers.push(within(client.publisher(STREAM).open()).await.unwrap());
    }
    let stored = Arc::new([const { AtomicU64::new(0) }; PUBLISHERS]);
    let mut publishing = JoinSet::new();
    for (number, publisher) in publishers.into_iter().enumerate() {
        let stored = stored.clone();
        publishing.spawn(async move {
            let (sent, mut acks) = mpsc::channel(records as usize);
            let sending = async {
                for _ in 0..records {
                    let record = Record::new(vec![0; record_bytes]);
                    let ack = within(publisher.send(record)).await.unwrap();
                    sent.try_send(ack).unwrap();
                }
            };
            let counting = async {
                for _ in 0..records {
                    within(acks.recv().await.unwrap()).await.unwrap();
                    stored[number].fetch_add(1, Relaxed);
                }
            };
            tokio::join!(sending, counting);
        });
    }
    within(publishing.join_next()).await.unwrap().unwrap();
    let stored = stored.each_ref().map(|stored| stored.load(Relaxed));
    println!("records stored: {stored:?}");
    broker.shutdown().await;
    stored.into_iter().min().unwrap()
}

#[tokio::test]
async fn no_publisher_starves() {
    assert!(records_of_the_slowest::<STREAMS>(800, RECORD).await > 400);
}

/// This runtime polls the task first that was woken last. The Python client has the same one.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn dozens_of_publishers_with_large_batches_take_turns() {
    assert!(records_of_the_slowest::<24>(12, 500_000).await >= 6);
}
