//! What only the plugin can meet. The other files run it beside `felix`.

use crate::support::Broker;

#[tokio::test]
async fn a_pod_that_gives_no_result_leaves_a_publish_unknown() {
    let broker = Broker::start().await;
    broker.plugin_with("/no/such", "publish orders one").ends(4).await;
    broker.plugin_with("/no/such", "tail orders").ends(3).await;
}

#[tokio::test]
async fn a_pod_on_a_dead_node_is_replaced_by_one_on_another() {
    let broker = Broker::start().await;
    let publish = broker.plugin("publish orders --context dead-node --timeout 10s");
    let ended = publish.fed("one\n").await.ends(0).await;
    ended.noted("the pod first on the node node-1 does not answer");
    assert_eq!(broker.felix("tail orders -e").ends(0).await.text, "one\n");
}

#[tokio::test]
async fn a_namespace_without_a_cluster_is_named_beside_one_that_has_it() {
    let broker = Broker::start().await;
    for (flag, tried) in [("", "shop"), (" -n other", "other")] {
        let ended = broker
            .plugin(&format!("streams --context empty{flag}"))
            .ends(1)
            .await;
        ended.noted(&format!(
            "the namespace {tried} has no FelixCluster; use --namespace felix"
        ));
    }
}

#[tokio::test]
async fn a_publish_that_finds_no_pod_says_that_no_line_is_stored() {
    let broker = Broker::start().await;
    let ended = broker
        .plugin("publish orders one -J --context empty")
        .ends(1)
        .await;
    assert_eq!(
        ended.json()[0]["linesNotStored"],
        serde_json::json!([{ "from": 1, "to": null }])
    );
}
