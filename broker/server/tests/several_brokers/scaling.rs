//! Brokers are added, drained, removed and restarted.

use std::time::Duration;

use felix_load::KeyedLoad;
use hyper::Method;
use serde_json::{Value, json};

use super::test_cluster::{TestCluster, until};
use crate::support::STREAM;

const SHARDS: u64 = 5;

impl TestCluster {
    pub(crate) async fn id(&self, number: u8) -> String {
        self.get(number, "broker").await["brokerId"]
            .as_str()
            .unwrap()
            .to_owned()
    }

    /// Repeats a request about a broker until the response, which may be an error, contains these words.
    pub(crate) async fn until_response(&self, asked: u8, method: Method, path: &str, words: &str) {
        let path = format!("cluster/brokers/{path}");
        until(
            async || self.call(asked, method.clone(), &path).await.1.to_string(),
            |response| response.contains(words),
        )
        .await;
    }

    async fn drain(&self, number: u8, method: Method) {
        let path = format!("cluster/brokers/{}/drain", self.id(number).await);
        let (status, response) = self.change(number, method, &path, None).await;
        assert_eq!(status, 200, "{response}");
    }

    /// Waits until no shard moves, this number of brokers have even shares, and the preferred leaders lead.
    async fn until_shared_by(&self, brokers: u64) {
        let has_its_part = |broker: &Value| {
            broker["copies"] == 3 * SHARDS / brokers
                && broker["durableShards"].as_u64() >= Some(SHARDS / brokers)
        };
        self.until_view(0, |view| {
            view["shardsMoving"] == 0 && view["brokers"].as_array().unwrap().iter().all(has_its_part)
        })
        .await;
        until(
            async || self.get(0, "streams/orders/shards").await,
            |view| {
                view["shards"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .all(|shard| shard["leader"] == shard["preferredLeader"])
            },
        )
        .await;
    }
}

#[tokio::test]
async fn slow_test_three_brokers_become_five_and_three_under_load_and_the_volumes_join_again() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    let loads = [
        cluster
            .load(STREAM, json!({"class": "quorum", "shards": SHARDS}))
            .await,
        cluster
            .load("payments", json!({"class": "durable", "shards": SHARDS}))
            .await,
    ];
    cluster
        .until_response(
            0,
            Method::PUT,
            &format!("{}/drain", cluster.id(2).await),
            "need 3",
        )
        .await;
    cluster
        .until_response(0, Method::PUT, "nobody/drain", "no broker has this id")
        .await;
    cluster.start(3).await;
    cluster.start(4).await;
    cluster.until_healthy().await;
    cluster.until_shared_by(5).await;
    cluster.put_stream(0, "prices", json!({"shards": 5})).await;

    // Broker 0 has bootstrapped the cluster, so it has to transfer the leadership of the catalogue too.
    cluster.drain(0, Method::PUT).await;
    cluster
        .until_view(1, |view| {
            view["brokers"][0]["copies"] != 3 && view["brokers"][0]["voter"] == false
        })
        .await;
    cluster.drain(0, Method::DELETE).await;
    cluster.until_shared_by(5).await;

    for number in [4, 3] {
        let id = cluster.id(number).await;
        cluster.drain(number, Method::PUT).await;
        cluster
            .until_view(0, |view| view["brokers"][usize::from(number)]["empty"] == true)
            .await;
        assert!(cluster.current_leaders(0, "prices").await.contains(&number));
        // Broker 4 learns of its removal at once, and broker 3 when it starts again.
        if number == 3 {
            cluster.stop(3).await;
        }
        cluster
            .until_response(0, Method::DELETE, &id, "catalogueVersion")
            .await;
        assert!(!cluster.current_leaders(0, "prices").await.contains(&number));
    }
    cluster.until_problem(4, "removed", "joins as a new one").await;
    cluster.stop(4).await;
    cluster.until_shared_by(3).await;
    for load in loads {
        load.until_acks().await.unwrap();
        println!(
            "3 to 5 to 3 brokers: {} records, none lost",
            load.finish().await.unwrap()
        );
    }
    cluster.start(3).await;
    cluster.start(4).await;
    cluster.until_shared_by(5).await;
}

#[tokio::test]
async fn slow_test_added_shards_spread_over_added_brokers_although_one_is_killed() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    cluster
        .put_stream(0, STREAM, json!({"class": "quorum", "shards": 3}))
        .await;
    let interval = Duration::from_millis(100);
    let load = KeyedLoad::start(cluster[1].client_builder(), STREAM, 12, interval)
        .await
        .unwrap();
    cluster.start(3).await;
    cluster.start(4).await;
    cluster.until_healthy().await;
    let grown = json!({"owner": "test", "spec": {"class": "quorum", "shards": 12}});
    let path = format!("streams/{STREAM}");
    let grow = async || cluster.change(0, Method::PUT, &path, Some(grown.clone())).await;
    until(grow, |(status, _)| *status == 200).await;
    cluster.kill(0).await;
    load.until_records_flow().await.unwrap();
    cluster.start(0).await;
    cluster.until_fully_replicated().await;
    let series = format!("felix_stream_shards_led{{stream=\"{STREAM}\"}}");
    for number in 0..5 {
        until(async || cluster.metric(number, &series).await, |led| *led > 0).await;
    }
    assert_eq!(load.until_records_flow().await.unwrap(), 12);
    load.finish().await.unwrap();
}

#[tokio::test]
async fn only_one_of_three_brokers_may_be_away() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    cluster
        .put_stream(0, STREAM, json!({"class": "quorum", "shards": 3}))
        .await;
    let until_response = async |cluster: &TestCluster, number, words: &str| {
        until(
            async || cluster.get(number, "cluster/may-stop").await.to_string(),
            |response| response.contains(words),
        )
        .await;
    };
    until_response(&cluster, 0, r#""mayStop":true"#).await;
    cluster.stop(0).await;
    assert_eq!(cluster.get(1, "cluster/may-stop").await["mayStop"], false);
    until_response(&cluster, 1, "wait for b0").await;
    cluster
        .until_view(1, |view| {
            view["shardsShortOfCopies"] == 3 && view["shardsWithoutLeader"] == 0
        })
        .await;
    assert_eq!(cluster.metric(1, "felix_quorum_copies").await, 3);
    // The cluster can do without the broker that is down, and without no other.
    let members = cluster.get(1, "cluster").await["brokers"].take();
    let id = |number: usize| members[number]["id"].as_str().unwrap();
    for (id, words) in [
        (id(0), r#""mayStop":true"#),
        (id(2), "wait for b0"),
        ("nobody", "no member"),
    ] {
        let path = format!("cluster/brokers/{id}/may-stop");
        until(
            async || cluster.get(1, &path).await.to_string(),
            |response| response.contains(words),
        )
        .await;
    }
    cluster.start(0).await;
    until_response(&cluster, 1, r#""mayStop":true"#).await;
}
