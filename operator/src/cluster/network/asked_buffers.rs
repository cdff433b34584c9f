//! Tells UDP buffers that a user has asked for from the default that releases before 0.8.0 have stored. Pure.
//!
//! The managed fields alone cannot tell, because whoever creates an object without server-side apply owns its defaults too. So the
//! first status after the upgrade records the default, and keeps that until the field is written.

use felix_crds::{FelixCluster, UdpBufferSpec};
use kube::ResourceExt;

/// The annotation in which `kubectl apply` keeps the manifest.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Whether `spec.udpBuffers` holds only the stored default.
pub(crate) fn is_defaulted(cluster: &FelixCluster) -> bool {
    let was_defaulted = cluster.status.as_ref().is_some_and(|status| {
        // Only an older operator writes a cluster's ID without this field.
        status
            .udp_buffers_defaulted
            .unwrap_or_else(|| status.cluster_id.is_some())
    });
    was_defaulted
        && cluster
            .spec
            .udp_buffers
            .as_ref()
            .is_some_and(UdpBufferSpec::is_former_default)
        && !is_in_manifest(cluster)
}

fn is_in_manifest(cluster: &FelixCluster) -> bool {
    let mut applied = cluster
        .managed_fields()
        .iter()
        .filter(|entry| entry.operation.as_deref() == Some("Apply"));
    applied.any(|entry| {
        entry
            .fields_v1
            .as_ref()
            .is_some_and(|fields| fields.0["f:spec"]["f:udpBuffers"].is_object())
    }) || cluster
        .annotations()
        .get(LAST_APPLIED)
        .is_some_and(|manifest| manifest.contains("\"udpBuffers\":{\""))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_untouched_default_of_an_older_release_counts_as_not_set() {
        let stored = json!({
            "metadata": { "annotations": {}, "managedFields": [] },
            "spec": { "storage": { "size": "1Gi" }, "udpBuffers": { "receiveBytes": 8 << 20, "sendBytes": 8 << 20 } },
            "status": { "clusterID": "a" },
        });
        let owner =
            |operation| json!([{ "operation": operation, "fieldsV1": { "f:spec": { "f:udpBuffers": {} } } }]);
        for (pointer, value, expected) in [
            ("/metadata/managedFields", owner("Update"), true),
            (
                "/status",
                json!({ "clusterID": "a", "udpBuffersDefaulted": true }),
                true,
            ),
            (
                "/status",
                json!({ "clusterID": "a", "udpBuffersDefaulted": false }),
                false,
            ),
            ("/status", json!({ "observedGeneration": 0 }), false),
            ("/spec/udpBuffers/sendBytes", json!("8Mi"), false),
            ("/metadata/managedFields", owner("Apply"), false),
            (
                "/metadata/annotations",
                json!({ LAST_APPLIED: stored.to_string() }),
                false,
            ),
        ] {
            let mut object = stored.clone();
            *object.pointer_mut(pointer).unwrap() = value;
            assert_eq!(
                is_defaulted(&serde_json::from_value(object.clone()).unwrap()),
                expected,
                "{object}"
            );
        }
    }
}
