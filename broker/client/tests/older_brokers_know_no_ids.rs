//! A broker that does not know ids would store each duplicate, so it gets no record with an id.

use felix_client::{PublishError, Record};

use crate::support::{Broker, STREAM};

#[tokio::test]
async fn a_record_with_an_id_fails_and_the_publisher_goes_on() {
    let broker = Broker::start(1).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    let error = publisher.send_with_id("a", Record::new("x")).await.unwrap_err();
    assert!(matches!(error, PublishError::IdsUnsupported), "{error}");
    let receipt = publisher.send(Record::new("y")).await.unwrap().await.unwrap();
    assert_eq!(receipt.offset, 0);
}
