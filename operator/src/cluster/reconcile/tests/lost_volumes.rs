//! Local volumes whose node is gone: what is deleted, also with a crash at each write and a change before each request.

use super::{
    maintenance::model::Model,
    membership::{pod, start},
    *,
};
use crate::testing::fake_api::State;

const LOST_CLAIM: &str = "/api/v1/namespaces/ns/persistentvolumeclaims/data-demo-broker-1";
const LONG_AGO: &str = "2020-01-01T00:00:00Z";
const NODES: &str = "/api/v1/nodes";
const VOLUMES: &str = "/api/v1/persistentvolumes";
const FREE_VOLUME: &str = "/api/v1/persistentvolumes/free";
const CLASS: &str = "/apis/storage.k8s.io/v1/storageclasses/fast";

/// The name of a Node differs from its host name, as it does in some clouds.
fn node(ordinal: usize) -> (String, Value) {
    let labels = json!({ "kubernetes.io/hostname": format!("host-{ordinal}"), "kubernetes.io/os": "linux" });
    let status = json!({ "conditions": [{ "type": "Ready", "status": "True" }] });
    let node =
        json!({ "metadata": { "name": format!("node-{ordinal}"), "labels": labels }, "status": status });
    (format!("{NODES}/node-{ordinal}"), node)
}

fn volume(ordinal: usize) -> String {
    format!("{VOLUMES}/volume-{ordinal}")
}

fn add_class(model: &Model, provisioner: &str) {
    let class = json!({ "metadata": { "name": "fast" }, "provisioner": provisioner });
    model.lab.api.put(CLASS, class);
}

/// Healthy brokers on local volumes, with the field set. One more volume is free.
async fn on_local_volumes(replicas: usize) -> Model {
    let model = Model::of(replicas).await;
    let api = &model.lab.api;
    add_class(&model, "kubernetes.io/no-provisioner");
    let spec = json!({ "storageClassName": "fast", "capacity": { "storage": "1Gi" }, "accessModes": ["ReadWriteOnce"] });
    api.put(
        FREE_VOLUME,
        json!({ "metadata": {}, "spec": spec, "status": { "phase": "Available" } }),
    );
    for ordinal in 0..replicas {
        let path = CLAIM.replace("-0", &format!("-{ordinal}"));
        let mut claim = api.get(&path).unwrap();
        let uid = format!("claim-{ordinal}");
        claim["metadata"]["uid"] = json!(uid);
        claim["spec"]["volumeName"] = json!(format!("volume-{ordinal}"));
        api.put(&path, claim);
        let host = json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": [format!("host-{ordinal}")] });
        let affinity = json!({ "required": { "nodeSelectorTerms": [{ "matchExpressions": [host] }] } });
        let spec = json!({ "claimRef": { "uid": uid }, "nodeAffinity": affinity });
        api.put(&volume(ordinal), json!({ "metadata": {}, "spec": spec }));
        let (path, node) = node(ordinal);
        api.put(&path, node);
    }
    let storage = json!({ "size": "1Gi", "className": "fast", "replaceLostVolumes": {} });
    model.lab.edit(CLUSTER, "/spec/storage", storage);
    model.lab.settle().await;
    assert_eq!(state(&model), "True NodesPresent");
    model
}

/// The Node is deleted, and Kubernetes creates its pod again, which finds no node.
fn remove_node(model: &Model, ordinal: usize) {
    model.kill(ordinal);
    model.lab.api.remove(&node(ordinal).0);
    make_pending(model, ordinal);
}

fn make_pending(model: &Model, ordinal: usize) {
    let api = &model.lab.api;
    let mut pending = api.get(&pod(ordinal)).unwrap();
    pending["metadata"]["creationTimestamp"] = json!(LONG_AGO);
    pending["status"] = json!({ "phase": "Pending" });
    api.put(&pod(ordinal), pending);
}

/// A cluster whose next reconcile deletes a claim.
async fn due() -> Model {
    let model = on_local_volumes(3).await;
    remove_node(&model, 1);
    model.lab.settle().await;
    assert_eq!(state(&model), "True Waiting");
    assert!(model.lab.api.get(LOST_CLAIM).is_some());
    model
        .lab
        .edit(CLUSTER, "/status/missingNodes/0/since", json!(LONG_AGO));
    model.lab.api.take_writes();
    model.lab.api.take_requests();
    model
}

fn state(model: &Model) -> String {
    model.lab.state("VolumesReplaceable")
}

fn missing_since(model: &Model) -> Vec<String> {
    let nodes = model.lab.cluster().unwrap().status.unwrap().missing_nodes;
    nodes.into_iter().map(|node| node.since).collect()
}

fn take_deletions(model: &Model) -> Vec<String> {
    let writes = model.lab.api.take_writes();
    let deleted = writes.iter().filter_map(|write| write.strip_prefix("DELETE "));
    deleted.map(str::to_owned).collect()
}

