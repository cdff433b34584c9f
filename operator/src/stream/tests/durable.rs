//! Durable streams: the requests to the broker, and the conditions about their logs.

use felix_crds::Reason;

use super::*;

const NAME: &str = "stream-0";

/// With one durable stream that is served. Its ring is larger than the broker's memory.
async fn durable() -> Lab {
    let lab = lab(1).await;
    let spec =
        json!({ "clusterRef": { "name": "demo" }, "class": "durable", "ringBytes": "8Gi", "retention": {} });
    lab.edit(&path(NAME), "/spec", spec);
    lab.reconcile(NAME).await;
    lab
}

fn report(lab: &Lab, storage: Value) {
    lab.held.0.lock().unwrap().get_mut(NAME).unwrap()["storage"] = storage;
}

/// The conditions other than Ready after the next regular reconcile.
async fn troubles(lab: &Lab) -> Vec<String> {
    pass(Duration::from_secs(60)).await;
    lab.reconcile(NAME).await;
    let conditions = lab.stream(NAME).status.unwrap().conditions;
    conditions[1..]
        .iter()
        .map(|c| format!("{}{}", c.kind, c.reason))
        .collect()
}

fn warning(lab: &Lab, reason: &str) -> String {
    let mut objects = lab.api.all().into_values();
    let event = objects.find(|event| event["reason"] == reason && event["type"] == "Warning");
    event.unwrap()["note"].to_string()
}

#[tokio::test]
async fn the_broker_gets_only_the_limits_that_are_set() {
    let lab = durable().await;
    for (written, sent) in [
        (json!({ "age": "1d12h" }), json!({ "ageSeconds": 129_600 })),
        (json!({ "bytes": "2Mi" }), json!({ "bytes": 2_097_152 })),
        (json!({}), Value::Null),
    ] {
        lab.edit(&path(NAME), "/spec/retention", written);
        assert!(troubles(&lab).await.is_empty());
        assert_eq!(lab.held.0.lock().unwrap()[NAME]["spec"]["retention"], sent);
    }
}

#[tokio::test]
async fn only_an_age_in_the_spec_shortens_the_retention_and_the_status_shows_it() {
    let lab = durable().await;
    let forever = Some(felix_fields::MAX_AGE_SECONDS);
    for (written, sent, shown) in [
        (json!({ "age": "forever" }), forever, "forever"),
        (json!({}), forever, "forever"),
        (json!({ "age": "36h" }), Some(129_600), "1d12h"),
        (json!({}), None, "7d"),
    ] {
        lab.edit(&path(NAME), "/spec/retention", written);
        assert!(troubles(&lab).await.is_empty());
        assert_eq!(lab.stream(NAME).status.unwrap().retention_age.unwrap(), shown);
        let held = lab.held.0.lock().unwrap();
        assert_eq!(held[NAME]["spec"]["retention"]["ageSeconds"].as_u64(), sent);
    }
}

#[tokio::test]
async fn a_trouble_is_reported_once_and_ends_with_its_cause() {
    let lab = durable().await;
    for (storage, reason, words) in [
        (
            json!({ "full": true }),
            "StorageWritableDiskFull",
            "FelixCluster demo",
        ),
        (
            json!({ "failedShards": [0, 3] }),
            "StorageWritableWriteFailed",
            "shards 0, 3",
        ),
        (
            json!({ "unreadableShards": [1] }),
            "StorageWritableLogUnreadable",
            "shard 1",
        ),
        (json!({ "damagedShards": [2] }), "LogsIntactDamaged", "shard 2"),
    ] {
        report(&lab, storage);
        assert_eq!(troubles(&lab).await, [reason]);
        assert!(reason.ends_with(&lab.ready(NAME)));
        assert!(warning(&lab, reason).contains(words));
        lab.count_from_here();
        lab.api.take_writes();
        assert_eq!(troubles(&lab).await, [reason]);
        assert!(lab.api.take_writes().is_empty());
        assert_eq!(lab.broker.take_requests(), ["GET /api/v1/streams"]);
    }
    report(&lab, json!({}));
    assert!(troubles(&lab).await.is_empty());
    assert_eq!(lab.ready(NAME), "Serving");
}

#[tokio::test]
async fn an_old_list_does_not_end_a_new_trouble() {
    let lab = durable().await;
    lab.reconcile(NAME).await;
    report(&lab, json!({ "full": true }));
    lab.edit(&path(NAME), "/metadata/generation", json!(2));
    for _ in 0..2 {
        lab.reconcile(NAME).await;
        assert_eq!(lab.ready(NAME), "DiskFull");
    }
}

#[tokio::test]
async fn each_new_incarnation_is_reported_as_a_loss_until_it_is_accepted() {
    let lab = durable().await;
    for (former, next) in [("life of stream-0", "second"), ("second", "third")] {
        lab.edit_held(NAME, "/incarnation", json!(next));
        for broker_is_ready in ["True", "False", "True"] {
            lab.edit(POD, "/status/conditions/0/status", json!(broker_is_ready));
            assert_eq!(troubles(&lab).await, ["RecordsKeptRecordsLost"]);
        }
        assert!(warning(&lab, "RecordsKeptRecordsLost").contains("felix.dev/accept-loss="));
        let mut stream = lab.api.get(&path(NAME)).unwrap();
        stream["metadata"]["annotations"] = json!({ "felix.dev/accept-loss": former });
        lab.api.put(&path(NAME), stream);
        assert!(troubles(&lab).await.is_empty());
    }
}

#[tokio::test]
async fn a_new_incarnation_of_a_memory_stream_is_no_trouble() {
    let lab = lab(1).await;
    lab.reconcile(NAME).await;
    lab.edit_held(NAME, "/incarnation", json!("second"));
    assert!(troubles(&lab).await.is_empty());
}

#[tokio::test]
async fn a_stream_warns_of_its_absent_broker_unless_that_is_restarted() {
    for (reason, expected) in [(Reason::Restarting, "Normal"), (Reason::Down, "Warning")] {
        let lab = durable().await;
        let available = felix_crds::Finding::no("Available", reason, "");
        let mut cluster = lab.api.get(CLUSTER).unwrap();
        cluster["status"] =
            json!({ "conditions": felix_crds::merge(&[], &[available], 1, "2026-01-01T00:00:00Z") });
        lab.api.put(CLUSTER, cluster);
        lab.watch_reports(POD);
        lab.api.remove(POD);
        lab.reconcile(NAME).await;
        let event = lab
            .api
            .all()
            .into_values()
            .find(|event| event["reason"] == "ReadyClusterNotReady");
        assert_eq!(event.unwrap()["type"], expected);
    }
}

#[tokio::test]
async fn no_stream_is_created_on_a_broker_that_runs_without_its_disk() {
    let lab = lab(1).await;
    for (recorded, reason) in [("on the disk", "ClusterNotReady"), ("b", "Serving")] {
        let mut cluster = lab.api.get(CLUSTER).unwrap();
        cluster["status"] = json!({ "brokerClaims": [{ "id": recorded, "claimUID": "1" }] });
        lab.api.put(CLUSTER, cluster);
        pass(Duration::from_secs(60)).await;
        lab.reconcile("stream-0").await;
        assert_eq!(lab.ready("stream-0"), reason);
        assert_eq!(lab.held.0.lock().unwrap().len(), usize::from(reason == "Serving"));
    }
}
