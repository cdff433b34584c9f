//! Only the brokers of an open cluster admit anonymous clients, and a change of the type locks nobody out who is to be admitted.

use super::{
    authentication::{Served, served_by},
    membership::start,
    *,
};

const VARIABLE: &str = "OPTIONAL_FELIX_ALLOW_ANONYMOUS";
const SERVICE: &str = "/api/v1/namespaces/ns/services/demo";

fn has_variable(lab: &Lab, path: &str) -> bool {
    lab.api.get(path).unwrap().to_string().contains(VARIABLE)
}

/// A closed cluster whose pod was never made for an open one.
async fn closed(version: &'static str) -> Served {
    let served = served_by(version).await;
    let lab = &served.lab;
    lab.edit(STATEFUL_SET, "/status/updateRevision", json!("another"));
    let restart = json!({ "felix.dev/restarted-at": "noon" });
    lab.edit(CLUSTER, "/metadata/annotations", restart);
    served.set(json!({})).await;
    start(lab, 0, true);
    lab.settle().await;
    assert_eq!(served.reported(), "Token Serving");
    assert!(!has_variable(lab, POD));
    served
}

#[tokio::test]
async fn a_new_cluster_is_closed_and_gets_no_clients_before_its_keys() {
    let selector = |lab: &Lab| lab.api.get(SERVICE).unwrap()["spec"]["selector"].clone();
    let new = lab(&json!({ "storage": { "size": "1Gi" }, "authentication": {} }));
    new.settle().await;
    assert!(!has_variable(&new, STATEFUL_SET));
    assert_eq!(selector(&new)["felix.dev/awaits-recovery"], "true");
    let served = closed("0.8.0").await;
    assert!(selector(&served.lab)["felix.dev/awaits-recovery"].is_null());
}

#[tokio::test]
async fn a_closed_cluster_admits_everybody_while_it_restarts_to_open() {
    let served = closed("0.8.0").await;
    served.set(json!({ "type": "None" })).await;
    assert_eq!(served.document()["type"], "audit");
    assert!(served.reported().starts_with("Audit"));
    assert_eq!(served.lab.condition("Ready").status, ConditionStatus::False);
    assert!(served.lab.api.get(POD).is_none());

    start(&served.lab, 0, true);
    served.lab.settle().await;
    assert!(has_variable(&served.lab, POD));
    assert_eq!(served.document(), json!({ "type": "none" }));
    assert_eq!(served.reported(), "Open Serving");
}

#[tokio::test]
async fn a_cluster_is_ready_while_its_restart_to_open_awaits_approval() {
    let served = closed("0.8.0").await;
    served
        .write(json!({ "authentication": { "type": "None" }, "restartApproval": "Manual" }))
        .await;
    assert_eq!(served.document()["type"], "audit");
    assert_eq!(served.lab.state("Ready"), "True AwaitingApproval");
    assert_eq!(
        served.lab.state("AuthenticationApplied"),
        "False AwaitingApproval"
    );
}

#[tokio::test]
async fn closing_restarts_nothing() {
    let served = served_by("0.8.0").await;
    let template = || served.lab.api.get(STATEFUL_SET).unwrap()["spec"].clone();
    let before = template();
    for (kind, column) in [
        ("None", "Open"),
        ("Audit", "Audit"),
        ("Token", "Token"),
        ("None", "Open"),
    ] {
        served.set(json!({ "type": kind })).await;
        assert_eq!(served.reported(), format!("{column} Serving"));
        assert_eq!(template(), before);
    }
}

#[tokio::test]
async fn older_brokers_get_the_variable_with_their_next_image() {
    let served = closed("0.7.0").await;
    served.set(json!({ "type": "None" })).await;
    assert_eq!(served.reported(), "Open Serving");
    assert!(!has_variable(&served.lab, STATEFUL_SET));
    let image = json!({ "repository": "registry.example.com/felix-broker", "tag": "0.8.0" });
    served.write(json!({ "image": image })).await;
    assert!(has_variable(&served.lab, STATEFUL_SET));
}
