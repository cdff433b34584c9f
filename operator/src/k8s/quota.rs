//! Decides whether a ResourceQuota has room for new pods once the pods that they replace have gone. Pure.
//!
//! A dry run cannot tell, because it tries one pod, and the old one still counts then.

use k8s_openapi::{
    api::core::v1::{Container, PodSpec, ResourceQuota},
    apimachinery::pkg::api::resource::Quantity,
};
use kube::ResourceExt;

/// The suffixes of quantities, with their values in thousandths.
const UNITS: [(&str, f64); 12] = [
    ("", 1e3),
    ("m", 1.0),
    ("k", 1e6),
    ("M", 1e9),
    ("G", 1e12),
    ("T", 1e15),
    ("P", 1e18),
    ("Ki", 1_024e3),
    ("Mi", 1_048_576e3),
    ("Gi", 1_073_741_824e3),
    ("Ti", 1_099_511_627_776e3),
    ("Pi", 1_125_899_906_842_624e3),
];

/// What the quota lacks if `new` takes the place of each pod of `old`, in any order, and of `missing` pods that do not exist yet.
pub(crate) fn shortage(
    quota: &ResourceQuota,
    old: &[&PodSpec],
    missing: u32,
    new: &PodSpec,
) -> Option<String> {
    let status = quota.status.as_ref().filter(|_| covers(quota, new))?;
    status.hard.iter().flatten().find_map(|(resource, hard)| {
        let used = status.used.as_ref()?.get(resource)?;
        let needed = successor_share(old.first()?, new, resource);
        let growths = old.iter().map(|old| {
            let freed = if covers(quota, old) { successor_share(old, old, resource) } else { 0.0 };
            successor_share(old, new, resource) - freed
        });
        let largest = growths.clone().reduce(f64::max)?;
        // Missing pods matter only if they could take the room that a larger pod needs.
        let growth = if largest > 0.0 {
            growths.map(|growth| growth.max(0.0)).sum::<f64>() + needed * f64::from(missing)
        } else {
            largest
        };
        (needed > 0.0 && thousandths(used)? + growth > thousandths(hard)?).then(|| {
            format!(
                "exceeded quota: {}, even without the old pods: {resource} is limited to {}, {} are used, and the new pods need more \
                 than the rest",
                quota.name_any(),
                hard.0,
                used.0
            )
        })
    })
}

/// What `new` would count towards an entry of a quota, in thousandths. It has not been admitted, so it is assumed to get the same
/// sidecars and defaults as `old`.
fn successor_share(old: &PodSpec, new: &PodSpec, entry: &str) -> f64 {
    if ["pods", "count/pods"].contains(&entry) {
        return 1e3;
    }
    let shares = old.containers.iter().filter_map(|before| {
        let after = new.containers.iter().find(|after| after.name == before.name);
        after
            .and_then(|after| share(after, entry))
            .or_else(|| share(before, entry))
    });
    shares.sum()
}

/// What a container counts towards an entry of a quota, in thousandths.
fn share(container: &Container, entry: &str) -> Option<f64> {
    let resources = container.resources.as_ref()?;
    let limit = |name| resources.limits.as_ref()?.get(name);
    let amount = match entry.strip_prefix("limits.") {
        Some(name) => limit(name),
        None => {
            let name = entry.strip_prefix("requests.").unwrap_or(entry);
            let request = resources
                .requests
                .as_ref()
                .and_then(|requests| requests.get(name));
            request.or_else(|| limit(name))
        }
    };
    thousandths(amount?)
}

/// Whether a pod is within the scopes of a quota. A broker has requests and no deadline.
fn covers(quota: &ResourceQuota, pod: &PodSpec) -> bool {
    let Some(spec) = &quota.spec else { return true };
    let class = pod.priority_class_name.as_ref();
    let has = |scope: &str| match scope {
        "NotTerminating" | "NotBestEffort" => true,
        "PriorityClass" => class.is_some(),
        "CrossNamespacePodAffinity" => avoids_other_namespaces(pod),
        _ => false,
    };
    let selector = spec.scope_selector.iter();
    let mut expressions = selector.flat_map(|selector| selector.match_expressions.iter().flatten());
    spec.scopes.iter().flatten().all(|scope| has(scope))
        && expressions.all(|expression| {
            let is_listed = expression
                .values
                .iter()
                .flatten()
                .any(|value| Some(value) == class);
            match expression.operator.as_str() {
                "In" => expression.scope_name == "PriorityClass" && is_listed,
                "NotIn" => expression.scope_name == "PriorityClass" && !is_listed,
                "DoesNotExist" => !has(&expression.scope_name),
                _ => has(&expression.scope_name),
            }
        })
}

