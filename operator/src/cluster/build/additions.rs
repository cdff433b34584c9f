//! Adds the user's variables, volumes and anti-affinity to the pod of a broker.

use k8s_openapi::api::core::v1::PodSpec;

use crate::cluster::validated::Additions;

/// This comes last, so that the user's variables can refer to the operator's, and the rules add to those of the spreading.
pub(super) fn add(pod: &mut PodSpec, additions: &Additions) {
    append(&mut pod.volumes, &additions.volumes);
    for container in &mut pod.containers {
        append(&mut container.env, &additions.variables);
        append(&mut container.volume_mounts, &additions.mounts);
    }
    if let Some(added) = &additions.anti_affinity {
        let rules = pod
            .affinity
            .get_or_insert_default()
            .pod_anti_affinity
            .get_or_insert_default();
        append(
            &mut rules.required_during_scheduling_ignored_during_execution,
            added
                .required_during_scheduling_ignored_during_execution
                .iter()
                .flatten(),
        );
        append(
            &mut rules.preferred_during_scheduling_ignored_during_execution,
            added
                .preferred_during_scheduling_ignored_during_execution
                .iter()
                .flatten(),
        );
    }
}

/// Leaves an absent list absent if there is nothing to add, so the template of a cluster without additions keeps its hash.
fn append<'a, T: Clone + 'a>(list: &mut Option<Vec<T>>, more: impl IntoIterator<Item = &'a T>) {
    for item in more {
        list.get_or_insert_default().push(item.clone());
    }
}
