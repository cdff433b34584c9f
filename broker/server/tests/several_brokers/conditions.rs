//! Gets and conditions reach the leader of their key, directly or through another broker, and versions outlast a failover.

use felix_client::ErrorCode;
use futures::future::join_all;
use rustix::process::Signal;
use serde_json::json;

use super::test_cluster::TestCluster;
use crate::{
    conditions::{code_of, count_up, put_if, value_of, version_of},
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
async fn a_leader_that_was_replaced_during_a_pause_returns_no_older_value() {
    let cluster = TestCluster::new().with_three_brokers().await;
    cluster.put_stream(0, STREAM, json!({"class": "quorum"})).await;
    let leader = cluster.stable_leaders(STREAM).await[0];
    let reader = cluster[leader].client().await;
    let writer = cluster[(leader + 1) % 3].client().await;
    count_up(&reader, "a", 1).await;

    cluster.signal(leader, Signal::STOP);
    count_up(&writer, "a", 1).await;
    // The request waits in the leader's socket.
    let resume = async {
        tokio::task::yield_now().await;
        cluster.signal(leader, Signal::CONT);
    };
    let (value, ()) = tokio::join!(value_of(&reader, "a"), resume);
    assert_eq!(value.unwrap(), "2");
}
