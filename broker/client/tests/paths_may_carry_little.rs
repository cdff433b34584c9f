//! Tests with a local path whose MTU is smaller than that of the loopback interface, as in a network namespace or behind a
//! Service. Clients connect, and everything arrives.

use crate::support::{Broker, STREAM};
use felix_client::{Client, Delivery, Record, Start};
use felix_lossy_proxy::{Faults, Path};

/// The size of the IPv4 and UDP headers.
const HEADERS: usize = 28;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn packets_of_1500_and_of_1280_bytes_are_enough() {
    for packet in [1500, 1280] {
        let broker = Broker::start(1).await;
        let path = Path::before(broker.address, Faults::NONE, 1).unwrap();
        path.narrow(packet - HEADERS);
        let builder = Client::builder(&path.address().to_string()).ca_pem(&broker.ca_pem);
        let client = builder.server_name("localhost").connect().await.unwrap();
        let publisher = client.publisher(STREAM).open().await.unwrap();
        let mut subscription = client
            .subscribe(STREAM)
            .start(Start::Earliest)
            .open()
            .await
            .unwrap();
        for size in [10, 100_000, 1_000_000] {
            let ack = publisher.send(Record::new(vec![7; size])).await.unwrap();
            ack.await.unwrap();
            let delivery = subscription.next().await.unwrap();
            assert!(matches!(delivery, Some(Delivery::Record(record)) if record.value.len() == size));
        }
    }
}
