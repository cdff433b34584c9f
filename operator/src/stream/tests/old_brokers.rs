//! The FelixStreams of a cluster whose brokers are too old.

use super::*;

fn report_version(lab: &Lab, version: &str) {
    let buffer = json!({ "askedBytes": 1, "grantedBytes": 1 });
    let buffers = json!({ "receive": buffer, "send": buffer });
    let broker = json!({ "id": "b", "pod": "demo-broker-0", "version": version, "udpBuffers": buffers });
    let mut cluster = lab.api.get(CLUSTER).unwrap();
    cluster["status"] = json!({ "brokers": [broker] });
    lab.api.put(CLUSTER, cluster);
    lab.watch_reports(POD);
    lab.count_from_here();
}

#[tokio::test]
async fn no_stream_is_created_or_changed_before_the_upgrade() {
    let lab = lab(2).await;
    lab.reconcile("stream-0").await;
    report_version(&lab, "0.6.0");
    lab.edit(
        &path("stream-0"),
        "/spec/slowSubscriber",
        json!({ "policy": "drop_old" }),
    );
    lab.reconcile_all().await;
    for name in ["stream-0", "stream-1"] {
        assert_eq!(lab.ready(name), "BrokerTooOld");
        assert!(lab.message(name).contains("0.6.0: upgrade it to 0.7.0"));
    }
    assert_eq!(lab.broker.take_requests(), [""; 0]);
    report_version(&lab, "0.7.0");
    lab.reconcile_all().await;
    assert_eq!([lab.ready("stream-0"), lab.ready("stream-1")], ["Serving"; 2]);
}

#[tokio::test]
async fn a_deletion_waits_for_the_upgrade_and_says_so() {
    let lab = lab(1).await;
    let stream = path("stream-0");
    let finalizers = || lab.api.get(&stream).unwrap()["metadata"]["finalizers"].take();
    lab.edit(&stream, "/spec/deletionPolicy", json!("Delete"));
    lab.reconcile("stream-0").await;
    report_version(&lab, "0.6.0");
    lab.edit(
        &stream,
        "/metadata/deletionTimestamp",
        json!("2026-01-01T00:00:00Z"),
    );
    lab.reconcile("stream-0").await;
    assert_eq!(lab.ready("stream-0"), "BrokerTooOld");
    assert!(lab.message("stream-0").contains("its stream is not deleted"));
    assert_eq!(finalizers(), json!(["felix.dev/operator"]));
    assert_eq!(lab.broker.take_requests(), [""; 0]);
    report_version(&lab, "0.7.0");
    lab.reconcile("stream-0").await;
    assert_eq!(finalizers(), json!([]));
    assert!(lab.held.0.lock().unwrap().is_empty());
}
