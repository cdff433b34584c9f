//! A pod starts on an empty directory, because its node has booted without the disk.

use super::{
    maintenance::model::Model,
    membership::{pod, start},
    *,
};
use crate::k8s::names::LOST_BROKERS;

const SECOND_CLAIM: &str = "/api/v1/namespaces/ns/persistentvolumeclaims/data-demo-broker-1";
const NOTHING: [&str; 0] = [];

/// What happens to the brokers in some steps.
async fn history(model: &Model) -> Vec<String> {
    for _ in 0..4 {
        model.step().await;
    }
    std::mem::take(&mut model.brokers().history)
}

/// Each broker has durable shards and quorum replicas. The second pod now runs a stand-in, which has got the replicas.
async fn with_stand_in(replicas: usize) -> Model {
    let model = Model::of(replicas).await;
    for member in &mut model.brokers().members {
        member.durable_shards = 1;
    }
    model.brokers().join(1);
    assert_eq!(history(&model).await, ["PUT 1/drain"]);
    model
}

fn list_as_lost(model: &Model, ids: &str) {
    let annotations = json!({ LOST_BROKERS: ids });
    model.lab.edit(CLUSTER, "/metadata/annotations", annotations);
}

fn set_policy(model: &Model, policy: Value) {
    let storage = json!({ "size": "1Gi", "className": "fast", "replaceLostVolumes": policy });
    model.lab.edit(CLUSTER, "/spec/storage", storage);
}

fn recreate_claim(model: &Model) {
    model.lab.edit(SECOND_CLAIM, "/metadata/uid", json!("another"));
}

#[track_caller]
fn assert_unready(model: &Model, reason: &str, words: &str) {
    let ready = model.lab.condition("Ready");
    assert!(
        ready.reason == reason && ready.message.contains(words),
        "{ready:?}"
    );
}

#[tokio::test]
async fn a_consent_for_a_broker_that_runs_is_reported() {
    let model = Model::of(3).await;
    list_as_lost(&model, "1");
    assert_eq!(history(&model).await, [""; 0]);
    assert_unready(&model, "ListedAsLost", "remove it there");
    list_as_lost(&model, "");
    history(&model).await;
    assert_eq!(model.lab.condition("Ready").status, ConditionStatus::True);
}

#[tokio::test]
async fn the_broker_is_awaited_and_taken_back() {
    let model = with_stand_in(3).await;
    assert_unready(&model, "VolumeLost", "check what is mounted");
    assert_unready(
        &model,
        "VolumeLost",
        "felixcluster demo --namespace ns --overwrite felix.dev/lost-brokers=1",
    );
    assert_eq!(model.lab.state("Available"), "True Degraded");
    assert_eq!(model.lab.state("ShardsReplicated"), "True Replicated");

    // The node is down while its disk is repaired.
    model.brokers().volumes.insert(1, usize::MAX);
    model.brokers().mute = Some(1);
    model.lab.settle().await;
    model.brokers().mute = None;
    model.brokers().volumes.insert(1, 1);
    assert_eq!(
        model.finish().await,
        ["DELETE 1/drain", "DELETE 3?volumeLost=true"]
    );
    assert_eq!(model.lab.state("Available"), "True Healthy");
    let claims = model.lab.cluster().unwrap().status.unwrap().broker_claims;
    assert_eq!(
        Vec::from_iter(claims.iter().map(|claim| &claim.id)),
        ["0", "1", "2"]
    );
}

