//! A declared group is in all shards without a worker: in a new stream, after a growth, and after its brokers have restarted.

use hyper::Method;
use serde_json::{Value, json};

use super::{
    records::{publisher, send},
    test_cluster::{TestCluster, until},
};

/// Waits until the only group is ordered and has this many shards, and returns its lag.
async fn lag_in(cluster: &TestCluster, stream: &str, shards: usize) -> u64 {
    let path = format!("streams/{stream}/groups");
    let is_complete = |group: &Value| group["shards"].as_array().map(Vec::len) == Some(shards);
    let list = async || cluster.call(1, Method::GET, &path).await.1["groups"][0].clone();
    let group = until(list, is_complete).await;
    assert_eq!(group["kind"], "ordered");
    group["lag"].as_u64().unwrap()
}

#[tokio::test]
async fn a_declared_group_is_in_all_shards_without_a_worker() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    let body = |class: &str, shards: u32| {
        let groups = json!({ "payers": { "start": "latest", "ordered": true } });
        Some(json!({ "owner": "test", "spec": { "class": class, "shards": shards }, "groups": groups }))
    };
    let client = cluster[0].client().await;
    for class in ["memory", "quorum"] {
        let path = format!("streams/{class}?discardRecords=true");
        let created = cluster.change(0, Method::PUT, &path, body(class, 3)).await;
        assert_eq!(created.0, 201, "{created:?}");
        send(&publisher(&client, class).await, 0..30, 8).await;
        assert!(lag_in(&cluster, class, 3).await >= 30);
        let grow = async || cluster.change(2, Method::PUT, &path, body(class, 6)).await;
        until(grow, |grown| grown.0 == 200).await;
        lag_in(&cluster, class, 6).await;
    }
    for number in 0..3 {
        cluster.kill(number).await;
        cluster.start(number).await;
        cluster.until_healthy().await;
        assert_eq!(lag_in(&cluster, "memory", 6).await, 0);
    }
    assert!(lag_in(&cluster, "quorum", 6).await >= 30);

    let undeclared = Some(json!({ "owner": "test", "groups": {} }));
    let put = cluster
        .change(0, Method::PUT, "streams/memory/groups", undeclared)
        .await;
    assert_eq!(put.0, 200, "{put:?}");
    let declared = cluster
        .change(1, Method::PUT, "streams/memory/groups/payers", Some(json!({})))
        .await;
    assert_eq!(declared.1["settings"]["ordered"], true, "{declared:?}");
    let deleted = async || {
        cluster
            .call(2, Method::DELETE, "streams/memory/groups/payers")
            .await
    };
    until(deleted, |deleted| deleted.0 == 204 || deleted.0 == 404).await;
    assert_eq!(cluster.get(0, "streams/memory/groups").await["groups"], json!([]));
}
