//! No broker stops for a pod that Kubernetes would refuse.

use super::{
    maintenance::{ask_for_restart, model::Model},
    *,
};

const CREATE_POD: &str = "POST /api/v1/namespaces/ns/pods";
const CONFIG: &str = "/api/v1/namespaces/ns/configmaps/demo-config";

async fn serving() -> Lab {
    let lab = lab(&spec());
    lab.serve().await;
    lab
}

/// Adds fields to the spec, and gives the StatefulSet a new revision, as its controller would for a new template.
pub(super) async fn change(lab: &Lab, fields: Value) {
    let before = template_of(lab);
    let mut spec = lab.api.get(CLUSTER).unwrap()["spec"].take();
    spec.as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    lab.edit(CLUSTER, "/spec", spec);
    follow(lab, &before).await;
}

/// Reconciles, and gives the StatefulSet a new revision if its template is another one than `before`.
pub(super) async fn follow(lab: &Lab, before: &Value) {
    lab.settle().await;
    let now = template_of(lab);
    if now != *before {
        let hash = &now["metadata"]["annotations"]["felix.dev/template-hash"];
        lab.edit(STATEFUL_SET, "/status/updateRevision", hash.clone());
        lab.settle().await;
    }
}

pub(super) fn template_of(lab: &Lab) -> Value {
    lab.api.get(STATEFUL_SET).unwrap()["spec"]["template"].take()
}

#[track_caller]
fn assert_held(lab: &Lab, words: &str) {
    assert!(lab.api.get(POD).is_some(), "the broker was stopped");
    assert_eq!(lab.state("Ready"), "False PodRefused");
    assert_eq!(lab.state("Available"), "True Healthy");
    let message = lab.condition("Ready").message;
    assert!(message.contains(words), "{message}");
}

#[tokio::test]
async fn a_refused_template_is_not_written_while_the_only_pod_is_away() {
    let lab = serving().await;
    let before = template_of(&lab);
    lab.api.refuse(CREATE_POD, 403, "violates PodSecurity");
    lab.api.remove(POD);
    change(&lab, json!({ "config": { "maxConnections": 7 } })).await;
    assert_eq!(template_of(&lab), before);
}

#[tokio::test]
async fn a_refused_template_is_not_written_until_the_policy_allows_it() {
    let lab = serving().await;
    let written = || (template_of(&lab), lab.api.get(CONFIG).unwrap());
    let before = written();
    lab.api.refuse(CREATE_POD, 403, "violates PodSecurity");
    change(
        &lab,
        json!({ "config": { "maxConnections": 7 }, "clientService": { "labels": { "a": "b" } } }),
    )
    .await;
    assert_held(&lab, "violates PodSecurity");
    assert_eq!(written(), before);
    let service = lab.api.get("/api/v1/namespaces/ns/services/demo").unwrap();
    assert_eq!(
        service["metadata"]["labels"]["a"], "b",
        "the cluster is still managed"
    );
    change(&lab, json!({ "replicas": 3 })).await;
    assert_eq!(
        lab.api.get(STATEFUL_SET).unwrap()["spec"]["replicas"],
        1,
        "these pods have no peers"
    );
    change(&lab, json!({ "replicas": 1 })).await;
    lab.api.refuse_no_more();
    follow(&lab, &before.0).await;
    assert!(lab.api.get(POD).is_none());
}

#[tokio::test]
async fn requests_alone_satisfy_a_quota_that_demands_a_memory_limit() {
    let lab = serving().await;
    lab.api.admit(|request, pod| {
        let limit = &pod["spec"]["containers"][0]["resources"]["limits"]["memory"];
        (request == CREATE_POD && limit.is_null()).then(|| "must specify limits.memory".to_owned())
    });
    change(
        &lab,
        json!({ "resources": { "limits": { "memory": "unlimited" } } }),
    )
    .await;
    assert_held(&lab, "must specify limits.memory");
    change(&lab, json!({ "resources": { "requests": { "cpu": "300m" } } })).await;
    assert!(lab.api.get(POD).is_none());
}

