//! Any broker lists, resets and deletes a group whose shards are spread over the cluster.

use std::collections::BTreeSet;

use felix_client::Start;
use hyper::Method;
use serde_json::{Value, json};

use super::{
    records::{publisher, send},
    test_cluster::{TestCluster, until},
};
use crate::{
    groups::workers::next_job,
    support::{number_of, within},
};

const RECORDS: u64 = 30;

async fn until_listed(
    cluster: &TestCluster,
    broker: u8,
    stream: &str,
    holds: impl Fn(&Value) -> bool,
) -> Value {
    let path = format!("streams/{stream}/groups");
    until(async || cluster.get(broker, &path).await["groups"].clone(), holds).await
}

#[tokio::test]
async fn a_group_is_listed_reset_and_deleted_at_any_broker() {
    let cluster = TestCluster::new().with_three_brokers().await;
    let client = cluster[0].client().await;
    for class in ["memory", "quorum"] {
        cluster
            .put_stream(0, class, json!({"class": class, "shards": 3}))
            .await;
        send(&publisher(&client, class).await, 0..RECORDS, 8).await;
        let join = async || {
            within(
                client
                    .subscribe(class)
                    .group("billing")
                    .start(Start::Latest)
                    .open(),
            )
            .await
            .unwrap()
        };
        let members = [join().await, join().await];
        let count = |list: &Value| list.as_array().map(Vec::len);
        let listed = until_listed(&cluster, 1, class, |groups| {
            (count(&groups[0]["members"]), count(&groups[0]["shards"])) == (Some(2), Some(3))
        });
        assert_eq!(listed.await[0]["kind"], "shared");
        for member in members {
            within(member.close()).await.unwrap();
        }
        until_listed(&cluster, 2, class, |groups| {
            groups[0]["members"] == json!([]) && groups[0]["lag"] == 0
        })
        .await;

        let path = format!("streams/{class}/groups/billing");
        let to = Some(json!({"to": "earliest"}));
        let reset = cluster
            .change(2, Method::POST, &format!("{path}/reset"), to)
            .await;
        assert_eq!(reset.0, 204, "{reset:?}");
        until_listed(&cluster, 1, class, |groups| {
            groups[0]["lag"].as_u64() >= Some(RECORDS)
        })
        .await;
        let member = join().await;
        let mut numbers = BTreeSet::new();
        while numbers != BTreeSet::from_iter(0..RECORDS) {
            let job = next_job(&member).await;
            numbers.insert(number_of(&job.record().value));
            job.ack();
        }
        within(member.close()).await.unwrap();

        cluster.change(1, Method::DELETE, &path, None).await;
        until_listed(&cluster, 2, class, |groups| *groups == json!([])).await;
    }
}

#[tokio::test]
async fn any_broker_lists_the_jobs_of_all_shards_and_names_those_that_are_away() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    let spec = json!({"class": "durable", "shards": 3});
    cluster.put_stream(0, "orders", spec).await;
    let client = cluster[0].client().await;
    let member = within(client.subscribe("orders").group("billing").open())
        .await
        .unwrap();
    until_listed(&cluster, 1, "orders", |groups| groups[0]["shards"][2].is_object()).await;
    within(member.close()).await.unwrap();
    send(&publisher(&client, "orders").await, 0..RECORDS, 8).await;

    let path = "streams/orders/groups/billing/jobs?limit=1000";
    let all = cluster.get(1, path).await["jobs"].as_array().unwrap().clone();
    assert_eq!(all.len() as u64, RECORDS);
    assert!(all.is_sorted_by_key(|job| job["publishedMs"].as_u64()));
    cluster.kill(2).await;
    let list = cluster.get(1, path).await;
    let away = &list["unavailable"][0]["shard"];
    assert!(away.is_number(), "{list}");
    let others = Vec::from_iter(all.iter().filter(|job| job["shard"] != *away));
    assert_eq!(list["jobs"], json!(others));
}
