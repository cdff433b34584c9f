//! Whether a pod would find a node and a volume once its claim is deleted. Pure.
//!
//! It follows the scheduler's rules for volumes, labels, taints and `spec.scheduling.spread`. It does not count free processors or
//! memory.

use std::collections::BTreeMap;

use felix_crds::{ByteQuantity, SpreadPolicy};
use k8s_openapi::api::{
    core::v1::{
        Node, NodeSelector, NodeSelectorRequirement, PersistentVolume, Pod, PodSpec, Taint, Toleration,
    },
    storage::v1::StorageClass,
};
use kube::ResourceExt;

use crate::{
    cluster::{admin::locations, validated::ValidatedCluster},
    k8s::nodes::ZONE_LABEL,
};

/// The provisioner of a class whose volumes are made in advance.
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

/// Whether a class makes volumes on demand. An autoscaler then adds a node for a new claim, but not for the old one.
pub(super) fn is_dynamic(class: &StorageClass) -> bool {
    class.provisioner != NO_PROVISIONER
}

/// Whether a new claim of this class and size can bind the volume.
pub(super) fn is_free(volume: &PersistentVolume, class: &str, size_bytes: i64) -> bool {
    let phase = volume.status.as_ref().and_then(|status| status.phase.as_deref());
    let is_available = phase == Some("Available") && volume.metadata.deletion_timestamp.is_none();
    volume.spec.as_ref().is_some_and(|spec| {
        let capacity = spec.capacity.as_ref().and_then(|all| all.get("storage"));
        let bytes = capacity.and_then(|size| ByteQuantity::new(size.0.clone()).bytes().ok());
        is_available
            && spec.claim_ref.is_none()
            && spec.storage_class_name.as_deref().unwrap_or_default() == class
            && bytes >= Some(size_bytes)
            && spec.volume_mode.as_deref() != Some("Block")
            && spec
                .access_modes
                .iter()
                .flatten()
                .any(|mode| mode == "ReadWriteOnce")
    })
}

/// Whether the pod's selector, affinity and tolerations accept the node.
pub(super) fn is_eligible(node: &Node, pod: &PodSpec) -> bool {
    let mut labels = pod.node_selector.iter().flatten();
    let affinity = pod.affinity.as_ref().and_then(|all| all.node_affinity.as_ref());
    let required =
        affinity.and_then(|rules| rules.required_during_scheduling_ignored_during_execution.as_ref());
    let mut taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
    let is_tolerated = |taint: &Taint| {
        let mut tolerations = pod.tolerations.iter().flatten();
        taint.effect == "PreferNoSchedule" || tolerations.any(|toleration| tolerates(toleration, taint))
    };
    labels.all(|(key, value)| node.labels().get(key) == Some(value))
        && required.is_none_or(|selector| selects(selector, node))
        && taints.all(is_tolerated)
}

/// Whether one of the `eligible` nodes takes another broker, and has one of the `free` volumes. `pods` are those of all brokers.
pub(super) fn exists(
    cluster: &ValidatedCluster,
    pods: &[Pod],
    eligible: &[Node],
    free: &[PersistentVolume],
) -> bool {
    let brokers_on = |node: &Node| {
        let nodes = pods
            .iter()
            .filter_map(|pod| pod.spec.as_ref()?.node_name.as_ref());
        nodes
            .filter(|name| node.metadata.name.as_ref() == Some(name))
            .count()
    };
    let mut by_zone = BTreeMap::new();
    for node in eligible {
        if let Some(zone) = node.labels().get(ZONE_LABEL) {
            *by_zone.entry(zone).or_insert(0) += brokers_on(node);
        }
    }
    let fewest = if by_zone.len() >= locations::ENOUGH_DOMAINS {
        by_zone.values().min()
    } else {
        Some(&0)
    };
    let spread = cluster.scheduling.spread.unwrap_or_default();
    let keeps_spread = |node: &Node| {
        let in_zone = node.labels().get(ZONE_LABEL).and_then(|zone| by_zone.get(zone));
        (spread.nodes != Some(SpreadPolicy::Required) || brokers_on(node) == 0)
            && (spread.zones != Some(SpreadPolicy::Required) || in_zone == fewest)
    };
    let mut open = eligible
        .iter()
        .filter(|node| takes_pods(node) && keeps_spread(node));
    open.any(|node| free.iter().any(|volume| is_usable_on(volume, node)))
}

fn takes_pods(node: &Node) -> bool {
    let mut conditions = node
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
        && node.spec.as_ref().and_then(|spec| spec.unschedulable) != Some(true)
}

fn is_usable_on(volume: &PersistentVolume, node: &Node) -> bool {
    let affinity = volume.spec.as_ref().and_then(|spec| spec.node_affinity.as_ref());
    let required = affinity.and_then(|affinity| affinity.required.as_ref());
    required.is_none_or(|selector| selects(selector, node))
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let covers =
        |wanted: Option<&str>, has: &str| wanted.is_none_or(|wanted| wanted.is_empty() || wanted == has);
    covers(toleration.key.as_deref(), &taint.key)
        && covers(toleration.effect.as_deref(), &taint.effect)
        && (toleration.operator.as_deref() == Some("Exists")
            || toleration.value.as_deref().unwrap_or_default() == taint.value.as_deref().unwrap_or_default())
}

fn selects(selector: &NodeSelector, node: &Node) -> bool {
    selector.node_selector_terms.iter().any(|term| {
        let labels = term.match_expressions.iter().flatten();
        let labels = labels.map(|rule| holds(rule, node.labels().get(&rule.key)));
        // The name is the only field that a term can select.
        let fields = term.match_fields.iter().flatten();
        let fields = fields.map(|rule| holds(rule, node.metadata.name.as_ref()));
        labels.chain(fields).reduce(|all, next| all && next) == Some(true)
    })
}

fn holds(rule: &NodeSelectorRequirement, value: Option<&String>) -> bool {
    let values = rule.values.as_deref().unwrap_or_default();
    let is_listed = value.is_some_and(|value| values.contains(value));
    let number = |text: Option<&String>| text?.parse::<i64>().ok();
    let numbers = number(value).zip(number(values.first()));
    match rule.operator.as_str() {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers.is_some_and(|(has, bound)| has > bound),
        "Lt" => numbers.is_some_and(|(has, bound)| has < bound),
        _ => false,
    }
}

#[cfg(test)]
mod tests;
