//! Volume expansion, with the possible responses of the StorageClass and the API server.

use super::{backup::minutes_ago, *};

const CLASS: &str = "/apis/storage.k8s.io/v1/storageclasses/fast";

/// A settled cluster whose claim is bound with 1 GiB and which now asks for 2.
async fn short_of_space(class: Option<Value>) -> Lab {
    let lab = lab(&spec());
    lab.settle().await;
    put_pending_pod(&lab);
    lab.edit(
        CLAIM,
        "/status",
        json!({ "phase": "Bound", "capacity": { "storage": "1Gi" } }),
    );
    if let Some(class) = class {
        lab.api.put(CLASS, class);
    }
    lab.settle().await;
    lab.edit(CLUSTER, "/spec/storage/size", json!("2Gi"));
    lab.edit(CLUSTER, "/metadata/generation", json!(2));
    lab.api.take_writes();
    lab
}

fn class(expands: bool) -> Option<Value> {
    Some(json!({ "metadata": { "name": "fast" }, "provisioner": "x", "allowVolumeExpansion": expands }))
}

fn asked(lab: &Lab) -> Value {
    lab.api.get(CLAIM).unwrap()["spec"]["resources"]["requests"]["storage"].clone()
}

/// Records in the claim's managed fields who has changed its request, as the API server does.
fn changed_by(lab: &Lab, manager: &str) {
    let fields = json!({ "f:spec": { "f:resources": { "f:requests": { "f:storage": {} } } } });
    let entry =
        json!({ "manager": manager, "operation": "Update", "fieldsType": "FieldsV1", "fieldsV1": fields });
    let mut metadata = lab.api.get(CLAIM).unwrap()["metadata"].clone();
    metadata["managedFields"] = json!([entry]);
    lab.edit(CLAIM, "/metadata", metadata);
}

fn storage_bound(lab: &Lab) -> (String, String) {
    let conditions = lab.cluster().unwrap().status.unwrap().conditions;
    let condition = conditions.into_iter().find(|c| c.kind == "StorageBound").unwrap();
    (condition.reason, condition.message)
}

fn claim_writes(lab: &Lab) -> usize {
    let writes = lab.api.take_writes();
    writes.iter().filter(|write| write.ends_with(CLAIM)).count()
}

#[tokio::test]
async fn where_the_class_allows_it_the_claim_is_asked_for_more_once() {
    let lab = short_of_space(class(true)).await;
    let uid = lab.api.get(CLAIM).unwrap()["metadata"]["uid"].clone();
    lab.reconcile().await.unwrap();
    assert_eq!((asked(&lab), claim_writes(&lab)), (json!("2Gi"), 1));
    assert_eq!(storage_bound(&lab).0, "Growing");
    lab.settle().await;
    assert_eq!(claim_writes(&lab), 0);
    lab.edit(CLAIM, "/status/capacity/storage", json!("2Gi"));
    lab.settle().await;
    assert_eq!(storage_bound(&lab).0, "Bound");
    // A smaller size is no reason to touch it, wherever it comes from.
    lab.edit(CLUSTER, "/spec/storage/size", json!("1Gi"));
    lab.settle().await;
    let claim = lab.api.get(CLAIM).unwrap();
    assert_eq!((&claim["metadata"]["uid"], asked(&lab)), (&uid, json!("2Gi")));
}

#[tokio::test]
async fn where_the_class_does_not_allow_it_nothing_is_asked_and_the_remedy_is_reported() {
    for (class, part) in [
        (class(false), "set allowVolumeExpansion: true"),
        (None, "does not exist any more"),
    ] {
        let lab = short_of_space(class).await;
        lab.reconcile().await.unwrap();
        lab.reconcile().await.unwrap();
        assert_eq!((asked(&lab), claim_writes(&lab)), (json!("1Gi"), 0));
        let (reason, message) = storage_bound(&lab);
        assert_eq!(reason, "CannotGrow");
        assert!(
            message.contains("keeps 1073741824 bytes") && message.contains(part),
            "{message}"
        );
    }
}