fn avoids_other_namespaces(pod: &PodSpec) -> bool {
    let Some(rules) = pod
        .affinity
        .as_ref()
        .and_then(|all| all.pod_anti_affinity.as_ref())
    else {
        return false;
    };
    let required = rules
        .required_during_scheduling_ignored_during_execution
        .iter()
        .flatten();
    let preferred = rules
        .preferred_during_scheduling_ignored_during_execution
        .iter()
        .flatten();
    let mut terms = required.chain(preferred.map(|weighted| &weighted.pod_affinity_term));
    terms.any(|term| term.namespaces.is_some() || term.namespace_selector.is_some())
}

/// The value of a quantity in thousandths.
pub(crate) fn thousandths(quantity: &Quantity) -> Option<f64> {
    let number = quantity.0.trim_end_matches(char::is_alphabetic);
    let (_, unit) = UNITS
        .iter()
        .find(|(suffix, _)| quantity.0.strip_prefix(number) == Some(suffix))?;
    Some((number.parse::<f64>().ok()? * unit).round())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn pod(cpu: &str, class: Option<&str>) -> PodSpec {
        let resources = json!({ "requests": { "cpu": cpu }, "limits": { "memory": "1Gi" } });
        from_value(json!({ "priorityClassName": class, "containers": [{ "name": "broker", "resources": resources }] })).unwrap()
    }

    fn quota(spec: &Value, entry: &str, used: &str, hard: &str) -> ResourceQuota {
        from_value(json!({ "spec": spec, "status": { "used": { entry: used }, "hard": { entry: hard } } }))
            .unwrap()
    }

    #[test]
    fn the_new_pod_gets_the_share_of_the_old_one_and_no_more() {
        for (entry, used, hard, cpu, fits) in [
            ("pods", "3", "3", "1", true),
            ("pods", "3", "2", "1", false),
            ("limits.memory", "3Gi", "3072Mi", "1", true),
            ("requests.cpu", "750m", "1", "500m", true),
            ("cpu", "750m", "1", "501m", false),
            ("services", "3", "2", "1", true),
        ] {
            let found = shortage(
                &quota(&json!({}), entry, used, hard),
                &[&pod("250m", None)],
                0,
                &pod(cpu, None),
            );
            assert_eq!(found.is_none(), fits, "{entry} {hard} {cpu}");
        }
    }

    #[test]
    fn there_must_be_room_for_all_pods_in_any_order() {
        for (old, missing, new, hard, fits) in [
            (["1", "1", "1"], 0, "2", "5", false),
            (["1", "1", "1"], 0, "2", "6", true),
            (["1", "1", "1"], 1, "2", "7", false),
            (["1", "1", "1"], 1, "2", "8", true),
            (["1", "1", "1"], 1, "500m", "3", true),
            (["2", "500m", "500m"], 0, "1", "3", false),
        ] {
            let pods = old.map(|cpu| pod(cpu, None));
            let quota = quota(&json!({}), "cpu", "3", hard);
            let found = shortage(&quota, &pods.each_ref(), missing, &pod(new, None));
            assert_eq!(found.is_none(), fits, "{old:?} {missing} {new} {hard}");
        }
    }

    #[test]
    fn a_pod_frees_nothing_in_a_quota_of_another_priority_class() {
        let of_high = json!({ "scopeName": "PriorityClass", "operator": "In", "values": ["high"] });
        let full = quota(
            &json!({ "scopeSelector": { "matchExpressions": [of_high] } }),
            "pods",
            "1",
            "1",
        );
        for (old, new, fits) in [
            (None, Some("high"), false),
            (Some("high"), Some("high"), true),
            (None, None, true),
        ] {
            assert_eq!(
                shortage(&full, &[&pod("1", old)], 0, &pod("1", new)).is_none(),
                fits,
                "{old:?} {new:?}"
            );
        }
    }
}
