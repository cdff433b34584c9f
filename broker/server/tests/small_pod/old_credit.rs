//! Clients that each had a large window once, and then use all of that credit at the same time.

use bytes::Bytes;
use felix_wire::{Frame, Reserve};
use serde_json::json;

use crate::{
    pod::Pod,
    support::{
        STREAM, publish_with,
        wire::{batch, encoded, greeted, publisher_of},
        within,
    },
};

const LIMIT: u64 = 256 << 20;
/// Each can make the broker hold 1 MiB, which is the window of a QUIC stream.
const CLIENTS: u128 = 400;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn credit_beyond_the_memory_limit_costs_connections_and_not_the_broker() {
    let pod = Pod::start_on(tempfile::tempdir().unwrap(), LIMIT, &["--lanes", "1"]).await;
    pod.create_stream(STREAM, json!({ "publishBytesPerSecond": 64 << 10 }))
        .await;
    pod.create_stream("good", json!({})).await;
    let mut clients = Vec::new();
    for producer in 0..CLIENTS {
        let client = greeted(&pod.broker).await;
        // The only connection with a publisher gets the largest window.
        let (mut send, mut recv) = publisher_of(&client.1, producer).await;
        send.finish().unwrap();
        within(recv.read_to_end(1 << 10)).await.unwrap();
        clients.push(client);
    }
    let good = pod.client(0).await;
    let good_publisher = within(good.publisher("good").open()).await.unwrap();
    let mut publishers = Vec::new();
    for (producer, client) in (0..).zip(&clients) {
        publishers.push(publisher_of(&client.1, producer).await);
    }
    let evicted = "felix_connections_evicted_total";
    assert_eq!(
        pod.metric(evicted).await,
        0,
        "unused credit is no reason to close anybody"
    );

    // While the reservation waits for the rate limit, the broker does not read the batches behind it.
    let reserve = encoded(&Frame::Reserve(Reserve { bytes: 500_000 }));
    let batches = Bytes::from([&reserve[..], &batch(0, 0, &vec![0; 500_000]).repeat(2)].concat());
    for (send, _) in &mut publishers {
        within(send.write_chunk(batches.clone())).await.ok();
    }
    for (send, _) in &mut publishers {
        send.finish().ok();
        within(send.stopped()).await.ok();
    }
    let closed = pod.metric(evicted).await;
    eprintln!("{closed} of {CLIENTS} connections were closed");
    assert!(closed > 0);
    publish_with(&good_publisher, 0..1, 100).await;
    pod.check().await;
}
