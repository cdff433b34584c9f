//! Idle publishers give the memory of their QUIC streams to those who need it, and go on later.

use std::time::Duration;

use felix_broker::{EmbeddedBroker, settings::Bytes};
use felix_wire::{ErrorCode, Frame};
use quinn::{Connection, ReadError, RecvStream, SendStream};
use tokio::time::sleep;

use crate::support::{
    STREAM, broker_of, client_of, metric, next_number, publish_with, until_metric,
    wire::{batch, encoded, greeted, publisher_again, publisher_of, responses, subscribe, try_read_frame},
    within,
};

const CLOSED: &str = "felix_idle_publishers_closed_total";

async fn small_broker(shards: u16) -> EmbeddedBroker {
    broker_of(
        |settings| settings.memory_budget = Some(Bytes(32 << 20)),
        |spec| spec.shards = shards,
    )
    .await
}

/// Opens subscriptions of shard 0 until the broker refuses one.
pub(crate) async fn subscribe_until_refused(connection: &Connection) -> Vec<(SendStream, RecvStream)> {
    let mut open = Vec::new();
    loop {
        let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
        within(send.write_all(&encoded(&subscribe(None, 1)))).await.ok();
        let Some(Frame::Subscribed(_)) = try_read_frame(&mut recv).await else {
            return open;
        };
        open.push((send, recv));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn more_publishers_than_fit_store_each_record_once() {
    const SHARDS: u16 = 64;
    const PUBLISHERS: u64 = 16;
    let broker = small_broker(SHARDS).await;
    let client = client_of(&broker).await;
    let mut publishers = Vec::new();
    let mut sent = 0;
    let mut next_numbers = || {
        sent += u64::from(SHARDS);
        sent - u64::from(SHARDS)..sent
    };
    for _ in 0..PUBLISHERS {
        let publisher = within(client.publisher(STREAM).open()).await.unwrap();
        publish_with(&publisher, next_numbers(), 8).await;
        publishers.push(publisher);
    }
    until_metric(&broker, CLOSED, |closed| closed > 0).await;
    publish_with(&publishers[0], next_numbers(), 8).await;
    for publisher in publishers {
        within(publisher.close()).await.unwrap();
    }
    let subscription = client.subscribe(STREAM).start(felix_client::Start::Earliest);
    let mut subscription = within(subscription.open()).await.unwrap();
    let mut numbers = Vec::new();
    for _ in 0..sent {
        numbers.push(next_number(&mut subscription).await);
    }
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(0..sent));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_that_had_many_publishers_keep_none_of_the_permits() {
    const SHARDS: u16 = 256;
    let broker = small_broker(SHARDS).await;
    let mut clients = Vec::new();
    // The limits of streams that these have grown take more memory than the permits that a subscriber leaves.
    for _ in 0..12 {
        let client = client_of(&broker).await;
        let publisher = within(client.publisher(STREAM).open()).await.unwrap();
        within(publisher.close()).await.unwrap();
        clients.push(client);
    }
    let reader = client_of(&broker).await;
    within(reader.subscribe(STREAM).open()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscriptions_take_the_permits_of_idle_publishers_but_leave_them_a_way_back() {
    const PUBLISHERS: u128 = 200;
    let broker = small_broker(1).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let mut publishers = Vec::new();
    for producer in 0..PUBLISHERS {
        let (mut send, mut recv) = publisher_of(&connection, producer).await;
        within(send.write_all(&batch(producer, 0, b"first")))
            .await
            .unwrap();
        assert_eq!(responses(&mut recv, 1).await, [Ok(producer as u64)]);
        publishers.push((send, recv));
    }
    // This one is in the middle of a batch, so it is not idle.
    let (mut busy, mut busy_acks) = publishers.remove(2);
    let second = batch(2, 1, b"second");
    within(busy.write_all(&second[..20])).await.unwrap();

    let (_endpoint, readers, _control, _answers) = greeted(&broker).await;
    // Only time makes a publisher idle.
    sleep(Duration::from_millis(2100)).await;
    let subscriptions = subscribe_until_refused(&readers).await;
    // The readers leave room for 160 publishers.
    assert!(subscriptions.len() > 1500, "{}", subscriptions.len());
    assert!(metric(&broker.metrics_text(), CLOSED) >= Some(30));

    let reset = within(publishers[2].1.read(&mut [0])).await.unwrap_err();
    assert_eq!(reset, ReadError::Reset(ErrorCode::Overloaded.to_wire().into()));
    let (mut send, mut recv) = publisher_again(&connection, 3).await;
    within(send.write_all(&batch(3, 0, b"first"))).await.unwrap();
    assert_eq!(responses(&mut recv, 1).await, [Ok(3)], "a retry is recognized");
    within(busy.write_all(&second[20..])).await.unwrap();
    assert_eq!(responses(&mut busy_acks, 1).await, [Ok(PUBLISHERS as u64)]);
}
