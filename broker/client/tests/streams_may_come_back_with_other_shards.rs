//! Tests in which a stream is deleted and created again. Publishers and subscriptions continue. If the number of shards has
//! changed, they end with an error, because they would otherwise send keys to the wrong shards or silently leave records unread.

use std::time::Duration;

use crate::support::{Broker, SHORT_TIMEOUT, STREAM};
use felix_client::{
    Delivery, ErrorCode, ErrorKind, GapReason, PublishError, Publisher, Record, SubscribeError,
};

/// Timeout for an event that never comes if the test fails.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Sends records until an error is final, and returns that error.
async fn last_error(publisher: &Publisher) -> PublishError {
    loop {
        let error = match publisher.send(Record::new("x")).await {
            Ok(ack) => ack.await.unwrap_err(),
            Err(error) => error,
        };
        if error.kind() == ErrorKind::DoNotRetry {
            return error;
        }
    }
}

#[tokio::test]
async fn more_or_fewer_end_what_was_open() {
    for (before, after) in [(1, 3), (3, 1)] {
        let broker = Broker::start(before).await;
        let client = broker.client().await;
        let mut subscription = client.subscribe(STREAM).open().await.unwrap();
        let publisher = client.publisher(STREAM).open().await.unwrap();
        publisher.send(Record::new("1")).await.unwrap().await.unwrap();
        let first = subscription.next().await.unwrap();
        assert!(matches!(first, Some(Delivery::Record(_))));

        broker.new_incarnation_with(after);
        broker.drop_connections();
        for _ in 0..before {
            let error = last_error(&publisher).await;
            assert!(
                matches!(error, PublishError::ShardsChanged { shards } if shards as usize == after),
                "{error}"
            );
        }
        let error = subscription.next().await.unwrap_err();
        assert!(
            matches!(error, SubscribeError::ShardsChanged { shards } if shards as usize == after),
            "{error}"
        );
        assert!(subscription.next().await.unwrap().is_none(), "it is over");

        let publisher = client.publisher(STREAM).open().await.unwrap();
        publisher.send(Record::new("2")).await.unwrap().await.unwrap();
    }
}

#[tokio::test]
async fn a_batch_of_the_former_publisher_is_refused() {
    let broker = Broker::start(3).await;
    let client = broker.client().await;
    let former = client.publisher(STREAM).open().await.unwrap();
    broker.new_incarnation_with(1);
    let publisher = client.publisher(STREAM).open().await.unwrap();
    let mut batch = former.batch();
    let record = Record::new("x");
    batch.push(&record).unwrap();
    let filled = publisher.fill(&mut batch, &record).await;
    assert!(matches!(filled, Err(PublishError::OtherPublisher)));
    let sent = publisher.send_batch(batch).await;
    assert!(matches!(sent, Err(PublishError::OtherPublisher)));
}

#[tokio::test]
async fn a_publisher_outlives_its_stream() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let publisher = client.publisher(STREAM).open().await.unwrap();
    publisher.send(Record::new("1")).await.unwrap().await.unwrap();

    broker.close_to_publishers(Some(ErrorCode::UnknownStream));
    broker.drop_connections();
    let error = publisher.send(Record::new("2")).await.unwrap().await.unwrap_err();
    assert!(error.to_string().contains("UnknownStream"), "{error}");

    broker.new_incarnation();
    broker.close_to_publishers(None);
    while publisher.send(Record::new("3")).await.unwrap().await.is_err() {}
    assert_eq!(broker.stored(0), [b"3"]);
}

#[tokio::test]
async fn a_subscription_outlives_its_stream() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let mut subscription = client.subscribe(STREAM).open().await.unwrap();
    broker.close_to_subscribers(Some(ErrorCode::UnknownStream));
    broker.drop_connections();
    let recreate = async {
        // The subscription was refused once, and tries again.
        broker.openings(3).await;
        broker.new_incarnation();
        broker.close_to_subscribers(None);
    };
    let both = async { tokio::join!(subscription.next(), recreate) };
    let (next, ()) = tokio::time::timeout(TIMEOUT, both).await.unwrap();
    let Some(Delivery::Gap(gap)) = next.unwrap() else {
        panic!("no gap")
    };
    assert_eq!(gap.reason, GapReason::FormerIncarnation);
}

#[tokio::test]
async fn a_subscription_ends_if_its_stream_or_right_does_not_come_back() {
    for code in [ErrorCode::UnknownStream, ErrorCode::Forbidden] {
        let broker = Broker::start(1).await;
        let builder = broker.builder().delivery_timeout(SHORT_TIMEOUT);
        let client = builder.connect().await.unwrap();
        let mut subscription = client.subscribe(STREAM).open().await.unwrap();
        broker.close_to_subscribers(Some(code));
        broker.drop_connections();
        let error = subscription.next().await.unwrap_err();
        assert!(error.to_string().contains(code.name()), "{error}");
        assert!(subscription.next().await.unwrap().is_none(), "it is over");
    }
}
