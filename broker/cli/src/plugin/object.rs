//! Reads the fields of Kubernetes objects that several commands need. Pure.

use serde_json::Value;

use crate::json::{items, text};

pub(super) fn name(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

pub(super) fn namespace(object: &Value) -> &str {
    text(&object["metadata"]["namespace"])
}

pub(super) fn annotation<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object["metadata"]["annotations"][key].as_str()
}

pub(super) fn is_terminating(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

pub(super) fn is_pod_ready(pod: &Value) -> bool {
    let mut conditions = items(&pod["status"]["conditions"]).iter();
    conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

/// A pod stays ready for a moment after its deletion.
pub(super) fn is_pod_serving(pod: &Value) -> bool {
    is_pod_ready(pod) && !is_terminating(pod)
}

/// A condition of one of Felix's resources. It is null unless the operator has computed it for the current spec.
pub(super) fn condition<'a>(resource: &'a Value, kind: &str) -> &'a Value {
    let generation = &resource["metadata"]["generation"];
    let mut all = items(&resource["status"]["conditions"]).iter();
    all.find(|condition| condition["type"] == kind && condition["observedGeneration"] == *generation)
        .unwrap_or(&Value::Null)
}

/// The namespace of the cluster to which a FelixStream or FelixBenchmark refers.
pub(super) fn cluster_namespace(resource: &Value) -> &str {
    resource["spec"]["clusterRef"]["namespace"]
        .as_str()
        .unwrap_or_else(|| namespace(resource))
}
