//! The class of a stream whose FelixStream names none.

use super::*;
use crate::testing::fake_broker::cluster_view;

const NAME: &str = "stream-0";

/// A cluster of this many brokers, and a FelixStream without any option.
async fn with_brokers(replicas: usize) -> Lab {
    let view = cluster_view(&[true; 3]);
    let lab = lab_with(1, move |asked| {
        (asked.path == "/api/v1/cluster").then(|| (200, view.clone()))
    })
    .await;
    scale(&lab, replicas);
    drop_class(&lab);
    lab
}

fn scale(lab: &Lab, replicas: usize) {
    let mut cluster = lab.api.get(CLUSTER).unwrap();
    cluster["spec"]["replicas"] = json!(replicas);
    lab.api.put(CLUSTER, cluster);
}

fn drop_class(lab: &Lab) {
    lab.edit(&path(NAME), "/spec", json!({ "clusterRef": { "name": "demo" } }));
}

#[track_caller]
fn assert_served_as(lab: &Lab, class: &str) {
    assert_eq!(lab.ready(NAME), "Serving");
    let held = lab.held.0.lock().unwrap()[NAME]["spec"].clone();
    assert_eq!(held["class"], class);
    assert!(held["retention"]["ageSeconds"].is_null(), "{held}");
    assert_eq!(lab.api.get(&path(NAME)).unwrap()["status"]["class"], class);
}

async fn assert_left_alone(lab: &Lab) {
    pass(Duration::from_secs(60)).await;
    lab.count_from_here();
    lab.reconcile(NAME).await;
    let requests = lab.broker.take_requests();
    assert!(
        requests.iter().all(|request| request.starts_with("GET")),
        "{requests:?}"
    );
}

#[tokio::test]
async fn a_new_stream_gets_the_safest_class_and_keeps_it_when_brokers_are_added() {
    for (replicas, class) in [(1, "durable"), (3, "quorum")] {
        let lab = with_brokers(replicas).await;
        lab.reconcile(NAME).await;
        assert_served_as(&lab, class);
        scale(&lab, 5);
        assert_left_alone(&lab).await;
        assert_served_as(&lab, class);
    }
}

#[tokio::test]
async fn a_memory_stream_stays_when_its_class_is_dropped() {
    let lab = lab(1).await;
    lab.reconcile(NAME).await;
    drop_class(&lab);
    assert_left_alone(&lab).await;
    assert_served_as(&lab, "memory");
}

#[tokio::test]
async fn a_kept_stream_is_adopted_with_its_class() {
    let lab = lab(1).await;
    lab.reconcile(NAME).await;
    lab.edit_held(NAME, "/owner", Value::Null);
    lab.edit(&path(NAME), "/status", Value::Null);
    drop_class(&lab);
    lab.reconcile(NAME).await;
    assert_served_as(&lab, "memory");
}

#[tokio::test]
async fn neither_a_cached_nor_a_stopping_cluster_decides_the_class() {
    for before in [0, 1] {
        let lab = with_brokers(before).await;
        find(&lab.context, &lab.stream(NAME), CachePolicy::Shared)
            .await
            .unwrap();
        scale(&lab, 3 * before);
        lab.reconcile(NAME).await;
        assert_eq!(lab.ready(NAME), "ClusterNotReady");
        scale(&lab, 3);
        pass(Duration::from_secs(60)).await;
        lab.reconcile(NAME).await;
        assert_served_as(&lab, "quorum");
    }
}
