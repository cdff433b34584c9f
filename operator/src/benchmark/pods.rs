//! What the pods of a benchmark and of its brokers say about themselves: where they run, and when and how they have ended. Pure.

use k8s_openapi::{
    api::core::v1::Pod,
    jiff::{SignedDuration, Timestamp},
};
use kube::ResourceExt;

pub(crate) use crate::k8s::jobs::{container, evicted, terminated};

/// The container of felix-bench in a load pod.
pub(crate) const BENCH_CONTAINER: &str = "bench";

/// The index of a load pod in its Job.
pub(crate) fn index(pod: &Pod) -> Option<u32> {
    pod.annotations()
        .get("batch.kubernetes.io/job-completion-index")?
        .parse()
        .ok()
}

/// The node of a pod, once it has one.
pub(crate) fn node(pod: &Pod) -> Option<String> {
    pod.spec.as_ref()?.node_name.clone()
}

/// When a pod got its node, by the API server's clock.
pub(crate) fn scheduled_at(pod: &Pod) -> Option<Timestamp> {
    let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
    let scheduled = conditions.find(|c| c.type_ == "PodScheduled" && c.status == "True")?;
    Some(scheduled.last_transition_time.as_ref()?.0)
}

/// Whether a pod has reached a final phase.
pub(crate) fn is_over(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    matches!(phase, Some("Succeeded" | "Failed"))
}

/// When the deletion of a pod was requested. Its timestamp is the end of its grace period.
pub(crate) fn deleted_at(pod: &Pod) -> Option<Timestamp> {
    let grace = SignedDuration::from_secs(pod.metadata.deletion_grace_period_seconds.unwrap_or_default());
    pod.metadata
        .deletion_timestamp
        .as_ref()?
        .0
        .checked_sub(grace)
        .ok()
}
