//! Tests with a broker whose disk is full or whose log has failed: the client resumes when that ends, and otherwise reports the
//! cause.

use std::time::Duration;

use crate::support::{Broker, STREAM};
use felix_client::{Delivery, ErrorCode, Record, SubscribeError};

async fn within<T>(awaited: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(30), awaited)
        .await
        .unwrap()
}

#[tokio::test]
async fn publishing_resumes_by_itself_and_in_order() {
    for code in [ErrorCode::StorageFull, ErrorCode::LogFailed] {
        let broker = Broker::start(1).await;
        let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
        broker.refuse(code, usize::MAX);
        let mut acks = Vec::new();
        for number in 0..3 {
            acks.push(publisher.send(Record::new(vec![number])).await.unwrap());
            within(broker.openings(usize::from(number) + 2)).await;
        }
        broker.refuse(code, 0);
        for ack in acks {
            within(ack).await.unwrap();
        }
        assert_eq!(broker.stored(0), [[0], [1], [2]]);
    }
}

#[tokio::test]
async fn a_subscriber_learns_of_a_failed_log_and_may_go_on() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let mut subscription = client.subscribe(STREAM).open().await.unwrap();
    broker.close_to_subscribers(Some(ErrorCode::LogFailed));
    broker.drop_connections();
    for _ in 0..2 {
        let error = within(subscription.next()).await.unwrap_err();
        assert!(matches!(error, SubscribeError::Refused { code, .. } if code == ErrorCode::LogFailed));
    }
    broker.close_to_subscribers(None);
    let publisher = client.publisher(STREAM).open().await.unwrap();
    publisher.send(Record::new("x")).await.unwrap().await.unwrap();
    assert!(matches!(
        within(subscription.next()).await,
        Ok(Some(Delivery::Record(_)))
    ));
}
