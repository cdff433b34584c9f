//! Streams of a cluster of three brokers, of which some have not joined yet or are away.

use super::*;
use crate::testing::fake_broker::cluster_view;

/// Two streams and three ready pods. `view` returns the cluster view of the broker with an ordinal. A broker without a leader
/// refuses changes.
async fn three(view: impl Fn(usize) -> Value + Send + Sync + 'static) -> Lab {
    let lab = lab_with(2, move |asked| {
        let view = view(asked.ordinal);
        if asked.path == "/api/v1/cluster" {
            return Some((if view.is_null() { 404 } else { 200 }, view));
        }
        (asked.method == "PUT" && view["leader"].is_null()).then(|| (503, json!({ "code": "NoMajority" })))
    })
    .await;
    lab.edit(
        CLUSTER,
        "/spec",
        json!({ "storage": { "size": "1Gi" }, "authentication": { "type": "None" }, "replicas": 3 }),
    );
    for name in ["demo-broker-1", "demo-broker-2"] {
        let mut pod = lab.api.get(POD).unwrap();
        pod["metadata"]["name"] = json!(name);
        pod["metadata"]["uid"] = json!(name);
        lab.api.put(&POD.replace("demo-broker-0", name), pod);
    }
    lab
}

#[tokio::test]
async fn a_new_stream_waits_until_all_brokers_have_joined() {
    for view in [Value::Null, cluster_view(&[true, true])] {
        let lab = three(move |_| view.clone()).await;
        lab.reconcile("stream-0").await;
        assert!(
            lab.message("stream-0")
                .contains("until all its brokers have joined")
        );
        assert!(lab.held.0.lock().unwrap().is_empty());
    }
}

#[tokio::test]
async fn more_shards_wait_until_all_brokers_have_joined() {
    let joined = Arc::new(Mutex::new(3));
    let seen = joined.clone();
    let lab = three(move |_| cluster_view(&vec![true; *seen.lock().unwrap()])).await;
    lab.reconcile("stream-0").await;
    lab.edit(CLUSTER, "/spec/replicas", json!(5));
    lab.edit(
        &path("stream-0"),
        "/spec",
        json!({ "clusterRef": { "name": "demo" }, "shards": 5 }),
    );
    for (brokers, reason) in [(4, "GrowthWaiting"), (5, "Serving")] {
        *joined.lock().unwrap() = brokers;
        pass(Duration::from_secs(60)).await;
        lab.reconcile("stream-0").await;
        assert_eq!(lab.ready("stream-0"), reason);
    }
}

#[tokio::test]
async fn streams_are_made_through_a_broker_that_has_a_majority() {
    let with_majority = Arc::new(Mutex::new(0));
    let chosen = with_majority.clone();
    let lab = three(move |ordinal| cluster_view(&[false, true, ordinal == *chosen.lock().unwrap()])).await;
    for (stream, ordinal) in [("stream-0", 1), ("stream-1", 2)] {
        *with_majority.lock().unwrap() = ordinal;
        lab.reconcile(stream).await;
        assert_eq!(lab.ready(stream), "Serving");
    }
}

#[tokio::test]
async fn shards_that_wait_for_their_broker_are_named() {
    let lab = three(|_| cluster_view(&[true; 3])).await;
    lab.reconcile("stream-0").await;
    lab.held.0.lock().unwrap().get_mut("stream-0").unwrap()["waitingShards"] = json!([1, 4]);
    lab.reconcile("stream-0").await;
    assert_eq!(lab.ready("stream-0"), "ShardsWaiting");
    assert!(lab.message("stream-0").ends_with("shards 1, 4"));
    lab.edit_held("stream-0", "/waitingShards", json!([]));
    lab.reconcile("stream-0").await;
    assert_eq!(lab.ready("stream-0"), "Serving");
}

#[tokio::test]
async fn a_quorum_stream_that_elects_its_leaders_blames_no_broker() {
    let lab = three(|_| cluster_view(&[true; 3])).await;
    set_class(&lab, "quorum");
    lab.reconcile("stream-0").await;
    lab.held.0.lock().unwrap().get_mut("stream-0").unwrap()["waitingShards"] = json!([0]);
    lab.reconcile("stream-0").await;
    let message = lab.message("stream-0");
    assert!(
        message.starts_with("shards have no leader") && !message.contains("away"),
        "{message}"
    );
}

#[tokio::test]
async fn a_quorum_stream_needs_three_brokers() {
    for (replicas, reason) in [(1, "TooFewBrokers"), (3, "Serving")] {
        let lab = three(|_| cluster_view(&[true; 3])).await;
        lab.edit(CLUSTER, "/spec/replicas", json!(replicas));
        set_class(&lab, "quorum");
        lab.reconcile("stream-0").await;
        assert_eq!(lab.ready("stream-0"), reason);
    }
}

#[tokio::test]
async fn shards_that_were_lost_with_a_volume_are_reported_until_that_is_accepted() {
    let lab = three(|_| cluster_view(&[true; 3])).await;
    let path = set_class(&lab, "durable");
    lab.reconcile("stream-0").await;
    for losses in [1, 2] {
        lab.held.0.lock().unwrap().get_mut("stream-0").unwrap()["losses"] = json!(losses);
        lab.context
            .brokers
            .forget(&crate::k8s::names::ClusterNames::new("ns", "demo"));
        lab.reconcile("stream-0").await;
        let mut stream = lab.api.get(&path).unwrap();
        assert!(stream["status"].to_string().contains("some shards have gone on"));
        stream["metadata"]["annotations"] =
            json!({ "felix.dev/accept-loss": stream["status"]["lostIncarnation"] });
        lab.api.put(&path, stream);
        lab.reconcile("stream-0").await;
        assert!(
            !lab.api.get(&path).unwrap()["status"]
                .to_string()
                .contains("RecordsLost")
        );
    }
}

/// Gives the first stream a class, and returns its path.
fn set_class(lab: &Lab, class: &str) -> String {
    let path = CLUSTER.replace("felixclusters/demo", "felixstreams/stream-0");
    lab.edit(
        &path,
        "/spec",
        json!({ "clusterRef": { "name": "demo" }, "class": class }),
    );
    path
}

#[tokio::test]
async fn a_stream_that_comes_back_from_a_backup_is_not_lost() {
    let lab = three(|_| cluster_view(&[true; 3])).await;
    let path = set_class(&lab, "durable");
    lab.reconcile("stream-0").await;
    for (field, value, is_lost) in [
        ("incarnation", json!("another"), true),
        ("restoredAt", json!("2026-01-01T00:00:00Z"), false),
        ("losses", json!(1), true),
    ] {
        lab.held.0.lock().unwrap().get_mut("stream-0").unwrap()[field] = value;
        lab.context
            .brokers
            .forget(&crate::k8s::names::ClusterNames::new("ns", "demo"));
        lab.reconcile("stream-0").await;
        let status = lab.api.get(&path).unwrap()["status"].to_string();
        assert_eq!(status.contains("RecordsLost"), is_lost, "{field}: {status}");
    }
}
