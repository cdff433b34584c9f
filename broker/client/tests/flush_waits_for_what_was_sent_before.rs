//! `flush` returns once all that was sent before it is answered, though others send without a pause. It says `Ok` only where nothing
//! has failed in silence.

use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use crate::support::{Broker, STREAM};
use felix_client::{ErrorKind, PublishError, Publisher, Record};

/// How long something may take that would otherwise never come.
const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test]
async fn what_comes_later_is_not_waited_for() {
    comes_later(1).await;
}

#[tokio::test]
async fn what_comes_later_to_another_shard_is_not_waited_for() {
    comes_later(2).await;
}

/// Without keys, records go to one shard after the other.
async fn comes_later(shards: usize) {
    let broker = Broker::start(shards).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    broker.answer(0);
    let before = publisher.send(Record::new("before")).await.unwrap();
    let flushed = publisher.clone();
    let mut flushing = pin!(flushed.flush());
    let polled = flushing.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    assert!(polled.is_pending());
    broker.received(1).await;
    let later = publisher.send(Record::new("later")).await.unwrap();
    broker.answer(1);
    tokio::time::timeout(TIMEOUT, flushing).await.unwrap().unwrap();
    assert!(before.try_take().is_some() && later.try_take().is_none());
    broker.answer(usize::MAX);
    publisher.close().await.unwrap();
    assert!(later.try_take().is_some());
}

/// A publisher whose broker has gone for good, and that gives up soon.
async fn without_a_broker(shards: usize) -> Publisher {
    let broker = Broker::start(shards).await;
    let builder = broker.builder().delivery_timeout(Duration::from_millis(300));
    let publisher = builder
        .connect()
        .await
        .unwrap()
        .publisher(STREAM)
        .open()
        .await
        .unwrap();
    broker.stop().await;
    publisher
}

fn not_acknowledged(told: Result<(), PublishError>) -> u64 {
    match told {
        Err(PublishError::NotAcknowledged { records, error }) if error.kind() != ErrorKind::DoNotRetry => {
            records
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn what_was_lost_is_counted_once() {
    let publisher = without_a_broker(2).await;
    for _ in 0..10 {
        drop(publisher.send(Record::new("lost")).await.unwrap());
    }
    assert_eq!(not_acknowledged(publisher.flush().await), 10);
    publisher.flush().await.unwrap();
    let mut batch = publisher.batch();
    for _ in 0..5 {
        batch.push(&Record::new("lost")).unwrap();
    }
    drop(publisher.send_batch(batch).await.unwrap());
    assert_eq!(not_acknowledged(publisher.close().await), 5);
}

#[tokio::test]
async fn every_clone_learns_of_what_failed_since_it_was_made() {
    let publisher = without_a_broker(1).await;
    let clones = [publisher.clone(), publisher.clone()];
    for clone in &clones {
        drop(clone.send(Record::new("lost")).await.unwrap());
    }
    for clone in &clones {
        assert_eq!(not_acknowledged(clone.flush().await), 2);
        clone.flush().await.unwrap();
    }
    publisher.clone().flush().await.unwrap();
}

#[tokio::test]
async fn what_was_under_way_when_the_client_was_closed_may_be_stored() {
    let broker = Broker::start(1).await;
    let client = broker.builder().connect().await.unwrap();
    let publisher = client.publisher(STREAM).open().await.unwrap();
    drop(publisher.send(Record::new("under way")).await.unwrap());
    client.close().await;
    match publisher.close().await {
        Err(PublishError::NotAcknowledged { records: 1, error }) => {
            assert_eq!(error.kind(), ErrorKind::Unknown);
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn what_an_ack_has_reported_is_not_reported_again() {
    let publisher = without_a_broker(1).await;
    let ack = publisher.send(Record::new("lost")).await.unwrap();
    ack.await.unwrap_err();
    publisher.close().await.unwrap();
}
