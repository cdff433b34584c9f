//! Restarts that wait for an approval.

use super::{
    maintenance::model::Model,
    refused_pods::{change, follow, template_of},
    *,
};

async fn waiting() -> Lab {
    let lab = lab(&spec());
    lab.serve().await;
    change(&lab, json!({ "restartApproval": "Manual" })).await;
    assert_eq!(lab.state("Progressing"), "False Settled");
    change(&lab, json!({ "image": { "repository": "felix", "tag": "2" } })).await;
    lab
}

fn pending_revision(lab: &Lab) -> Option<String> {
    lab.cluster().unwrap().status.unwrap().pending_revision
}

fn annotate(lab: &Lab, key: &str, value: &str) {
    lab.edit(CLUSTER, "/metadata/annotations", json!({ key: value }));
}

#[tokio::test]
async fn an_approval_holds_for_the_revision_that_it_names() {
    let lab = waiting().await;
    let first = pending_revision(&lab).unwrap();
    assert_eq!(lab.state("Ready"), "True AwaitingApproval");
    assert_eq!(lab.state("Progressing"), "False AwaitingApproval");
    assert_eq!(lab.state("Available"), "True Healthy");
    let message = lab.condition("Progressing").message;
    assert!(
        message.contains("to felix:2. ") && message.ends_with(&format!("approved-revision={first}")),
        "{message}"
    );
    change(&lab, json!({ "podLabels": { "a": "b" } })).await;
    annotate(&lab, "felix.dev/approved-revision", &first);
    lab.settle().await;
    assert!(lab.api.get(POD).is_some());
    annotate(
        &lab,
        "felix.dev/approved-revision",
        &pending_revision(&lab).unwrap(),
    );
    lab.settle().await;
    assert!(lab.api.get(POD).is_none());
}

#[tokio::test]
async fn a_request_for_a_restart_approves_no_later_change() {
    let lab = waiting().await;
    let pod = lab.api.get(POD).unwrap();
    let before = template_of(&lab);
    annotate(&lab, "felix.dev/restarted-at", "noon");
    follow(&lab, &before).await;
    assert!(lab.api.get(POD).is_none());
    change(&lab, json!({ "podLabels": { "a": "b" } })).await;
    lab.api.put(POD, pod);
    lab.settle().await;
    assert_eq!(lab.state("Ready"), "True AwaitingApproval");
}

#[tokio::test]
async fn a_request_for_a_restart_approves_the_refused_change_that_it_meets_and_no_later_one() {
    for changes_again in [false, true] {
        let lab = waiting().await;
        let before = template_of(&lab);
        lab.api
            .refuse("POST /api/v1/namespaces/ns/pods", 403, "violates PodSecurity");
        change(&lab, json!({ "podLabels": { "a": "b" } })).await;
        annotate(&lab, "felix.dev/restarted-at", "noon");
        lab.settle().await;
        if changes_again {
            change(&lab, json!({ "config": { "maxConnections": 7 } })).await;
        }
        lab.api.refuse_no_more();
        follow(&lab, &before).await;
        assert_eq!(lab.api.get(POD).is_some(), changes_again);
    }
}

#[tokio::test]
async fn the_message_lists_only_what_changes() {
    let lab = lab(&spec());
    lab.serve().await;
    let mut pod = lab.api.get(POD).unwrap();
    let data = json!({ "name": "data", "persistentVolumeClaim": { "claimName": "data-demo-broker-0" } });
    pod["spec"]["volumes"].as_array_mut().unwrap().insert(0, data);
    pod["spec"]["containers"][0]["resources"]["requests"]["ephemeral-storage"] = json!("1Gi");
    lab.api.put(POD, pod);
    change(
        &lab,
        json!({ "restartApproval": "Manual", "podLabels": { "a": "b" } }),
    )
    .await;
    let message = lab.condition("Ready").message;
    assert!(message.contains("It changes: labels. "), "{message}");
}

#[tokio::test]
async fn a_condition_that_needs_the_restart_says_that_it_waits() {
    let lab = waiting().await;
    lab.take_events("Warning");
    change(&lab, json!({ "kafka": {} })).await;
    assert_eq!(lab.state("KafkaReady"), "False AwaitingApproval");
    assert_eq!(lab.state("Ready"), "True AwaitingApproval");
    assert_eq!(lab.take_events("Warning"), [""; 0]);
}

#[tokio::test]
async fn only_a_broker_that_does_not_run_is_replaced_without_approval() {
    let lab = waiting().await;
    for (state, stays) in [("running", true), ("waiting", false)] {
        let container = json!({ "name": "broker", "state": { state: {} } });
        lab.edit(POD, "/status", json!({ "containerStatuses": [container] }));
        lab.settle().await;
        assert_eq!(lab.api.get(POD).is_some(), stays, "{state}");
    }
}

#[tokio::test]
async fn scaling_and_node_drains_go_on_while_a_restart_waits() {
    let model = Model::of(3).await;
    change(
        &model.lab,
        json!({ "restartApproval": "Manual", "podLabels": { "a": "b" } }),
    )
    .await;
    model.scale(4);
    for _ in 0..5 {
        model.step().await;
    }
    assert_eq!(model.lab.cluster().unwrap().status.unwrap().ready_replicas, 4);
    assert!(model.allows_evictions() && model.brokers().history.is_empty());
    assert_eq!(model.lab.state("Ready"), "True AwaitingApproval");
    annotate(
        &model.lab,
        "felix.dev/approved-revision",
        &pending_revision(&model.lab).unwrap(),
    );
    assert_eq!(model.finish().await, ["restart 0", "restart 1", "restart 2"]);
}
