//! The streams of a cluster with `spec.recovery`: none is created or adopted before the recovery is complete.

use super::*;

fn set_phase(lab: &Lab, phase: Option<&str>) {
    let mut cluster = lab.api.get(CLUSTER).unwrap();
    cluster["spec"]["recovery"] = json!({ "url": "s3://bucket/felix" });
    cluster["status"] = json!({ "recovery": phase });
    lab.api.put(CLUSTER, cluster);
    lab.context
        .brokers
        .forget(&crate::k8s::names::ClusterNames::new("ns", "demo"));
}

#[tokio::test]
async fn streams_wait_for_a_recovery_unless_they_serve_already() {
    for end in ["Complete", "Skipped"] {
        let lab = lab(3).await;
        let [serving, restored, missing] = [0, 1, 2].map(name);
        lab.reconcile(&serving).await;
        let mut stream = lab.held.0.lock().unwrap()[&serving].clone();
        stream["name"] = json!(restored);
        stream["owner"] = Value::Null;
        lab.held.0.lock().unwrap().insert(restored.clone(), stream);
        let before = lab.held.0.lock().unwrap().clone();
        for phase in [None, Some("Pending")] {
            set_phase(&lab, phase);
            for name in [&restored, &missing] {
                lab.reconcile(name).await;
                assert!(
                    lab.message(name).contains("wait until spec.recovery is complete"),
                    "{name}"
                );
            }
            lab.reconcile(&serving).await;
            assert_eq!(lab.ready(&serving), "Serving");
            assert_eq!(*lab.held.0.lock().unwrap(), before);
        }
        set_phase(&lab, Some(end));
        for name in [&restored, &missing] {
            lab.reconcile(name).await;
            assert_eq!(lab.ready(name), "Serving");
        }
    }
}
