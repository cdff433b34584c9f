//! Explains from the status of their pods why brokers are not ready. Pure.

use felix_crds::{Finding, Reason};
use k8s_openapi::api::core::v1::{ContainerStateWaiting, Pod};
use kube::ResourceExt;

use super::{ClusterState, READY};
use crate::cluster::{restarts::restart, validated::ValidatedCluster};

/// Reasons of a waiting container that are transient.
const TRANSIENT: [&str; 2] = ["ContainerCreating", "PodInitializing"];

/// Why the pods are not ready. `why` is the message to use if nothing more specific is known.
pub(super) fn diagnose(cluster: &ValidatedCluster, state: &ClusterState, why: &str) -> Finding {
    let pods = &state.workload.pods;
    if pods.len() < usize::try_from(cluster.replicas).unwrap_or_default() {
        let event_quote = state
            .explanations
            .pod_refused
            .as_ref()
            .map(|e| format!(" Kubernetes says: {e}"))
            .unwrap_or_default();
        let message = format!(
            "StatefulSet {} has not created all pods yet.{event_quote}",
            cluster.names.broker()
        );
        return Finding::no(READY, Reason::NoPod, message);
    }
    let trouble = pods
        .iter()
        .filter(|pod| !restart::is_ready(pod))
        .find_map(trouble);
    let (reason, message) = trouble.unwrap_or_else(|| (Reason::Starting, why.to_owned()));
    Finding::no(READY, reason, message)
}

/// The name of a pod with that of its node, if it has one.
pub(super) fn with_node(name: &str, pods: &[Pod]) -> String {
    let node = pods.iter().find(|pod| pod.name_any() == name).and_then(node_of);
    node.map_or_else(|| name.to_owned(), |node| format!("{name} on node {node}"))
}

fn node_of(pod: &Pod) -> Option<&String> {
    pod.spec.as_ref()?.node_name.as_ref()
}

/// Names the nodes that are not ready, if there are any, with the remedy.
pub(super) fn lost_nodes(pods: &[Pod]) -> Option<String> {
    let lost = pods.iter().filter(|pod| has_lost_node(pod));
    let lost = lost.filter_map(|pod| {
        Some(format!(
            "Node {} of pod {} is not ready",
            node_of(pod)?,
            pod.name_any()
        ))
    });
    let lost = lost.collect::<Vec<_>>().join(". ");
    (!lost.is_empty()).then(|| {
        format!("{lost}. Bring it back; if it is gone for good, make sure that the machine is off, then delete the Node")
    })
}

/// The operator is not allowed to read nodes. When a node stops responding, Kubernetes sets Ready to False on its pods, but leaves
/// ContainersReady as the kubelet last reported it. Otherwise only a readiness gate makes the two differ.
fn has_lost_node(pod: &Pod) -> bool {
    let conditions = || {
        pod.status
            .iter()
            .flat_map(|status| status.conditions.iter().flatten())
    };
    conditions().any(|c| c.type_ == "ContainersReady" && c.status == "True")
        && conditions().any(|c| {
            c.type_ == "Ready" && c.status == "False" && c.reason.as_deref() != Some("ReadinessGatesNotReady")
        })
}

/// Whether a pod says that it will not become ready by itself.
pub(super) fn is_stuck(pod: &Pod) -> bool {
    !restart::is_terminating(pod) && trouble(pod).is_some()
}

/// The reason and the message that follow from a pod's own status.
fn trouble(pod: &Pod) -> Option<(Reason, String)> {
    let name = pod.name_any();
    if restart::is_terminating(pod) {
        let pod = with_node(&name, std::slice::from_ref(pod));
        return Some((Reason::Stopping, format!("pod {pod} is stopping")));
    }
    if let Some(message) = restart::unschedulable(pod) {
        return Some((
            Reason::Unschedulable,
            format!("pod {name} finds no node: {message}"),
        ));
    }
    let status = pod.status.as_ref()?;
    let container = status.container_statuses.iter().flatten().next()?;
    let waiting = container
        .state
        .as_ref()
        .and_then(|state| state.waiting.as_ref())?;
    waiting_trouble(&name, &container.image, waiting)
}

fn waiting_trouble(pod: &str, image: &str, waiting: &ContainerStateWaiting) -> Option<(Reason, String)> {
    let word = waiting.reason.as_deref()?;
    if TRANSIENT.contains(&word) {
        return None;
    }
    // The kubelet's message contains seconds and random IDs, and would keep changing the status. Its reason is stable, and is
    // enough.
    Some(match word {
        "ErrImagePull" | "ImagePullBackOff" | "InvalidImageName" | "ErrImageNeverPull" => (
            Reason::ImagePull,
            format!("pod {pod}: {word} of {image}; correct spec.image or spec.imagePullSecrets"),
        ),
        "CrashLoopBackOff" => (
            Reason::CrashLoop,
            format!(
                "pod {pod}: {word}; its log says why; a change of spec.config or spec.image restarts it at once"
            ),
        ),
        _ => (
            Reason::ContainerWaiting,
            format!("pod {pod}: {word}; the events of the pod say why"),
        ),
    })
}
