//! `limits`, `streams limit`, and `publish` at a rate limit.

use serde_json::json;

use crate::support::Broker;

#[tokio::test]
async fn a_flag_changes_its_own_limit_and_no_other() {
    let broker = Broker::start().await;
    let json = async |line: &str| {
        broker
            .felix(&format!("{line} --json"))
            .ends(0)
            .await
            .json()
            .remove(0)
    };
    assert_eq!(json("limits").await, json!({}));
    json("limits --default-retention-bytes 2Mi").await;
    let both = json!({ "defaultRetentionBytes": 2 << 20, "connectionsPerIdentity": 5 });
    assert_eq!(json("limits --connections-per-identity 5").await, both);
    json("streams create audit --class durable").await;
    assert_eq!(json("streams audit").await["defaultRetentionBytes"], 2 << 20);
    assert_eq!(
        broker
            .felix("limits --default-retention-bytes None")
            .ends(0)
            .await
            .text,
        "default retention bytes: none; connections per identity: 5\n"
    );
    let too_low = broker.felix("limits --connections-per-identity 0");
    too_low.ends(2).await.noted("--connections-per-identity is 0");
    let in_kubernetes = broker.plugin("limits --connections-per-identity 1");
    in_kubernetes.ends(2).await.noted("set spec.limits");
}

#[tokio::test]
async fn publish_says_that_it_is_slowed_down_and_goes_on_when_the_limit_is_lifted() {
    let broker = Broker::start().await;
    broker
        .felix("streams create slow --class memory --publish-bytes-per-second 1Ki/s")
        .ends(0)
        .await;
    broker
        .felix("publish slow --raw")
        .fed(vec![b'.'; 200 << 10])
        .await
        .ends(0)
        .await;
    let mut publish = broker.felix("publish slow late");
    publish
        .await_note("limits each shard to 1024 bytes a second")
        .await;
    broker
        .felix("streams limit slow --publish-bytes-per-second none")
        .ends(0)
        .await;
    publish.ends(0).await;
}
