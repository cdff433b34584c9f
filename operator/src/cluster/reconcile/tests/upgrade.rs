//! Clusters that are more than one release behind, by their brokers or by their hold.

use super::{
    authentication::served_by,
    kafka::set,
    maintenance::model::{MAX_STEPS, Model},
    membership::{pod, single, start},
    *,
};
use crate::testing::states::let_pass;

fn set_image(lab: &Lab, tag: &str) {
    set(
        lab,
        "image",
        json!({ "repository": "registry.example.com/felix-broker", "tag": tag }),
    );
}

/// Three brokers of this version.
async fn running(version: &'static str, hold: Value) -> Model {
    let model = Model::of(3).await;
    set_image(&model.lab, version);
    set(&model.lab, "holdFormatsAt", hold);
    model.finish().await;
    for member in &mut model.brokers().members {
        member.version = Some(version);
    }
    model.lab.settle().await;
    model
}

/// Rolls to 0.8.0, whose first broker does not become ready.
async fn begin_roll(model: &Model) {
    let lab = &model.lab;
    set_image(lab, "0.8.0");
    lab.settle().await;
    assert!(lab.api.get(POD).is_none());
    model.brokers().members[0].version = Some("0.8.0");
    start(lab, 0, false);
    lab.settle().await;
}

/// Only the pod that is stuck is replaced at first, and it gets the former image.
async fn go_back(model: &Model, version: &'static str) {
    let lab = &model.lab;
    set_image(lab, version);
    lab.settle().await;
    let exist = [0, 1, 2].map(|ordinal| lab.api.get(&pod(ordinal)).is_some());
    assert_eq!(exist, [false, true, true]);
    model.brokers().members[0].version = Some(version);
    start(lab, 0, true);
    lab.settle().await;
    let image = lab.api.get(POD).unwrap()["spec"]["containers"][0]["image"].take();
    assert!(image.as_str().unwrap().ends_with(version));
}

#[tokio::test]
async fn an_old_broker_is_reported_once_and_gets_no_change_but_a_new_image() {
    let served = served_by("0.6.0").await;
    let lab = &served.lab;
    lab.settle().await;
    let annotations = json!({ "felix.dev/delete-streams": "orders" });
    lab.edit(CLUSTER, "/metadata/annotations", annotations.clone());
    let mut fields =
        json!({ "authentication": { "type": "Token" }, "limits": { "connectionsPerIdentity": 5 } });
    served.write(fields.clone()).await;
    lab.assert_says("Ready", "False BrokerTooOld", "demo-broker-0 runs version 0.6.0");
    lab.assert_says("Ready", "False BrokerTooOld", "Set spec.image to 0.7.0 and wait");
    lab.assert_says("Ready", "False BrokerTooOld", "delete all broker pods");
    assert_eq!(served.reported(), "Open BrokerTooOld");
    assert_eq!(lab.state("Available"), "True Healthy");
    let warnings = lab.take_events("Warning");
    let named = warnings.iter().filter(|event| event.contains("BrokerTooOld"));
    assert_eq!(named.count(), 1, "{warnings:#?}");
    let_pass(61);
    lab.settle().await;
    assert_eq!(lab.state("Stalled"), "True BrokerTooOld");
    assert!(!lab.api.get(CLUSTER).unwrap().to_string().contains("Unknown"));
    assert_eq!(
        lab.api.get(CLUSTER).unwrap()["metadata"]["annotations"],
        annotations
    );

    lab.edit(STATEFUL_SET, "/status/updateRevision", json!("another"));
    fields["image"] = json!({ "repository": "registry.example.com/felix-broker", "tag": "0.8.0" });
    served.write(fields).await;
    assert!(lab.api.get(POD).is_none());
    let requests = served.broker.take_requests();
    assert!(
        requests.iter().all(|request| request.starts_with("GET")),
        "{requests:?}"
    );
}

