//! Brokers get zones and nodes by the admin API and by their settings. Replicas and votes move, and then a whole zone may fail.

use hyper::Method;
use serde_json::{Value, json};

use super::test_cluster::TestCluster;
use crate::support::STREAM;

impl TestCluster {
    async fn put_zone(&self, id: &str, zone: &str) -> (u16, Value) {
        let path = format!("cluster/brokers/{id}/zone");
        self.change(0, Method::PUT, &path, Some(json!({"zone": zone})))
            .await
    }
}

/// One field of each broker.
fn of_each(view: &Value, field: &str) -> Value {
    let brokers = view["brokers"].as_array().unwrap().iter();
    brokers.map(|broker| broker[field].clone()).collect()
}

#[tokio::test]
async fn replicas_and_votes_leave_a_zone_which_then_fails_without_a_loss() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    let load = cluster
        .load(STREAM, json!({"class": "quorum", "shards": 3}))
        .await;
    let ids = [cluster.id(0).await, cluster.id(1).await, cluster.id(2).await];
    for (id, zone, field) in [(ids[0].as_str(), "west 1", "zone"), ("nobody", "a", "broker")] {
        let (status, error) = cluster.put_zone(id, zone).await;
        assert_eq!((status, &error["field"]), (422, &json!(field)), "{error}");
    }

    cluster.flags.insert("zone", "c".to_owned());
    cluster.start(3).await;
    for (id, zone) in ids.iter().zip(["b", "a", "a"]) {
        let (status, response) = cluster.put_zone(id, zone).await;
        assert_eq!(status, 200, "{response}");
    }
    // Every broker has to know the voters, because a change is only safe from a zone's failure once it is complete.
    for number in 0..4 {
        cluster
            .until_view(number, |view| {
                let voters = of_each(view, "voter");
                of_each(view, "zone") == json!(["b", "a", "a", "c"])
                    && [json!([true, true, false, true]), json!([true, false, true, true])].contains(&voters)
                    && view["shardsWithZoneMajority"] == 0
                    && view["shardsMoving"] == 0
            })
            .await;
    }
    load.finish().await.unwrap();

    cluster
        .put_stream(0, "later", json!({"class": "quorum", "shards": 3}))
        .await;
    cluster.until_fully_replicated().await;
    let clients = [cluster[0].client_builder(), cluster[3].client_builder()];
    let load = felix_load::Load::connect(&clients, &["later"], felix_load::Pace::default())
        .await
        .unwrap();
    cluster.kill(1).await;
    cluster.kill(2).await;
    load.finish().await.unwrap();
    cluster
        .until_view(0, |view| view["shardsWithoutLeader"] == 0)
        .await;
    let path = format!("cluster/brokers/{}/zone", ids[1]);
    let (status, view) = cluster.change(0, Method::DELETE, &path, None).await;
    assert_eq!(status, 200, "{view}");
    assert_eq!(of_each(&view, "zone"), json!(["b", null, "a", "c"]));
}

#[tokio::test]
async fn replicas_and_votes_leave_a_shared_node() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    cluster
        .put_stream(0, STREAM, json!({"class": "quorum", "shards": 2}))
        .await;
    cluster.flags.insert("node", "n3".to_owned());
    cluster.start(3).await;
    cluster
        .until_view(0, |view| view["shardsWithNodeMajority"] == 0)
        .await;
    let [first, second, third] = [cluster.id(0).await, cluster.id(1).await, cluster.id(2).await];
    let patch = async |nodes: Value| {
        let body = Some(json!({"nodes": nodes}));
        cluster.change(0, Method::PATCH, "cluster/nodes", body).await
    };
    let (status, error) = patch(json!({&first: "node 1"})).await;
    assert_eq!((status, &error["field"]), (422, &json!("node")), "{error}");
    let (status, view) = patch(json!({&first: "n1", &second: "n2", &third: "n2"})).await;
    assert_eq!(status, 200, "{view}");
    cluster
        .until_view(0, |view| {
            of_each(view, "node") == json!(["n1", "n2", "n2", "n3"])
                && [json!([true, true, false, true]), json!([true, false, true, true])]
                    .contains(&of_each(view, "voter"))
                && view["shardsWithNodeMajority"] == 0
                && view["shardsMoving"] == 0
        })
        .await;
}
