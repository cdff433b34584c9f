//! Tests in which a broker vanishes with its machine or its network, without closing the connection. The client must notice that.

use std::time::{Duration, Instant};

use crate::support::{Broker, STREAM};
use felix_client::{Client, Record};
use felix_lossy_proxy::{Faults, Path};

/// The documented detection time for a client that publishes.
const NOTICED: Duration = Duration::from_secs(9);

/// The documented detection time for a client that only waits for records. Its next ping comes up to 15 s later.
const NOTICED_IN_QUIET: Duration = Duration::from_secs(24);

async fn client_through(path: &Path, broker: &Broker) -> Client {
    let builder = Client::builder(&path.address().to_string()).ca_pem(&broker.ca_pem);
    builder.server_name("localhost").connect().await.unwrap()
}

/// Cuts the path, and returns how long the client took to notice.
async fn noticed(path: &Path, client: &Client) -> Duration {
    let cut = Instant::now();
    path.cut();
    while client.broker().is_some() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    cut.elapsed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn by_a_client_that_publishes_without_pause() {
    let broker = Broker::start(1).await;
    let path = Path::before(broker.address, Faults::NONE, 1).unwrap();
    let client = client_through(&path, &broker).await;
    // This much may be in flight at once, so nothing is left to send when the path is cut.
    let publisher = client
        .publisher(STREAM)
        .buffer_bytes(64 << 10)
        .open()
        .await
        .unwrap();
    let publishing = tokio::spawn(async move {
        while let Ok(ack) = publisher.send(Record::new(vec![7; 1000])).await {
            drop(ack);
        }
    });
    broker.received(100).await;
    let noticed = noticed(&path, &client).await;
    publishing.abort();
    assert!(noticed <= NOTICED, "{noticed:?}");
}

#[tokio::test]
async fn by_a_client_that_waits_for_records() {
    let broker = Broker::start(1).await;
    let path = Path::before(broker.address, Faults::NONE, 1).unwrap();
    let client = client_through(&path, &broker).await;
    let _subscription = client.subscribe(STREAM).open().await.unwrap();
    let noticed = noticed(&path, &client).await;
    assert!(noticed <= NOTICED_IN_QUIET, "{noticed:?}");
}

#[tokio::test]
async fn by_a_client_that_waits_for_an_acknowledgement() {
    let broker = Broker::start(1).await;
    let path = Path::before(broker.address, Faults::NONE, 1).unwrap();
    let client = client_through(&path, &broker).await;
    let publisher = client.publisher(STREAM).open().await.unwrap();
    broker.silent(true);
    let _ack = publisher.send(Record::new("x")).await.unwrap();
    broker.received(1).await;
    // After this response the client knows that the record has arrived, so QUIC has nothing to retransmit.
    client.metadata(STREAM).await.unwrap();
    let noticed = noticed(&path, &client).await;
    assert!(noticed <= NOTICED, "{noticed:?}");
}

#[tokio::test]
async fn by_an_idle_client_whose_state_is_watched() {
    let broker = Broker::start(1).await;
    let path = Path::before(broker.address, Faults::NONE, 1).unwrap();
    let client = client_through(&path, &broker).await;
    assert!(client.state().is_connected);
    let noticed = noticed(&path, &client).await;
    assert!(noticed <= NOTICED, "{noticed:?}");
    assert!(!client.state().is_connected);
}