/// The responses of the first release lack most fields.
#[tokio::test]
async fn old_brokers_that_wait_are_not_bootstrapped() {
    let broker = FakeBroker::start(|asked| match asked.path {
        "/api/v1/broker" => (
            200,
            json!({ "clusterId": "c", "brokerId": "b", "version": "0.1.0" }),
        ),
        _ => (200, json!({ "state": "waiting", "leader": null, "brokers": [] })),
    })
    .await;
    let lab = single(&broker).await;
    set(&lab, "replicas", json!(3));
    lab.settle().await;
    for ordinal in 0..3 {
        start(&lab, ordinal, false);
    }
    lab.settle().await;
    assert_eq!(lab.state("Ready"), "False BrokerTooOld");
    let requests = broker.take_requests();
    assert!(
        requests.iter().all(|request| request.starts_with("GET")),
        "{requests:?}"
    );
}

#[tokio::test]
async fn old_brokers_keep_their_members_and_roll_to_the_last_release() {
    let model = running("0.6.0", Value::Null).await;
    let lab = &model.lab;
    model.brokers().members[2].draining = true;
    lab.settle().await;
    assert_eq!(model.brokers().history, [""; 0]);
    model.brokers().members[2].draining = false;

    set_image(lab, "0.7.0");
    for _ in 0..MAX_STEPS {
        model.step().await;
        assert_ne!(lab.state("Ready"), "False BrokerTooOld");
        for member in model
            .brokers()
            .members
            .iter_mut()
            .filter(|member| member.behind > 0)
        {
            member.version = Some("0.7.0");
        }
    }
    assert_eq!(model.finish().await, ["restart 0", "restart 1", "restart 2"]);
}

#[tokio::test]
async fn a_roll_that_skips_a_release_stops_at_one_pod_until_the_former_image_is_back() {
    let model = running("0.6.0", Value::Null).await;
    let lab = &model.lab;
    begin_roll(&model).await;
    lab.assert_says("Ready", "False BrokerTooOld", "demo-broker-0 cannot join");
    lab.assert_says("Ready", "False BrokerTooOld", "Put the former image back");
    assert_eq!(lab.state("Progressing"), "False BrokerTooOld");
    assert_eq!(lab.state("Available"), "True Degraded");
    go_back(&model, "0.6.0").await;
    assert_eq!(lab.state("Available"), "True Healthy");
}

#[tokio::test]
async fn the_last_release_is_managed_with_an_old_hold_which_the_status_names() {
    let model = running("0.7.0", json!("0.2.0")).await;
    model
        .lab
        .assert_says("FormatsHeld", "False TooLate", "Set spec.holdFormatsAt to 0.7.0");
    model.scale(4);
    model.finish().await;
    model.scale(3);
    assert_eq!(model.finish().await, ["PUT 3/drain", "DELETE 3"]);
}

#[tokio::test]
async fn a_broker_that_refuses_its_hold_gets_the_remedy() {
    let model = running("0.7.0", json!("0.6.0")).await;
    let lab = &model.lab;
    begin_roll(&model).await;
    let crashing = json!({ "state": { "waiting": { "reason": "CrashLoopBackOff" } } });
    lab.edit(POD, "/status/containerStatuses/0", crashing);
    lab.settle().await;
    lab.assert_says("Ready", "False CrashLoop", "Set spec.holdFormatsAt to 0.7.0");
    go_back(&model, "0.7.0").await;
    assert_eq!(lab.state("Available"), "True Healthy");
}

#[tokio::test]
async fn a_hold_that_is_raised_together_with_the_image_stops_the_roll() {
    for variable in ["OPTIONAL_FELIX_HOLD_FORMATS_AT", "HOLD_FELIX_FORMATS_AT"] {
        let model = running("0.7.0", json!("0.6.0")).await;
        let lab = &model.lab;
        for ordinal in 0..3 {
            lab.edit(&pod(ordinal), "/spec/containers/0/env/0/name", json!(variable));
        }
        set(lab, "holdFormatsAt", json!("0.7.0"));
        begin_roll(&model).await;
        lab.assert_says("Ready", "False HoldTooOld", "Put the former image back");
        lab.assert_says("Ready", "False HoldTooOld", "held at 0.6.0");
        go_back(&model, "0.7.0").await;
        model.finish().await;
    }
}

#[tokio::test]
async fn a_roll_from_the_last_release_is_no_trouble() {
    let model = running("0.7.0", json!("0.7.0")).await;
    begin_roll(&model).await;
    assert_eq!(model.lab.state("Ready"), "False Updating");
}
