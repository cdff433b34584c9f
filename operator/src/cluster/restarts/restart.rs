//! The rolling restart: decides which pod to restart next. The StatefulSet leaves that to the operator (`OnDelete`). Pure.
//!
//! Progress is derived from the pods every time, so a crash of the operator loses none. The StatefulSet's revision does not
//! decide alone: an upgrade of Kubernetes that adds a default to the template changes the revision, and would restart every
//! broker. So the operator writes its own hash into the template, which each pod inherits.

use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::Pod};
use kube::ResourceExt;

use super::template::is_made_from_template;
use crate::{cluster::observed::Workload, k8s::names::BROKER_CONTAINER};

/// The label with a pod's revision, which the StatefulSet controller sets.
pub(super) const REVISION_LABEL: &str = "controller-revision-hash";

/// The next step of a rolling restart.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum RestartStep {
    /// Every pod exists and has the current template.
    #[default]
    Settled,
    /// Wait, for this reason.
    Wait(String),
    /// Delete this pod. The StatefulSet recreates it from the current template.
    Restart(Box<Pod>),
}

/// Decides the next step for the pods of a StatefulSet. A ready pod is restarted only after each updated one `has_started`.
pub(crate) fn next(workload: &Workload, replicas: i32, has_started: impl Fn(&Pod) -> bool) -> RestartStep {
    next_among(workload, replicas, has_started, |pod| is_current(pod, workload))
}

/// The next step while the restart is not approved: only a pod whose broker does not run is replaced.
pub(crate) fn next_repair(workload: &Workload, replicas: i32) -> RestartStep {
    next_among(workload, replicas, is_ready, |pod| {
        is_current(pod, workload) || is_running(pod)
    })
}

fn next_among(
    workload: &Workload,
    replicas: i32,
    has_started: impl Fn(&Pod) -> bool,
    stays: impl Fn(&Pod) -> bool,
) -> RestartStep {
    let stateful_set = workload.stateful_set.as_ref();
    if stateful_set.and_then(update_revision).is_none() {
        return RestartStep::Wait("the StatefulSet controller has not seen the change yet".to_owned());
    }
    if let Some(terminating) = workload.pods.iter().find(|pod| is_terminating(pod)) {
        return RestartStep::Wait(format!("pod {} is stopping", terminating.name_any()));
    }
    let (right, wrong): (Vec<&Pod>, Vec<&Pod>) = workload.pods.iter().partition(|pod| stays(pod));
    let Some(first) = wrong.first() else {
        return if count(&right) < replicas {
            RestartStep::Wait("a pod is missing".to_owned())
        } else {
            RestartStep::Settled
        };
    };
    // A pod that is not ready has nothing to lose, and may never become ready.
    if let Some(stuck) = wrong.iter().find(|pod| !is_ready(pod)) {
        return RestartStep::Restart(Box::new((*stuck).clone()));
    }
    if let Some(starting) = right.iter().find(|pod| !has_started(pod)) {
        return RestartStep::Wait(format!("pod {} is starting", starting.name_any()));
    }
    // A restarted pod is missing for a moment.
    if count(&workload.pods) < replicas {
        return RestartStep::Wait("a pod is missing".to_owned());
    }
    RestartStep::Restart(Box::new((*first).clone()))
}

/// The pods that have an earlier template.
pub(crate) fn outdated(workload: &Workload) -> impl Iterator<Item = &Pod> {
    workload.pods.iter().filter(|pod| !is_current(pod, workload))
}

fn is_current(pod: &Pod, workload: &Workload) -> bool {
    workload.stateful_set.as_ref().is_some_and(|set| {
        revision_of(pod) == update_revision(set).as_deref() || is_made_from_template(pod, set)
    })
}

fn count(pods: &[impl Sized]) -> i32 {
    i32::try_from(pods.len()).unwrap_or(i32::MAX)
}

/// Whether a pod serves clients.
pub(crate) fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_ref());
    !is_terminating(pod)
        && conditions
            .into_iter()
            .flatten()
            .any(|c| c.type_ == "Ready" && c.status == "True")
}

/// Whether the broker of a pod runs, and so has memory streams to lose, even if it is not ready at the moment.
pub(crate) fn is_running(pod: &Pod) -> bool {
    let mut containers = pod
        .status
        .iter()
        .flat_map(|status| status.container_statuses.iter().flatten());
    is_ready(pod)
        || containers.any(|container| {
            container.name == BROKER_CONTAINER
                && container
                    .state
                    .as_ref()
                    .is_some_and(|state| state.running.is_some())
        })
}

/// Whether a pod is being deleted.
pub(crate) fn is_terminating(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_some()
}

/// Whether a pod has no node yet.
pub(crate) fn is_unscheduled(pod: &Pod) -> bool {
    let node = pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref());
    node.is_none_or(str::is_empty) && !is_terminating(pod)
}

/// The scheduler's message for a pod that it cannot place.
pub(crate) fn unschedulable(pod: &Pod) -> Option<&str> {
    let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
    let condition = conditions.find(|c| c.type_ == "PodScheduled" && c.status == "False")?;
    Some(condition.message.as_deref().unwrap_or_default())
}