#[tokio::test]
async fn a_full_quota_holds_only_a_larger_pod() {
    let lab = serving().await;
    let full = json!({ "limits.memory": "1Gi", "pods": "1" });
    let quota = json!({ "metadata": { "name": "q" }, "status": { "hard": full, "used": full } });
    lab.api.put("/api/v1/namespaces/ns/resourcequotas/q", quota);
    lab.api.refuse(
        CREATE_POD,
        403,
        "pods \"demo-broker-0\" is forbidden: exceeded quota: q, requested: pods=1",
    );
    change(&lab, json!({ "resources": { "limits": { "memory": "2Gi" } } })).await;
    assert_held(&lab, "limits.memory is limited to 1Gi");
    change(&lab, json!({ "resources": { "limits": { "cpu": 1 } } })).await;
    assert!(lab.api.get(POD).is_none());
}

#[tokio::test]
async fn a_missing_secret_or_key_holds_the_restart() {
    let lab = serving().await;
    let from = json!({ "secretKeyRef": { "name": "mine", "key": "token" } });
    change(&lab, json!({ "env": [{ "name": "TOKEN", "valueFrom": from }] })).await;
    assert_held(&lab, "Secret mine does not exist");
    let before = template_of(&lab);
    let put = |key: &str| {
        lab.api.put(
            "/api/v1/namespaces/ns/secrets/mine",
            json!({ "metadata": {}, "data": { key: "" } }),
        )
    };
    put("other");
    lab.settle().await;
    assert_held(&lab, "has no key \"token\"");
    put("token");
    follow(&lab, &before).await;
    assert!(lab.api.get(POD).is_none());
}

#[tokio::test]
async fn a_quota_must_have_room_for_all_larger_pods_before_the_template_is_written() {
    let model = Model::of(3).await;
    let lab = &model.lab;
    let limit = |hard: &str| {
        let status = json!({ "hard": { "limits.memory": hard }, "used": { "limits.memory": "3Gi" } });
        let quota = json!({ "metadata": { "name": "q" }, "status": status });
        lab.api.put("/api/v1/namespaces/ns/resourcequotas/q", quota);
    };
    let before = template_of(lab);
    limit("5Gi");
    change(lab, json!({ "resources": { "limits": { "memory": "2Gi" } } })).await;
    assert_held(lab, "limits.memory is limited to 5Gi");
    assert_eq!(template_of(lab), before);
    assert!(model.allows_evictions());
    limit("6Gi");
    assert_eq!(model.finish().await, ["restart 0", "restart 1", "restart 2"]);
}

#[tokio::test]
async fn a_claim_without_a_volume_holds_the_restart_unless_it_waits_for_the_pod() {
    const CLASS: &str = "/apis/storage.k8s.io/v1/storageclasses/shared";
    let lab = serving().await;
    let before = template_of(&lab);
    let put_claim = |phase: &str| {
        let metadata = json!({ "name": "mine", "namespace": "ns" });
        let claim = json!({ "metadata": metadata, "spec": { "storageClassName": "shared" }, "status": { "phase": phase } });
        lab.api
            .put("/api/v1/namespaces/ns/persistentvolumeclaims/mine", claim);
    };
    let put_class = |mode: &str| {
        lab.api.put(
            CLASS,
            json!({ "metadata": {}, "provisioner": "disks", "volumeBindingMode": mode }),
        );
    };
    put_claim("Pending");
    let volume = json!({ "name": "mine", "persistentVolumeClaim": { "claimName": "mine" } });
    change(&lab, json!({ "volumes": [volume] })).await;
    assert_held(&lab, "mine is not bound");
    put_class("Immediate");
    lab.settle().await;
    assert_held(&lab, "mine is not bound");
    put_class("WaitForFirstConsumer");
    put_claim("Lost");
    lab.settle().await;
    assert_held(&lab, "mine has lost its volume");
    put_claim("Pending");
    follow(&lab, &before).await;
    assert!(lab.api.get(POD).is_none());
}

