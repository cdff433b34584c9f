//! Limits that one broker is given hold at the others: for quorum streams, and for clients that are forwarded.

use felix_wire::ErrorCode;
use hyper::Method;
use serde_json::{Value, json};

use super::test_cluster::{TestCluster, until};
use crate::{
    authentication::setup::{self as auth, BOTH, CHECKOUT, KEY, rule},
    quotas::rate::{TRICKLE, is_paced_until_lifted, limited},
    support::{STREAM, wire},
};

async fn put(cluster: &TestCluster, path: &str, spec: Value) {
    let (status, response) = cluster
        .change(0, Method::PUT, path, Some(json!({"spec": spec})))
        .await;
    assert_eq!(status, 200, "{response}");
}

#[tokio::test]
async fn limits_hold_at_every_broker_and_a_forwarded_client_counts_once() {
    let cluster = TestCluster::new()
        .without_direct_routes()
        .with_three_brokers()
        .await;
    let spec = json!({"class": "quorum"});
    cluster.put_stream(0, STREAM, limited(&spec, TRICKLE)).await;
    let leader = cluster.stable_leaders(STREAM).await[0];
    let near = (leader + 1) % 3;
    let far = (leader + 2) % 3;
    let client = cluster[near].client().await;
    is_paced_until_lifted(&client, cluster.put_stream(far, STREAM, spec.clone())).await;
    client.abort().await;

    put(&cluster, "authentication", auth::document("token")).await;
    cluster
        .put_stream(0, STREAM, auth::with(spec, "access", [rule("shop/*", BOTH)]))
        .await;
    put(&cluster, "limits", json!({"connectionsPerIdentity": 1})).await;
    let expiry = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + auth::HOUR;
    let token = KEY.sign(&auth::with(auth::claims(CHECKOUT), "exp", expiry));
    let mut open = Vec::new();
    // The leader takes a client of its own between two that are forwarded to it.
    for (producer, broker) in (1..).zip([near, leader, far]) {
        until(
            async || cluster.get(broker, "limits").await,
            |limits| limits["spec"]["connectionsPerIdentity"] == 1,
        )
        .await;
        let client = auth::hello(&cluster[broker], &token).await.unwrap();
        let publisher = client.open(wire::open_publish(producer)).await.unwrap();
        let refused = auth::hello(&cluster[broker], &token).await;
        assert_eq!(auth::code(refused), Some(ErrorCode::TooManyConnections));
        open.push((client, publisher));
    }
}
