//! `spec.restartApproval: Manual`: decides whether a restart waits for an approval, and says what it would change. Pure.
//!
//! The StatefulSet gets the new template at once, and only the deletion of pods waits. So new and evicted pods match the spec, and
//! the shared settings.

use felix_crds::RestartApproval;
use k8s_openapi::api::core::v1::{Pod, PodTemplateSpec};
use kube::ResourceExt;
use serde_json::{Value, json};

use super::{
    restart::{is_terminating, outdated},
    template::{revision, template_of},
};
use crate::{
    cluster::{observed::Workload, validated::ValidatedCluster},
    k8s::{
        difference::difference,
        names::{APPROVED_REVISION, CONFIG_HASH, ROLLOUT_RESTART, TEMPLATE_HASH},
    },
};

/// Parts of a pod that are compared as a whole, each with the field of the spec that users know it by.
const PARTS: [(&str, &str); 7] = [
    ("resources.limits", "/spec/containers/0/resources/limits"),
    ("variables", "/spec/containers/0/env"),
    ("ports", "/spec/containers/0/ports"),
    ("peers", "/spec/containers/0/args"),
    ("volumeMounts", "/spec/containers/0/volumeMounts"),
    ("affinity", "/spec/affinity"),
    ("nodeSelector", "/spec/nodeSelector"),
];
/// Parts to which Kubernetes adds, so only what the template has is compared.
const EXTENDED_PARTS: [(&str, &str); 6] = [
    ("resources.requests", "/spec/containers/0/resources/requests"),
    ("volumes", "/spec/volumes"),
    ("labels", "/metadata/labels"),
    ("podSecurityContext", "/spec/securityContext"),
    ("priorityClassName", "/spec/priorityClassName"),
    ("imagePullSecrets", "/spec/imagePullSecrets"),
];

/// The most changes that a message lists.
const MAX_CHANGES: usize = 12;

/// A restart that waits for its approval.
pub(crate) struct Pending<'a> {
    /// What an approval has to name.
    pub(crate) revision: String,
    /// One of the pods that would be restarted.
    pub(crate) pod: &'a Pod,
    template: &'a PodTemplateSpec,
}

/// The restart that waits, if there is one.
pub(crate) fn pending<'a>(cluster: &ValidatedCluster, workload: &'a Workload) -> Option<Pending<'a>> {
    if cluster.restart_approval != RestartApproval::Manual {
        return None;
    }
    let set = workload.stateful_set.as_ref()?;
    let template = template_of(set)?;
    let revision = revision(template, template);
    let approvals = [
        cluster.approved_revision.as_ref(),
        set.annotations().get(APPROVED_REVISION),
    ];
    if approvals.contains(&Some(&revision)) {
        return None;
    }
    let pod = outdated(workload).find(|pod| !is_terminating(pod))?;
    Some(Pending {
        revision,
        pod,
        template,
    })
}

impl Pending<'_> {
    /// What differs between the pod and its successor.
    pub(crate) fn changes(&self) -> String {
        let (old, new) = (json!(self.pod), json!(self.template));
        let both = |pointer: &str| [&old, &new].map(|pod| pod.pointer(pointer).unwrap_or(&Value::Null));
        let mut changes = Vec::new();
        if let [Value::String(old), Value::String(new)] = both("/spec/containers/0/image")
            && old != new
        {
            changes.push(format!("image from {old} to {new}"));
        }
        for (name, pointer) in PARTS {
            let [old, new] = both(pointer);
            changes.extend((old != new).then(|| name.to_owned()));
        }
        for (name, pointer) in EXTENDED_PARTS {
            let [old, new] = both(pointer);
            // The name of a list says by which key its entries are matched.
            let differs = difference(&json!({ name: old }), &json!({ name: new })).is_some();
            changes.extend((!new.is_null() && differs).then(|| name.to_owned()));
        }
        let annotations = self
            .template
            .metadata
            .iter()
            .flat_map(|metadata| metadata.annotations.iter().flatten());
        for (key, _) in annotations.filter(|(key, value)| self.pod.annotations().get(*key) != Some(value)) {
            match key.as_str() {
                TEMPLATE_HASH => {}
                CONFIG_HASH => changes.push("config or udpBuffers".to_owned()),
                ROLLOUT_RESTART => changes.push("the time of kubectl rollout restart".to_owned()),
                _ => changes.push(format!("annotation {key}")),
            }
        }
        if changes.is_empty() {
            return "other fields of the pods".to_owned();
        }
        changes.truncate(MAX_CHANGES);
        changes.join(", ")
    }
}
