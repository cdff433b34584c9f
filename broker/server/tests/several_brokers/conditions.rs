//! Gets and conditions reach the leader of their key, directly or through another broker, and versions outlast a failover.

use felix_client::ErrorCode;
use felix_wire::{Partitioner, ShardId};
use futures::future::join_all;
use hyper::Method;
use serde_json::json;

use super::{
    kafka::{KAFKA_PORT, three_brokers},
    test_cluster::{TestCluster, until},
};
use crate::{
    conditions::{code_of, count_up, put_if, value_of, version_of},
    kafka::client::{Kafka, batch},
    support::{STREAM, within},
};

const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

#[tokio::test]
async fn versions_are_judged_by_the_next_leader_as_by_the_former() {
    for cluster in [TestCluster::new(), TestCluster::new().without_direct_routes()] {
        let mut cluster = cluster.with_three_brokers().await;
        cluster
            .put_stream(0, STREAM, json!({"class": "quorum", "shards": 3}))
            .await;
        let leaders = cluster.stable_leaders(STREAM).await;
        let lost = leaders.into_iter().find(|leader| *leader != 0).unwrap();
        let client = cluster[0].client().await;
        let outdated = join_all(KEYS.map(|key| version_of(&client, key))).await;
        join_all(KEYS.iter().chain(&KEYS).map(|key| count_up(&client, key, 3))).await;
        let current = join_all(KEYS.map(|key| version_of(&client, key))).await;

        cluster.kill(lost).await;
        let publisher = within(client.publisher(STREAM).open()).await.unwrap();
        for (index, key) in KEYS.into_iter().enumerate() {
            assert_eq!(value_of(&client, key).await.unwrap(), "6");
            assert_eq!(
                code_of(put_if(&publisher, outdated[index], key, "").await),
                ErrorCode::Conflict
            );
            put_if(&publisher, current[index], key, "7").await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_growth_waits_for_kafkas_producer_at_another_broker_than_the_conditions() {
    let cluster = three_brokers().await;
    let spec = |shards: u16| json!({"class": "durable", "partitioner": "kafka", "shards": shards});
    cluster.put_stream(0, STREAM, spec(2)).await;
    let leaders = cluster.leaders(0, STREAM).await;
    assert_ne!(leaders[0], leaders[1]);
    let key_in = |shard| {
        let belongs = |key: &&str| Partitioner::Kafka.shard_of_key(key.as_bytes(), 2) == ShardId(shard);
        KEYS.into_iter().find(belongs).unwrap()
    };
    let mut records = batch(0..1, 8);
    records[0].key = Some(key_in(0).into());
    let mut producer = Kafka::connect(cluster.address(leaders[0], KAFKA_PORT)).await;
    let produced = until(async || producer.produce(&records).await, Result::is_ok).await;
    assert_eq!(produced, Ok(0));
    count_up(&cluster[0].client().await, key_in(1), 1).await;

    let (api, path) = (cluster[0].api(), format!("/api/v1/streams/{STREAM}"));
    let body = json!({"owner": "test", "spec": spec(4)});
    let grow = async || api.call(Method::PUT, &path, Some(body.clone())).await;
    let (_, refusal) = grow().await;
    assert!(
        refusal.to_string().contains("with conditional writes"),
        "{refusal}"
    );
    drop(producer);
    until(grow, |(status, _)| *status == 200).await;
}

#[tokio::test]
async fn slow_test_a_growth_waits_for_a_silent_broker_only_with_conditions_and_kafkas_partitioner() {
    tokio::join!(
        grow_beside_a_silent_broker("kafka"),
        grow_beside_a_silent_broker("felix")
    );
}

async fn grow_beside_a_silent_broker(partitioner: &str) {
    let mut cluster = three_brokers().await;
    let spec = |shards: u16| json!({"class": "durable", "partitioner": partitioner, "shards": shards});
    let mut leaders = Vec::new();
    for stream in [STREAM, "other"] {
        cluster.put_stream(0, stream, spec(1)).await;
        leaders.extend(cluster.leaders(0, stream).await);
    }
    let lost = (0..3).find(|number| !leaders.contains(number)).unwrap();
    count_up(&cluster[leaders[0]].client().await, "a", 1).await;
    cluster.kill(lost).await;

    let api = cluster[leaders[0]].api();
    let grow = async |stream: &str| {
        let body = json!({"owner": "test", "spec": spec(2)});
        let path = format!("/api/v1/streams/{stream}");
        api.call(Method::PUT, &path, Some(body)).await
    };
    until(async || grow("other").await, |(status, _)| *status == 200).await;
    if partitioner == "kafka" {
        let (_, refusal) = grow(STREAM).await;
        assert!(refusal.to_string().contains("is unreachable"), "{refusal}");
        cluster.start(lost).await;
    }
    until(async || grow(STREAM).await, |(status, _)| *status == 200).await;
}
