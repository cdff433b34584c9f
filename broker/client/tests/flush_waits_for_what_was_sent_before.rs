//! Tests of `flush`. It returns once everything that was sent before it is answered, even if others keep sending. It returns `Ok`
//! only if no record has failed unreported.

use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use crate::support::{Broker, SHORT_TIMEOUT, STREAM};
use felix_client::{ErrorKind, PublishError, Publisher, Record};

/// Timeout for an event that never comes if the test fails.
const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test]
async fn what_comes_later_is_not_waited_for() {
    comes_later(1).await;
}

#[tokio::test]
async fn what_comes_later_to_another_shard_is_not_waited_for() {
    comes_later(2).await;
}

/// Records without keys go to the shards round-robin.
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

/// A publisher whose broker is gone for good, with a short delivery timeout.
async fn without_a_broker(shards: usize) -> Publisher {
    let broker = Broker::start(shards).await;
    let builder = broker.builder().delivery_timeout(SHORT_TIMEOUT);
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

fn not_acknowledged(result: Result<(), PublishError>) -> u64 {
    match result {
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
async fn what_was_under_way_when_the_client_was_aborted_may_be_stored() {
    let broker = Broker::start(1).await;
    let client = broker.builder().connect().await.unwrap();
    let publisher = client.publisher(STREAM).open().await.unwrap();
    drop(publisher.send(Record::new("under way")).await.unwrap());
    client.abort().await;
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

#[tokio::test]
async fn closing_the_client_waits_for_the_records_of_all_publishers() {
    let broker = Broker::start(2).await;
    let client = broker.client().await;
    let kept = client.publisher(STREAM).open().await.unwrap();
    let dropped = client.publisher(STREAM).linger(TIMEOUT).open().await.unwrap();
    broker.answer(0);
    let first = kept.send(Record::new("first")).await.unwrap();
    let second = dropped.send(Record::new("second")).await.unwrap();
    drop(dropped);
    let answering = async {
        broker.received(2).await;
        broker.answer(usize::MAX);
    };
    let (closed, ()) = tokio::join!(client.try_close(), answering);
    closed.unwrap();
    for ack in [first, second] {
        ack.try_take().unwrap().unwrap();
    }
}

#[tokio::test]
async fn closing_the_client_reports_the_failures_that_nobody_has_seen() {
    let broker = Broker::start(2).await;
    let builder = broker.builder().delivery_timeout(SHORT_TIMEOUT);
    let client = builder.connect().await.unwrap();
    let publisher = client.publisher(STREAM).open().await.unwrap();
    broker.stop().await;
    drop(publisher.send(Record::new("seen")).await.unwrap());
    assert_eq!(not_acknowledged(publisher.flush().await), 1);
    for _ in 0..3 {
        drop(publisher.send(Record::new("unseen")).await.unwrap());
    }
    assert_eq!(not_acknowledged(client.try_close().await), 3);
}
