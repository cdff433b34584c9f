//! A deletion of records frees the disk of each replica, survives a failover and a move, and waits for the end of an upgrade.

use felix_client::{Delivery, Start};
use hyper::Method;
use serde_json::{Value, json};

use super::{
    durable_moves::drain,
    records::{publisher, send},
    test_cluster::{TestCluster, until},
};
use crate::support::{STREAM, logs, next, number_of, within};

const RECORD_BYTES: usize = 50_000;

async fn delete(cluster: &TestCluster, broker: u8, stream: &str, body: Value) -> (u16, Value) {
    let path = format!("streams/{stream}/delete-records");
    cluster.change(broker, Method::POST, &path, Some(body)).await
}

/// Publishes four records, deletes the first three through a broker that does not lead the shard, and returns the leader.
async fn keep_last_of_four(cluster: &TestCluster, stream: &str) -> u8 {
    let leader = cluster.leaders(0, stream).await[0];
    let client = cluster[leader].client().await;
    send(&publisher(&client, stream).await, 0..4, 8).await;
    let mut reader = within(client.subscribe(stream).start(Start::Earliest).open())
        .await
        .unwrap();
    let mut last = 0;
    for _ in 0..4 {
        if let Delivery::Record(record) = next(&mut reader).await {
            last = record.offset;
        }
    }
    let (status, deleted) = delete(cluster, (leader + 1) % 3, stream, json!({"beforeOffset": last})).await;
    assert_eq!(
        (status, deleted["shards"][0]["firstOffset"].as_u64()),
        (200, Some(last)),
        "{deleted}"
    );
    leader
}

async fn has_only_last_of_four(cluster: &TestCluster, broker: u8, stream: &str) {
    let client = cluster[broker].client().await;
    let from = async |start| {
        within(client.subscribe(stream).start(start).open())
            .await
            .unwrap()
    };
    let is_last = |delivery| matches!(delivery, Delivery::Record(record) if number_of(&record.value) == 3);
    assert!(is_last(next(&mut from(Start::Earliest).await).await));
    let mut behind = from(Start::Offset(0)).await;
    assert!(matches!(next(&mut behind).await, Delivery::Gap(_)));
    assert!(is_last(next(&mut behind).await));
}

#[tokio::test]
async fn all_replicas_free_their_disk_and_the_next_leader_keeps_the_first_offset() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    cluster.put_stream(0, STREAM, json!({"class": "quorum"})).await;
    let leader = cluster.stable_leaders(STREAM).await[0];
    let client = cluster[0].client().await;
    send(&publisher(&client, STREAM).await, 0..8, RECORD_BYTES).await;
    assert!(logs::live_bytes(&cluster[leader]).await > RECORD_BYTES as u64);
    assert_eq!(delete(&cluster, 1, STREAM, json!({"all": true})).await.0, 200);
    for broker in 0..3 {
        until(
            async || logs::live_bytes(&cluster[broker]).await,
            |bytes| *bytes < RECORD_BYTES as u64,
        )
        .await;
    }

    let leader = keep_last_of_four(&cluster, STREAM).await;
    for broker in 0..3 {
        let copies = async || logs::find(&cluster.volume(broker), &[b'.'; RECORD_BYTES / 2]);
        until(copies, Vec::is_empty).await;
    }
    cluster.kill(leader).await;
    has_only_last_of_four(&cluster, (leader + 1) % 3, STREAM).await;
}

#[tokio::test]
async fn a_durable_shard_takes_its_first_offset_to_another_broker() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    cluster.put_stream(0, STREAM, json!({"class": "durable"})).await;
    let former = keep_last_of_four(&cluster, STREAM).await;
    cluster.start(3).await;
    drain(&cluster, former, Method::PUT).await;
    let other = (former + 1) % 3;
    let leader = until(
        async || cluster.leaders(other, STREAM).await[0],
        |leader| *leader != former,
    )
    .await;
    has_only_last_of_four(&cluster, leader, STREAM).await;
}

#[tokio::test]
async fn a_shard_that_is_down_does_not_keep_the_others_from_deleting() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    cluster
        .put_stream(0, STREAM, json!({"class": "durable", "shards": 3}))
        .await;
    let down = cluster.leaders(0, STREAM).await[0];
    cluster.kill(down).await;
    let api = cluster[(down + 1) % 3].api();
    let path = "/api/v1/streams/orders/delete-records";
    let (status, refusal) = api.call(Method::POST, path, Some(json!({"all": true}))).await;
    let message = refusal["message"].as_str().unwrap();
    assert!(status >= 500 && message.starts_with("shard 0: "), "{refusal}");
    assert!(message.ends_with("the other shards are deleted"), "{refusal}");
}