#[tokio::test]
async fn a_broker_whose_claim_is_lost_keeps_running() {
    let lab = serving().await;
    lab.edit(CLAIM, "/status/phase", json!("Lost"));
    change(&lab, json!({ "podLabels": { "a": "b" } })).await;
    assert!(lab.api.get(POD).is_some());
    assert!(
        lab.condition("Progressing")
            .message
            .contains("would not start again")
    );
}

#[tokio::test]
async fn a_request_beyond_the_node_of_a_local_volume_holds_the_restart() {
    const VOLUME: &str = "/api/v1/persistentvolumes/local";
    let lab = serving().await;
    let before = template_of(&lab);
    let mut claim = lab.api.get(CLAIM).unwrap();
    claim["spec"]["volumeName"] = json!("local");
    let host = json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": ["a"] });
    let affinity = json!({ "required": { "nodeSelectorTerms": [{ "matchExpressions": [host] }] } });
    let spec = json!({ "claimRef": { "uid": claim["metadata"]["uid"] }, "nodeAffinity": affinity });
    lab.api.put(VOLUME, json!({ "metadata": {}, "spec": spec }));
    lab.api.put(CLAIM, claim);
    let metadata = json!({ "name": "a", "labels": { "kubernetes.io/hostname": "a" } });
    lab.api.put(
        "/api/v1/nodes/a",
        json!({ "metadata": metadata, "status": { "allocatable": { "cpu": "3900m" } } }),
    );
    change(&lab, json!({ "resources": { "requests": { "cpu": 4 } } })).await;
    assert_held(&lab, "can allocate only 3900m");
    // An autoscaler may add a larger node for a volume that can move.
    lab.edit(VOLUME, "/spec/nodeAffinity", Value::Null);
    follow(&lab, &before).await;
    assert!(lab.api.get(POD).is_none());
}

#[tokio::test]
async fn a_webhook_without_dry_runs_holds_the_restart_but_not_the_template_or_node_drains() {
    let model = Model::of(3).await;
    let lab = &model.lab;
    let before = template_of(lab);
    lab.api.refuse(
        CREATE_POD,
        400,
        "admission webhook \"mesh.example.com\" does not support dry run",
    );
    change(lab, json!({ "podLabels": { "a": "b" } })).await;
    assert_held(lab, "webhooks must support dry runs");
    assert_ne!(template_of(lab), before);
    assert!(model.allows_evictions());
}

#[tokio::test]
async fn without_the_right_to_try_only_a_broken_pod_is_replaced() {
    let lab = serving().await;
    lab.api
        .refuse(CREATE_POD, 403, "User \"felix\" cannot create resource \"pods\"");
    change(&lab, json!({ "config": { "maxConnections": 7 } })).await;
    assert_held(&lab, "the rights to create pods");
    lab.edit(POD, "/status/conditions/0/status", json!("False"));
    lab.settle().await;
    assert!(lab.api.get(POD).is_none());
}

#[tokio::test]
async fn a_policy_that_is_newer_than_the_template_stops_the_roll() {
    let model = Model::of(3).await;
    ask_for_restart(&model);
    while model.brokers().history.is_empty() {
        model.step().await;
    }
    model.lab.api.refuse(CREATE_POD, 422, "a label is missing");
    for _ in 0..6 {
        model.step().await;
    }
    assert_eq!(model.brokers().history, ["restart 0"]);
    assert_held(&model.lab, "a label is missing");
    for _ in 0..2 {
        model.step().await;
        assert!(model.allows_evictions());
    }
    model.lab.api.refuse_no_more();
    assert_eq!(model.finish().await, ["restart 0", "restart 1", "restart 2"]);
}
