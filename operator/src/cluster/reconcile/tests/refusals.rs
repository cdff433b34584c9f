//! Each request of a reconcile is refused in turn. The status names the refusal, and goes on following the brokers.

use std::collections::BTreeSet;

use super::{maintenance::model::Model, *};

const REFUSAL: &str = "the policy says no";
const CLIENT_SERVICE: &str = "/api/v1/namespaces/ns/services/demo";

/// Three brokers, and a spec for which the operator writes every object, expands the claims and replaces a pod.
async fn changed() -> Model {
    let model = Model::of(3).await;
    let lab = &model.lab;
    let class = json!({ "metadata": { "name": "fast" }, "provisioner": "x", "allowVolumeExpansion": true });
    lab.api.put("/apis/storage.k8s.io/v1/storageclasses/fast", class);
    let mut spec = lab.api.get(CLUSTER).unwrap()["spec"].take();
    spec["commonLabels"] = json!({ "team": "a" });
    spec["tls"] = json!({ "managed": {}, "extraNames": ["felix.example.com"] });
    spec["storage"] = json!({ "size": "2Gi", "className": "fast", "deletionPolicy": "Delete" });
    lab.edit(CLUSTER, "/spec", spec);
    lab.edit(
        STATEFUL_SET,
        "/spec/volumeClaimTemplates/0/spec/storageClassName",
        json!("slow"),
    );
    model
}

/// Orphans the StatefulSet, makes it anew and restarts a pod. In between, its controller notices the new one.
async fn work(lab: &Lab) {
    for _ in 0..3 {
        let _ = lab.reconcile().await;
        if let Some(mut set) = lab.api.get(STATEFUL_SET) {
            set["status"] = json!({ "observedGeneration": 0, "updateRevision": "another", "replicas": 3 });
            lab.api.put(STATEFUL_SET, set);
        }
    }
}

#[tokio::test]
async fn whichever_request_is_refused_the_status_says_so_and_follows_a_dying_broker() {
    let model = changed().await;
    let lab = &model.lab;
    let objects = lab.api.all();
    let brokers = model.brokers().clone();
    lab.api.take_requests();
    work(lab).await;
    let mut requests = BTreeSet::from_iter(lab.api.take_requests());
    // The operator does without these, and the status has a test of its own.
    let optional = ["/events", "/status", "/networkpolicies/", "/storageclasses/"];
    requests.retain(|request| !optional.iter().any(|part| request.contains(part)));
    requests.remove("GET /api/v1/namespaces/ns");
    requests.remove("GET /api/v1/namespaces/ns/resourcequotas");
    requests.remove("GET /api/v1/namespaces/ns/serviceaccounts/demo-backup");
    requests.remove("GET /api/v1/namespaces/ns/serviceaccounts/demo-recovery");
    let writes = requests.iter().filter(|request| !request.starts_with("GET"));
    assert_eq!(writes.count(), 19, "{requests:#?}");
    for request in requests {
        for (path, object) in &objects {
            lab.api.put(path, object.clone());
        }
        *model.brokers() = brokers.clone();
        lab.api.refuse_no_more();
        lab.api.refuse(&request, 403, REFUSAL);
        work(lab).await;
        let status = lab.cluster().unwrap().status.unwrap();
        assert_eq!(
            Some(lab.condition("Ready").observed_generation),
            lab.cluster().unwrap().metadata.generation,
            "{request}"
        );
        assert!(
            status.conditions.iter().any(|c| c.message.contains(REFUSAL)),
            "{request}: {status:#?}"
        );
        let events = lab.take_events("Warning");
        assert!(
            events.iter().any(|event| event.contains(REFUSAL)),
            "{request}: {events:#?}"
        );

        model.lose_node(2);
        let _ = lab.reconcile().await;
        let available = lab.condition("Available");
        // The operator may have restarted a pod before.
        let expected = if lab.api.get(POD).is_some() {
            "2 of 3"
        } else {
            "1 of 3"
        };
        let is_blind = request.starts_with("GET") && available.status == ConditionStatus::Unknown;
        let is_trouble = ["Degraded", "Down"].contains(&available.reason.as_str());
        assert!(
            (is_trouble && available.message.starts_with(expected)) || is_blind,
            "{request}: {available:?}"
        );
        assert_ne!(
            lab.condition("BrokersConnected").status,
            ConditionStatus::True,
            "{request}"
        );
    }
}

#[tokio::test]
async fn a_refused_object_holds_back_only_what_depends_on_it() {
    const CONFIG: &str = "/api/v1/namespaces/ns/configmaps/demo-config";
    let is_changed = |lab: &Lab, path: &str| lab.api.get(path).unwrap()["metadata"]["labels"]["team"] == "a";
    for (refused, changes, stays, restarts) in [
        (CLIENT_SERVICE, STATEFUL_SET, CLIENT_SERVICE, true),
        (CONFIG, CLIENT_SERVICE, STATEFUL_SET, false),
        (CA, CONFIG, SERVER, false),
    ] {
        let model = changed().await;
        let lab = &model.lab;
        lab.api.refuse(&format!("PATCH {refused}"), 403, REFUSAL);
        work(lab).await;
        assert!(is_changed(lab, changes) && !is_changed(lab, stays), "{refused}");
        assert_eq!(lab.api.get(POD).is_none(), restarts, "{refused}");
        assert_eq!(
            lab.api.get(CLAIM).unwrap()["spec"]["resources"]["requests"]["storage"],
            "2Gi"
        );
        assert_eq!(lab.state("Ready"), "False ApiRefused");
    }
}

#[tokio::test]
async fn a_refused_status_is_reported_in_an_event() {
    let lab = lab(&spec());
    lab.api.refuse(&format!("PATCH {CLUSTER}/status"), 403, REFUSAL);
    lab.reconcile().await.unwrap_err();
    let warnings = lab.take_events("Warning");
    assert!(
        matches!(&warnings[..], [only] if only.starts_with("StatusNotWritten") && only.contains(REFUSAL)),
        "{warnings:#?}"
    );
}

#[tokio::test]
async fn a_refused_deletion_is_reported() {
    let lab = lab(&json!({ "storage": { "size": "1Gi", "deletionPolicy": "Delete" } }));
    lab.serve().await;
    delete(&lab);
    lab.api.refuse(&format!("DELETE {STATEFUL_SET}"), 403, REFUSAL);
    lab.reconcile().await.unwrap_err();
    assert!(lab.condition("Ready").message.contains(REFUSAL));
    assert_eq!(lab.state("Available"), "True Healthy");
}

#[tokio::test]
async fn a_request_without_an_answer_is_reported() {
    let lab = lab(&spec());
    lab.serve().await;
    testing::clock::skip_waits();
    lab.api.leave_unanswered(Some(&format!("GET {CA}")));
    lab.reconcile().await.unwrap_err();
    assert_eq!(lab.condition("Ready").message, "not finished within 60s");
    assert_eq!(lab.state("StorageBound"), "Unknown Failed");
}
