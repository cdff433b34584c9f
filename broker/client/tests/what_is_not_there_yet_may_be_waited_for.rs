//! Tests of `ready_timeout`: a program starts before the CA file, the broker and the stream exist, as when one manifest creates
//! everything, and waits for them.

use std::time::Duration;

use crate::support::{Broker, SHORT_TIMEOUT, STREAM};
use felix_client::{Client, ErrorCode, ErrorKind, MetadataError, Record, Start};

/// Timeout for an event that never comes if the test fails.
const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test]
async fn everything_comes_later_than_the_program() {
    let broker = Broker::start(2).await;
    let address = broker.address.to_string();
    let ca_pem = broker.ca_pem.clone();
    broker.missing(true);
    broker.stop().await;
    let folder = tempfile::tempdir().unwrap();
    let ca_file = folder.path().join("ca.crt");
    let builder = Client::builder(&address)
        .server_name("localhost")
        .ca_file(&ca_file)
        .connect_timeout(Duration::ZERO)
        .ready_timeout(TIMEOUT);
    let program = tokio::spawn(async move {
        let client = builder.connect().await.unwrap();
        let (metadata, publisher, subscription) = tokio::join!(
            client.metadata(STREAM),
            client.publisher(STREAM).open(),
            client.subscribe(STREAM).start(Start::Earliest).open(),
        );
        assert_eq!(metadata.unwrap().shards, 2);
        let ack = publisher.unwrap().send(Record::new("x")).await.unwrap();
        ack.await.unwrap();
        subscription.unwrap().next().await.unwrap().unwrap();
    });
    tokio::task::yield_now().await;
    std::fs::write(&ca_file, "").unwrap();
    tokio::task::yield_now().await;
    std::fs::write(&ca_file, ca_pem).unwrap();
    let broker = broker.restart().await;
    // Each of the three calls has been refused at least once.
    broker.metadata_requests(6).await;
    assert!(!program.is_finished());
    broker.missing(false);
    tokio::time::timeout(TIMEOUT, program).await.unwrap().unwrap();
}

#[tokio::test]
async fn nobody_waits_for_longer_than_was_said() {
    let broker = Broker::start(1).await;
    let builder = broker.builder().ready_timeout(SHORT_TIMEOUT);
    let client = builder.connect().await.unwrap();
    let error = client.metadata("nothing").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::DoNotRetry);
    let code = ErrorCode::UnknownStream;
    assert!(
        matches!(error, MetadataError::Refused { code: reported, .. } if reported == code),
        "{error}"
    );
    broker.metadata_requests(2).await;
}
