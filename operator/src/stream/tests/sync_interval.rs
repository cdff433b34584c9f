//! The sync interval of a stream: what the broker gets, and what the status says.

use super::*;

#[tokio::test]
async fn the_broker_gets_seconds_and_the_status_shows_the_interval() {
    let name = "stream-0";
    let lab = lab(1).await;
    let spec = json!({ "clusterRef": { "name": "demo" }, "class": "durable", "syncInterval": "2s" });
    lab.edit(&path(name), "/spec", spec);
    lab.reconcile(name).await;
    assert_eq!(lab.held.0.lock().unwrap()[name]["spec"]["syncIntervalSeconds"], 2);
    assert_eq!(lab.stream(name).status.unwrap().sync_interval.unwrap(), "2s");
}