fn revision_of(pod: &Pod) -> Option<&str> {
    pod.labels().get(REVISION_LABEL).map(String::as_str)
}

/// The revision that pods should have, once the StatefulSet controller has seen the current template.
fn update_revision(stateful_set: &StatefulSet) -> Option<String> {
    let status = stateful_set.status.as_ref()?;
    let seen = status.observed_generation.unwrap_or_default()
        >= stateful_set.metadata.generation.unwrap_or_default();
    if seen {
        status.update_revision.clone()
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(ordinal: usize, revision: &str, ready: bool) -> Pod {
        let pod = json!({
            "metadata": { "name": format!("demo-broker-{ordinal}"), "uid": format!("uid-{ordinal}"),
                          "labels": { "controller-revision-hash": revision } },
            "status": { "conditions": [{ "type": "Ready", "status": if ready { "True" } else { "False" } }] },
        });
        serde_json::from_value(pod).unwrap()
    }

    #[test]
    fn an_upgrade_of_kubernetes_gives_the_template_another_revision_and_restarts_nothing() {
        // The stored template of the first operator has no hash.
        for annotations in [json!({ "felix.dev/template-hash": "same" }), json!({})] {
            let mut old = pod(0, "old", true);
            old.metadata.annotations = serde_json::from_value(annotations.clone()).unwrap();
            let mut workload = workload(vec![old]);
            workload.stateful_set.as_mut().unwrap().spec = serde_json::from_value(json!({
                "serviceName": "demo-brokers", "selector": {}, "template": { "metadata": { "annotations": annotations } },
            }))
            .unwrap();
            assert_eq!(
                next(&workload, 1, is_ready),
                RestartStep::Settled,
                "{annotations}"
            );
            let of_pod = workload.pods[0].annotations_mut();
            of_pod.insert("felix.dev/template-hash".to_owned(), "other".to_owned());
            let step = next(&workload, 1, is_ready);
            assert!(matches!(step, RestartStep::Restart(_)), "{annotations}");
        }
    }

    fn workload(pods: Vec<Pod>) -> Workload {
        let set = json!({
            "metadata": { "generation": 2 },
            "status": { "observedGeneration": 2, "updateRevision": "new", "replicas": 0 },
        });
        Workload {
            stateful_set: Some(serde_json::from_value(set).unwrap()),
            pods,
            claims: Vec::new(),
        }
    }

    #[track_caller]
    fn restarts(pods: Vec<Pod>, name: &str) {
        let RestartStep::Restart(pod) = next(&workload(pods), 3, is_ready) else {
            panic!("nothing is restarted")
        };
        assert_eq!(pod.name_any(), name);
    }

    #[test]
    fn nothing_is_restarted_before_the_controller_has_seen_the_template() {
        let mut workload = workload(vec![pod(0, "old", true)]);
        workload.stateful_set.as_mut().unwrap().metadata.generation = Some(3);
        assert!(matches!(next(&workload, 1, is_ready), RestartStep::Wait(_)));
    }

    #[test]
    fn one_pod_at_a_time_and_only_while_the_others_serve() {
        restarts(
            vec![pod(0, "old", true), pod(1, "old", true), pod(2, "old", true)],
            "demo-broker-0",
        );
        let waiting = vec![pod(0, "new", false), pod(1, "old", true), pod(2, "old", true)];
        assert_eq!(
            next(&workload(waiting), 3, is_ready),
            RestartStep::Wait("pod demo-broker-0 is starting".to_owned())
        );
        restarts(
            vec![pod(0, "new", true), pod(1, "old", true), pod(2, "old", true)],
            "demo-broker-1",
        );
        assert_eq!(
            next(
                &workload(vec![pod(1, "old", true), pod(2, "old", true)]),
                3,
                is_ready
            ),
            RestartStep::Wait("a pod is missing".to_owned()),
            "the first one has gone and is not there again yet"
        );
        let mut terminating = pod(0, "old", true);
        terminating.metadata.deletion_timestamp =
            Some(serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap());
        assert!(matches!(
            next(&workload(vec![terminating, pod(1, "old", true)]), 2, is_ready),
            RestartStep::Wait(_)
        ));
    }

    #[test]
    fn a_pod_that_is_stuck_on_a_wrong_revision_goes_first_and_at_once() {
        restarts(
            vec![pod(0, "new", false), pod(1, "old", true), pod(2, "old", false)],
            "demo-broker-2",
        );
        restarts(vec![pod(0, "bad", false)], "demo-broker-0");
    }

    #[test]
    fn all_on_the_right_revision_is_settled_and_a_missing_one_is_waited_for() {
        let right = || vec![pod(0, "new", true), pod(1, "new", false), pod(2, "new", true)];
        assert_eq!(next(&workload(right()), 3, is_ready), RestartStep::Settled);
        assert!(matches!(
            next(&workload(right()), 4, is_ready),
            RestartStep::Wait(_)
        ));
    }
}