#[tokio::test]
async fn an_expansion_that_the_storage_refuses_can_be_taken_back() {
    let lab = short_of_space(class(true)).await;
    lab.settle().await;
    assert_eq!(
        (asked(&lab), storage_bound(&lab).0),
        (json!("2Gi"), "Growing".to_owned())
    );
    lab.edit(CLUSTER, "/spec/storage/size", json!("1Gi"));
    // Somebody else has asked for the expansion.
    changed_by(&lab, "kubectl-patch");
    lab.settle().await;
    assert_eq!(asked(&lab), json!("2Gi"), "it is not the operator's to take back");
    changed_by(&lab, "felix-operator");
    lab.settle().await;
    assert_eq!(
        asked(&lab),
        json!("1073741825"),
        "the least that Kubernetes takes"
    );
    assert_eq!(storage_bound(&lab).0, "Bound");
}

#[tokio::test]
async fn who_may_not_read_classes_asks_once_for_each_spec_and_reports_the_refusal() {
    let lab = short_of_space(class(true)).await;
    lab.api.refuse(&format!("GET {CLASS}"), 403, "Forbidden");
    lab.api
        .refuse(&format!("PATCH {CLAIM}"), 403, "the class must support resize");
    lab.reconcile().await.unwrap();
    let (reason, message) = storage_bound(&lab);
    assert_eq!(reason, "CannotGrow");
    assert!(message.contains("the class must support resize"), "{message}");
    assert_eq!(claim_writes(&lab), 1);
    lab.settle().await;
    lab.reconcile().await.unwrap();
    assert_eq!(
        claim_writes(&lab),
        0,
        "a refused request is not sent again and again"
    );
    assert!(storage_bound(&lab).1.contains("raise spec.storage.size a little"));
    lab.edit(CLUSTER, "/metadata/generation", json!(3));
    lab.reconcile().await.unwrap();
    assert_eq!(claim_writes(&lab), 1);
}

#[tokio::test]
async fn a_crash_at_any_write_of_an_expansion_changes_nothing_in_the_end() {
    let prepare = async |lab: &Lab| {
        lab.settle().await;
        put_pending_pod(lab);
        lab.edit(
            CLAIM,
            "/status",
            json!({ "phase": "Bound", "capacity": { "storage": "1Gi" } }),
        );
        lab.api.put(CLASS, class(true).unwrap());
        lab.settle().await;
        lab.edit(CLUSTER, "/spec/storage/size", json!("2Gi"));
    };
    Lab::survives_every_crash(prepare, &spec()).await;
}

#[tokio::test]
async fn an_expansion_that_does_not_end_by_itself_says_what_it_needs() {
    let lab = short_of_space(class(true)).await;
    lab.settle().await;
    changed_by(&lab, "felix-operator");
    for (kind, minutes, state, words) in [
        ("Resizing", 10, "True Growing", "grows from"),
        ("Resizing", 60, "False CannotGrow", "within 30m"),
        (
            "ControllerResizeError",
            0,
            "False CannotGrow",
            "the pool is exhausted",
        ),
        ("FileSystemResizePending", 0, "True Growing", "grows from"),
        (
            "FileSystemResizePending",
            60,
            "False RestartNeeded",
            "kubectl felix restart",
        ),
    ] {
        let since = minutes_ago(minutes);
        let mut claim = lab.api.get(CLAIM).unwrap();
        claim["metadata"]["managedFields"][0]["time"] = json!(since);
        claim["status"]["conditions"] = json!([{ "type": kind, "status": "True", "lastTransitionTime": since, "message": "the pool is exhausted" }]);
        lab.api.put(CLAIM, claim);
        lab.settle().await;
        lab.assert_says("StorageBound", state, words);
    }
}

#[tokio::test]
async fn a_driver_that_expands_no_mounted_file_system_needs_only_a_restart() {
    let lab = short_of_space(class(true)).await;
    lab.settle().await;
    for (code, state) in [
        ("FailedPrecondition", "False RestartNeeded"),
        ("Internal", "False CannotGrow"),
    ] {
        let message = format!(
            "failed to expand pvc with Expander.NodeExpand failed to expand the volume : rpc error: code = {code} desc = no"
        );
        let mut claim = lab.api.get(CLAIM).unwrap();
        claim["status"]["conditions"] = json!([
            { "type": "FileSystemResizePending", "status": "True" },
            { "type": "NodeResizeError", "status": "True", "message": message },
        ]);
        lab.api.put(CLAIM, claim);
        lab.settle().await;
        assert_eq!(lab.state("StorageBound"), state);
    }
}
