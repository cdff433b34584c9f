//! Tests of idempotent publishing: connections break at every point, and every record is stored once, in order, and is
//! acknowledged.

use std::time::{Duration, Instant};

use crate::support::{Broker, STREAM};
use felix_client::{ErrorCode, ErrorKind, PublishError, Record};

#[tokio::test]
async fn lost_acknowledgements_are_had_again_without_storing_twice() {
    let broker = Broker::start(1).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    broker.silent(true);
    let mut acks = Vec::new();
    for n in 0..5_u8 {
        acks.push(publisher.send(Record::new(&[n])).await.unwrap());
    }
    broker.received(1).await;
    broker.silent(false);
    broker.drop_connections();
    for (n, ack) in acks.into_iter().enumerate() {
        assert_eq!(ack.await.unwrap().offset, n as u64);
    }
    assert_eq!(broker.stored(0), [[0], [1], [2], [3], [4]]);
}

#[tokio::test]
async fn a_broker_that_refuses_retries_is_asked_with_backoff() {
    let broker = Broker::start(1).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    broker.silent(true);
    let _ack = publisher.send(Record::new("a")).await.unwrap();
    broker.received(1).await;
    broker.refuse(ErrorCode::Overloaded, usize::MAX);
    broker.silent(false);
    broker.drop_connections();
    let began = Instant::now();
    broker.openings(12).await;
    // Eleven of the shortest pauses are 550 ms.
    assert!(began.elapsed() > Duration::from_secs(1));
}

#[tokio::test]
async fn a_refused_retry_of_what_is_stored_costs_no_later_record() {
    let broker = Broker::start(1).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    broker.silent(true);
    let first = publisher.send(Record::new("a")).await.unwrap();
    broker.received(1).await;
    broker.refuse(ErrorCode::Overloaded, 1);
    broker.silent(false);
    broker.drop_connections();
    assert_eq!(first.await.unwrap().offset, 0);
    let second = publisher.send(Record::new("b")).await.unwrap();
    assert_eq!(second.await.unwrap().offset, 1);
    assert_eq!(broker.stored(0), [b"a", b"b"]);
}

#[tokio::test]
async fn connections_that_break_again_and_again_lose_nothing() {
    let broker = Broker::start(1).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    let mut acks = Vec::new();
    for n in 0..400_u32 {
        acks.push(publisher.send(Record::new(&n.to_le_bytes())).await.unwrap());
        if n % 40 == 20 {
            broker.drop_connections();
        }
    }
    for (n, ack) in acks.into_iter().enumerate() {
        assert_eq!(ack.await.unwrap().offset, n as u64);
    }
    let expected: Vec<_> = (0..400_u32).map(|n| n.to_le_bytes().to_vec()).collect();
    assert_eq!(broker.stored(0), expected);
}

#[tokio::test]
async fn a_new_incarnation_makes_what_is_in_flight_unknown_and_goes_on() {
    let broker = Broker::start(1).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    publisher
        .send(Record::new("stored"))
        .await
        .unwrap()
        .await
        .unwrap();
    broker.silent(true);
    let in_flight = publisher.send(Record::new("in flight")).await.unwrap();
    broker.received(2).await;
    broker.new_incarnation();
    broker.silent(false);
    broker.drop_connections();
    let error = in_flight.await.unwrap_err();
    assert!(matches!(error, PublishError::NewIncarnation), "{error}");
    assert_eq!(error.kind(), ErrorKind::Unknown);
    let receipt = publisher.send(Record::new("next")).await.unwrap().await.unwrap();
    assert_eq!(receipt.offset, 0);
    assert_eq!(broker.stored(0), [b"next"]);
}

#[tokio::test]
async fn a_producer_that_was_forgotten_starts_a_new_epoch_and_loses_nothing() {
    let broker = Broker::start(1).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    publisher.send(Record::new("a")).await.unwrap().await.unwrap();
    for (value, offset, reconnects) in [("b", 1, false), ("c", 2, true)] {
        broker.forget_producers();
        if reconnects {
            broker.drop_connections();
            broker.openings(3).await;
        }
        let ack = publisher.send(Record::new(value)).await.unwrap();
        assert_eq!(ack.await.unwrap().offset, offset);
    }
    assert_eq!(broker.stored(0), [b"a", b"b", b"c"]);
}

#[tokio::test]
async fn what_a_broker_may_have_that_forgot_the_producer_is_not_sent_to_it_again() {
    let broker = Broker::start(1).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    broker.silent(true);
    let ack = publisher.send(Record::new("a")).await.unwrap();
    broker.received(1).await;
    broker.forget_producers();
    broker.silent(false);
    broker.drop_connections();
    let error = ack.await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unknown, "{error}");
    assert_eq!(broker.stored(0), [b"a"]);
}

#[tokio::test]
async fn a_refused_batch_is_reported_and_later_ones_are_stored_in_order() {
    let broker = Broker::start(1).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    publisher.send(Record::new("first")).await.unwrap().await.unwrap();
    broker.refuse(ErrorCode::Overloaded, 1);
    let error = publisher
        .send(Record::new("refused"))
        .await
        .unwrap()
        .await
        .unwrap_err();
    assert!(
        matches!(
            error,
            PublishError::Refused {
                code: ErrorCode::Overloaded,
                ..
            }
        ),
        "{error}"
    );
    assert_eq!(error.kind(), ErrorKind::Retry);
    assert_eq!(
        publisher
            .send(Record::new("again"))
            .await
            .unwrap()
            .await
            .unwrap()
            .offset,
        1
    );
    assert_eq!(broker.stored(0), [b"first".to_vec(), b"again".to_vec()]);
}