async fn deletions_of_three_reconciles(model: &Model) -> Vec<String> {
    for _ in 0..3 {
        // A refused request fails the reconcile, which must not delete anything either.
        let _ = model.lab.reconcile().await;
    }
    take_deletions(model)
}

#[tokio::test]
async fn the_claim_and_then_the_pod_are_deleted_and_the_new_broker_replaces_the_former() {
    let model = due().await;
    assert_eq!(
        deletions_of_three_reconciles(&model).await,
        [LOST_CLAIM.to_owned(), pod(1)]
    );
    let warnings = model.lab.take_events("Warning").join("\n");
    assert!(
        warnings.contains("LostVolumeDeleted: deleted claim data-demo-broker-1, because node host-1"),
        "{warnings}"
    );
    assert_eq!(missing_since(&model), [""; 0]);
    model.brokers().mute = None;
    assert_eq!(model.finish().await, ["DELETE 1?volumeLost=true"]);
}

#[tokio::test]
async fn a_class_that_makes_volumes_on_demand_needs_no_free_one() {
    let model = due().await;
    model.lab.api.remove(FREE_VOLUME);
    add_class(&model, "local.example.com");
    assert_eq!(
        deletions_of_three_reconciles(&model).await,
        [LOST_CLAIM.to_owned(), pod(1)]
    );
}

#[tokio::test]
async fn scaling_up_again_replaces_the_claims_that_drained_brokers_left_on_removed_nodes() {
    let model = on_local_volumes(5).await;
    model.scale(3);
    model.finish().await;
    model.scale(5);
    model.lab.settle().await;
    let claim = |ordinal| CLAIM.replace("-0", &format!("-{ordinal}"));
    for ordinal in [3, 4] {
        let left = model.lab.api.get(&claim(ordinal)).unwrap();
        start(&model.lab, ordinal, false);
        model.lab.api.put(&claim(ordinal), left);
        model.lab.api.remove(&node(ordinal).0);
        make_pending(&model, ordinal);
    }
    for ordinal in [3, 4] {
        model.lab.api.take_writes();
        assert_eq!(
            deletions_of_three_reconciles(&model).await,
            [claim(ordinal), pod(ordinal)]
        );
        start(&model.lab, ordinal, true);
        model.brokers().join(ordinal);
    }
    assert_eq!(model.finish().await, [""; 0]);
}

#[tokio::test]
async fn a_crash_at_any_write_ends_with_the_same_objects() {
    let model = due().await;
    let api = &model.lab.api;
    let restore = api.snapshot();
    for _ in 0..2 {
        model.lab.reconcile().await.unwrap();
    }
    let writes = api.take_writes();
    model.lab.settle().await;
    let end = model.lab.objects();
    assert!(!end.contains_key(LOST_CLAIM) && !end.contains_key(&pod(1)));
    for (number, write) in (1..).zip(&writes) {
        for moment in [Moment::Before, Moment::After] {
            restore();
            api.crash_at(number, moment);
            for _ in 0..2 {
                let _ = model.lab.reconcile().await;
            }
            api.recover();
            model.lab.settle().await;
            assert_eq!(model.lab.objects(), end, "{moment:?} {write}");
        }
    }
}

#[tokio::test]
async fn a_change_before_the_last_read_of_an_object_saves_the_claim() {
    fn edit(state: &mut State, path: &str, change: impl FnOnce(&mut Value)) {
        let mut object = state.remove(path).unwrap();
        change(&mut object);
        state.store(path, object);
    }
    type Change = fn(&mut State);
    let changes: [(String, Change); 6] = [
        (format!("GET {NODES}/host-1"), |state| {
            state.store(&node(1).0, node(1).1);
        }),
        (format!("GET {NODES}/host-2"), |state| {
            state.remove(&node(2).0);
        }),
        (format!("GET {CLUSTER}"), |state| {
            edit(state, CLUSTER, |cluster| cluster["spec"]["paused"] = json!(true));
        }),
        (format!("GET {CLUSTER}"), |state| {
            edit(state, CLUSTER, |cluster| {
                cluster["spec"]["storage"]["replaceLostVolumes"] = Value::Null;
            });
        }),
        (format!("DELETE {LOST_CLAIM}"), |state| {
            edit(state, LOST_CLAIM, |claim| {
                claim["metadata"]["uid"] = json!("another")
            });
        }),
        (format!("DELETE {LOST_CLAIM}"), |state| {
            edit(state, LOST_CLAIM, |_| {})
        }),
    ];
    let model = due().await;
    let api = &model.lab.api;
    let restore = api.snapshot();
    // The first reconcile also writes events, which later ones may leave out. All requests that matter come before them.
    model.lab.reconcile().await.unwrap();
    let mut requests = api.take_requests();
    let deletion = requests.iter().position(|request| request.starts_with("DELETE"));
    requests.truncate(deletion.unwrap() + 1);
    for (request, change) in changes {
        let last = requests.iter().rposition(|sent| *sent == request).unwrap();
        restore();
        api.before_request(last + 1, change);
        let _ = model.lab.reconcile().await;
        assert_eq!(api.take_requests()[last], request);
        assert!(api.get(LOST_CLAIM).is_some(), "{request}");
    }
    let reads = requests.iter().filter(|sent| sent.ends_with("/nodes/host-1"));
    assert_eq!(reads.count(), 2, "the Node is read again before the deletion");
}