#[tokio::test]
async fn durable_shards_are_given_up_with_each_kind_of_consent_and_with_nothing_else() {
    type Change = fn(&Model);
    let given_up = ["DELETE 1?volumeLost=true"];
    let cases: [(Change, &[&str]); 7] = [
        (|model| list_as_lost(model, "7, 1"), &given_up),
        (
            |model| set_policy(model, json!({ "allowDurableLoss": true })),
            &given_up,
        ),
        (recreate_claim, &given_up),
        (|model| list_as_lost(model, "11,demo-broker-1,true,"), &NOTHING),
        (|model| set_policy(model, json!({ "after": "10s" })), &NOTHING),
        (
            |model| model.lab.edit(CLAIM, "/metadata/uid", json!("another")),
            &NOTHING,
        ),
        (
            |model| {
                model.lab.edit(CLUSTER, "/status/brokerClaims", json!([]));
                recreate_claim(model);
            },
            &NOTHING,
        ),
    ];
    let model = with_stand_in(3).await;
    let restore = model.lab.api.snapshot();
    let brokers = model.brokers().clone();
    for (number, (change, expected)) in cases.into_iter().enumerate() {
        restore();
        *model.brokers() = brokers.clone();
        change(&model);
        assert_eq!(history(&model).await, expected, "case {number}");
    }
}

#[tokio::test]
async fn a_claim_that_was_recreated_while_its_broker_lived_on_is_no_consent() {
    let model = Model::of(3).await;
    model.brokers().members[1].durable_shards = 1;
    recreate_claim(&model);
    model.lab.settle().await;
    model.brokers().join(1);
    assert_eq!(history(&model).await, ["PUT 1/drain"]);
}

/// A stand-in may have durable shards that an earlier release has placed there.
#[tokio::test]
async fn durable_shards_of_the_stand_in_need_consent_too() {
    let model = with_stand_in(3).await;
    model.brokers().members[3].durable_shards = 1;
    model.brokers().volumes.insert(1, 1);
    assert_eq!(history(&model).await, ["DELETE 1/drain", "PUT 3/drain"]);
    assert_unready(&model, "VolumeLost", "lost-brokers=3");
}

#[tokio::test]
async fn of_two_brokers_only_the_listed_one_is_given_up() {
    let model = with_stand_in(3).await;
    model.brokers().join(2);
    assert_eq!(history(&model).await, NOTHING);
    assert_unready(
        &model,
        "VolumeLost",
        "Pod demo-broker-2 has a new volume too (former broker 2)",
    );
    list_as_lost(&model, "2");
    assert_eq!(history(&model).await, ["DELETE 2?volumeLost=true"]);
    assert_unready(&model, "VolumeLost", "lost-brokers=1");
}

#[tokio::test]
async fn no_broker_is_drained_onto_the_stand_in() {
    let model = with_stand_in(4).await;
    model.scale(3);
    assert_eq!(history(&model).await, NOTHING);
}

#[tokio::test]
async fn a_pod_that_has_never_joined_does_not_hold_up_the_rebuild() {
    let model = Model::of(3).await;
    model.scale(4);
    model.lab.settle().await;
    start(&model.lab, 3, false);
    model.lab.edit(&pod(3), "/status", json!({ "phase": "Pending" }));
    model.brokers().join(1);
    model.lab.settle().await;
    assert_eq!(model.brokers().history, ["DELETE 1?volumeLost=true"]);
}

#[tokio::test]
async fn the_disk_of_a_replaced_broker_returns_and_the_advice_keeps_what_its_successor_has_stored() {
    let model = Model::of(3).await;
    model.brokers().join(1);
    assert_eq!(model.finish().await, ["DELETE 1?volumeLost=true"]);
    model.brokers().removed_keep_logs = true;
    model.brokers().volumes.insert(1, 1);
    model.lab.settle().await;
    assert_unready(&model, "VolumeRefused", "delete claim data-demo-broker-1");

    model.brokers().members[2].durable_shards = 1;
    model.lab.settle().await;
    assert_unready(
        &model,
        "VolumeRefused",
        "Its broker 3 ran on another volume, which has the only copy",
    );
    assert_unready(&model, "VolumeRefused", "but not its claim");

    model.brokers().members[2].durable_shards = 0;
    for ordinal in [0, 2] {
        model
            .lab
            .edit(&pod(ordinal), "/status", json!({ "phase": "Pending" }));
    }
    model.lab.settle().await;
    assert_unready(
        &model,
        "VolumeRefused",
        "Keep that volume and claim data-demo-broker-1",
    );
    assert_eq!(model.brokers().history, NOTHING);
}
