//! A publisher of many quorum shards has channels at each leader, and moves them when one is killed.

use serde_json::json;

use super::test_cluster::{CLIENT_PORT, TestCluster};
use crate::{
    shared_streams::{SHARDS, publishers::Traffic},
    support::{STREAM, tap::Tap},
};

#[tokio::test]
async fn each_record_is_stored_once_and_in_order_when_a_leader_is_killed() {
    const LOST: u8 = 2;
    let mut cluster = TestCluster::new().with_three_brokers().await;
    let tap = Tap::new();
    let ca_pem = cluster.ca.pem();
    let addresses =
        [0, 1, 2].map(|number| tap.listen(cluster.address(number, CLIENT_PORT), ca_pem.as_bytes()));
    cluster
        .put_stream(0, STREAM, json!({"class": "quorum", "shards": SHARDS}))
        .await;
    assert!(cluster.stable_leaders(STREAM).await.contains(&LOST));

    let mut traffic = Traffic::open(&tap, addresses[0]).await;
    traffic.until_on_channels().await;
    traffic.lose_acks_of(cluster.address(LOST, CLIENT_PORT)).await;
    traffic.during(cluster.kill(LOST)).await;
    traffic.until_on_channels().await;
    traffic.check_stored().await;
}