#[tokio::test]
async fn any_response_but_absent_deletes_nothing_and_restarts_the_time() {
    let model = due().await;
    let api = &model.lab.api;
    let restore = api.snapshot();
    let refusals = [
        (NODES.to_owned(), 403, "False Forbidden"),
        (NODES.to_owned(), 404, "Unknown NoAnswer"),
        (NODES.to_owned(), 500, "Unknown NoAnswer"),
        (format!("{NODES}/host-1"), 403, "False Forbidden"),
        (format!("{NODES}/host-1"), 500, "Unknown NoAnswer"),
        (volume(1), 403, "False Forbidden"),
        (volume(1), 404, "False NotPinned"),
        (volume(1), 500, "Unknown NoAnswer"),
        // The reconcile ends before it reads a Node.
        ("/api/v1/namespaces/ns/pods".to_owned(), 500, "Unknown ApiRefused"),
    ];
    for (path, code, expected) in refusals {
        restore();
        api.refuse(&format!("GET {path}"), code, "no");
        let _ = model.lab.reconcile().await;
        assert_eq!(
            (state(&model).as_str(), missing_since(&model)),
            (expected, vec![])
        );
        api.refuse_no_more();
        model.lab.reconcile().await.unwrap();
        assert_eq!(state(&model), "True Waiting", "{path} {code}");
        assert_eq!(take_deletions(&model), [""; 0], "{path} {code}");
    }
}

#[tokio::test]
async fn nothing_is_deleted_while_anything_speaks_against_it() {
    type Change = fn(&Model);
    let cases: [(&str, Change); 11] = [
        ("False NoFreeVolume", |model| {
            drop(model.lab.api.remove(FREE_VOLUME))
        }),
        ("False NoFreeVolume", |model| {
            for ordinal in [0, 2] {
                model.lab.edit(&node(ordinal).0, "/status", json!({}));
            }
        }),
        ("False Forbidden", |model| {
            model.lab.api.refuse(&format!("GET {CLASS}"), 403, "no")
        }),
        ("Unknown NoAnswer", |model| {
            model.lab.api.refuse(&format!("GET {VOLUMES}"), 500, "no")
        }),
        ("True NodesPresent", |model| {
            model.lab.api.put(&node(1).0, node(1).1)
        }),
        ("True NodesPresent", |model| {
            let unlabelled = json!({ "metadata": { "name": "host-1" } });
            model.lab.api.put(&format!("{NODES}/host-1"), unlabelled);
        }),
        ("False NotPinned", |model| {
            model.lab.edit(&volume(1), "/spec/nodeAffinity", Value::Null);
        }),
        ("False SeveralVolumesLost", |model| remove_node(model, 2)),
        ("False ClusterDegraded", |model| {
            model.brokers().members[2].behind = 1
        }),
        ("Unknown Paused", |model| {
            model.lab.edit(CLUSTER, "/spec/paused", json!(true))
        }),
        ("False ClusterDegraded", |model| {
            let labels =
                json!({ "felix.dev/cluster": "demo", crate::k8s::names::CLUSTER_ID_LABEL: "another" });
            model.lab.edit(LOST_CLAIM, "/metadata/labels", labels);
        }),
    ];
    let model = due().await;
    let restore = model.lab.api.snapshot();
    let brokers = model.brokers().clone();
    for (expected, change) in cases {
        restore();
        model.lab.api.refuse_no_more();
        *model.brokers() = brokers.clone();
        change(&model);
        assert_eq!(deletions_of_three_reconciles(&model).await, [""; 0], "{expected}");
        assert_eq!(state(&model), expected);
    }
}

#[tokio::test]
async fn without_the_field_no_node_is_read_and_the_status_forgets_them() {
    let model = due().await;
    model.lab.edit(CLUSTER, "/spec/storage", spec()["storage"].take());
    assert_eq!(deletions_of_three_reconciles(&model).await, [""; 0]);
    let requests = model.lab.api.take_requests().join("\n");
    assert!(
        !requests.contains("/persistentvolumes") && !requests.contains("/host-"),
        "{requests}"
    );
    let status = model.lab.api.get(CLUSTER).unwrap()["status"].to_string();
    assert!(
        !status.contains("missingNodes") && !status.contains("VolumesReplaceable"),
        "{status}"
    );
}
