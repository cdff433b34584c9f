//! Every version opens the volumes in `tests/released/quorum-1`. Their shard has had several leaders and a replica that was replaced. It
//! holds five records of producer 7, and a named subscription that has committed the first. The brokers were killed with the last record
//! in their journals.

use std::path::Path;

use super::{
    records::from_the_start,
    test_cluster::{TestCluster, copy_volume},
};
use crate::support::{STREAM, next_number, numbered, wire, within};

#[tokio::test]
async fn the_first_format_opens() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/quorum-1");
    let mut cluster = TestCluster::new().with_sample_clock();
    for broker in 0..3 {
        let mut printed = Vec::new();
        copy_volume(&sample.join(broker.to_string()), &cluster.volume(broker));
        assert!(felix_broker::check(&cluster.volume(broker), &mut printed).unwrap());
        assert!(printed.starts_with(b"orders, copy of shard 0"));
    }
    // Broker 2 has the replica that was added later. With only two brokers running, both replicas have to be good.
    cluster.start(0).await;
    cluster.start(2).await;
    let leader = cluster.leaders(0, STREAM).await[0];
    let (_endpoint, connection, _send, _recv) = wire::greeted(&cluster[leader]).await;
    let (mut send, mut recv) = wire::publisher_again(&connection, 7).await;
    // The first two are retries.
    for number in [0, 4, 5] {
        within(send.write_all(&wire::batch(7, number, &numbered(90 + number, 20))))
            .await
            .unwrap();
    }
    assert!(wire::responses(&mut recv, 3).await.iter().all(Result::is_ok));
    let client = cluster[0].client().await;
    let named = within(client.subscribe(STREAM).name("billing").open())
        .await
        .unwrap();
    for (mut subscription, first) in [(from_the_start(&client, STREAM).await, 0), (named, 1)] {
        for number in (first..5).chain([95]) {
            assert_eq!(next_number(&mut subscription).await, number);
        }
    }
    cluster.start(1).await;
    cluster.until_fully_replicated().await;
}
