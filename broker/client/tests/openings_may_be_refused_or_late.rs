//! Tests with a broker that refuses to open publishers and subscriptions, or is slow to. Records and calls of `open` still get a
//! result within the delivery timeout.

use std::time::Duration;

use crate::support::{Broker, SHORT_TIMEOUT, STREAM};
use felix_client::{Client, ConnectError, ErrorCode, ErrorKind, PublishError, Record, SubscribeError};

/// Timeout for an event that never comes if the test fails.
const TIMEOUT: Duration = Duration::from_secs(30);

async fn within<T>(awaited: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, awaited).await.unwrap()
}

async fn client_with_short_timeout(broker: &Broker) -> Client {
    let builder = broker.builder().delivery_timeout(SHORT_TIMEOUT);
    builder.connect().await.unwrap()
}

#[tokio::test]
async fn a_record_is_given_up_while_its_publisher_is_refused() {
    let broker = Broker::start(1).await;
    let publisher = client_with_short_timeout(&broker)
        .await
        .publisher(STREAM)
        .open()
        .await
        .unwrap();
    broker.silent(true);
    let sent = publisher.send(Record::new("sent")).await.unwrap();
    broker.received(1).await;
    broker.close_to_publishers(Some(ErrorCode::Overloaded));
    broker.drop_connections();
    let error = within(sent).await.unwrap_err();
    assert!(matches!(error, PublishError::TimedOut { .. }), "{error}");
    let unsent = publisher.send(Record::new("unsent")).await.unwrap();
    let error = within(unsent).await.unwrap_err();
    assert!(matches!(error, PublishError::NotSent { .. }), "{error}");
    broker.silent(false);
    broker.close_to_publishers(None);
    // The first of these records may time out before the next attempt to open.
    while within(publisher.send(Record::new("next")).await.unwrap())
        .await
        .is_err()
    {}
    assert_eq!(broker.stored(0).last().unwrap(), b"next");
}

#[tokio::test]
async fn a_publisher_that_is_refused_again_and_again_learns_why() {
    let broker = Broker::start(2).await;
    let client = client_with_short_timeout(&broker).await;
    broker.close_to_publishers(Some(ErrorCode::TooManyPublishers));
    let error = within(client.publisher(STREAM).open()).await.unwrap_err();
    assert!(
        matches!(
            error,
            PublishError::Refused {
                code: ErrorCode::TooManyPublishers,
                ..
            }
        ),
        "{error}"
    );
    assert_eq!(error.kind(), ErrorKind::Retry);
    broker.close_to_publishers(None);
    within(client.publisher(STREAM).open()).await.unwrap();
}

#[tokio::test]
async fn a_subscription_that_gets_no_answer_is_given_up() {
    let broker = Broker::start(1).await;
    let client = client_with_short_timeout(&broker).await;
    broker.slow_to_open(true);
    let error = within(client.subscribe(STREAM).open()).await.unwrap_err();
    assert!(
        matches!(error, SubscribeError::Connect(ConnectError::TimedOut { .. })),
        "{error}"
    );
}

#[tokio::test]
async fn a_connection_that_has_no_stream_left_is_named_as_the_reason() {
    let broker = Broker::start(1).await;
    let client = client_with_short_timeout(&broker).await;
    let mut subscriptions = Vec::new();
    loop {
        match within(client.subscribe(STREAM).open()).await {
            Ok(subscription) => subscriptions.push(subscription),
            Err(SubscribeError::Connect(ConnectError::NoStreamLeft { .. })) => break,
            // This happens on a busy machine.
            Err(SubscribeError::Connect(ConnectError::TimedOut { .. })) => {}
            Err(error) => panic!("{error}"),
        }
    }
    let error = within(client.publisher(STREAM).open()).await.unwrap_err();
    assert!(
        matches!(error, PublishError::Connect(ConnectError::NoStreamLeft { .. })),
        "{error}"
    );
}

#[tokio::test]
async fn a_dropped_publisher_that_is_refused_ends() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let publisher = client.publisher(STREAM).open().await.unwrap();
    broker.close_to_publishers(Some(ErrorCode::TooManyPublishers));
    broker.drop_connections();
    broker.openings(3).await;
    drop((publisher, client));
    // The connection is closed when its last user is dropped.
    within(broker.until_all_closed()).await;
}

#[tokio::test]
async fn a_publisher_that_is_opened_after_the_timeout_stores_what_comes_next() {
    let broker = Broker::start(1).await;
    let publisher = client_with_short_timeout(&broker)
        .await
        .publisher(STREAM)
        .open()
        .await
        .unwrap();
    broker.silent(true);
    let late = publisher.send(Record::new("late")).await.unwrap();
    broker.received(1).await;
    broker.slow_to_open(true);
    broker.drop_connections();
    broker.openings(2).await;
    let error = within(late).await.unwrap_err();
    assert!(matches!(error, PublishError::TimedOut { .. }), "{error}");
    broker.silent(false);
    broker.slow_to_open(false);
    let next = publisher.send(Record::new("next")).await.unwrap();
    within(next).await.unwrap();
    assert_eq!(broker.stored(0), [b"late", b"next"]);
}

#[tokio::test]
async fn mistakes_with_names_are_explained() {
    let broker = Broker::start(1).await;
    let orders = broker.client().await.subscribe(STREAM);
    for name in ["", "a b", "-a", &"n".repeat(64)] {
        let error = orders.clone().name(name).open().await.unwrap_err();
        assert!(error.to_string().contains("name has 1 to 63"), "{error}");
    }
    let mut unnamed = orders.clone().open().await.unwrap();
    assert!(matches!(unnamed.commit().await, Err(SubscribeError::NotNamed)));
    let billing = orders.name("billing");
    let both = billing.resume(unnamed.position()).open().await;
    assert!(matches!(both, Err(SubscribeError::NameAndPosition)));
}
