//! Renders `spec.scheduling.spread`: the rules that keep the pods of several brokers on different nodes and in different zones.

use felix_crds::SpreadPolicy;
use k8s_openapi::{
    api::core::v1::{
        PodAffinityTerm, PodAntiAffinity, PodSpec, TopologySpreadConstraint, WeightedPodAffinityTerm,
    },
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};

use crate::{
    brokers::SMALLEST_CLUSTER,
    cluster::validated::ValidatedCluster,
    k8s::nodes::{HOST_NAME_LABEL, ZONE_LABEL},
};

/// Adds the rules to the pod spec of a broker with peers.
pub(super) fn add(pod: &mut PodSpec, cluster: &ValidatedCluster) {
    let spread = cluster.scheduling.spread.unwrap_or_default();
    let brokers = LabelSelector {
        match_labels: Some(cluster.names.selector()),
        ..LabelSelector::default()
    };
    // The default is only a preference, so that a cluster also runs on fewer nodes than it has brokers.
    if let Some(rule) = over_nodes(spread.nodes.unwrap_or(SpreadPolicy::Preferred), brokers.clone()) {
        pod.affinity.get_or_insert_default().pod_anti_affinity = Some(rule);
    }
    let over_zones = spread.zones.and_then(|policy| over_zones(policy, brokers));
    pod.topology_spread_constraints = over_zones.map(|rule| vec![rule]);
}

fn over_nodes(policy: SpreadPolicy, brokers: LabelSelector) -> Option<PodAntiAffinity> {
    let term = PodAffinityTerm {
        label_selector: Some(brokers),
        topology_key: HOST_NAME_LABEL.to_owned(),
        ..PodAffinityTerm::default()
    };
    match policy {
        SpreadPolicy::Required => Some(PodAntiAffinity {
            required_during_scheduling_ignored_during_execution: Some(vec![term]),
            ..PodAntiAffinity::default()
        }),
        SpreadPolicy::Preferred => Some(PodAntiAffinity {
            preferred_during_scheduling_ignored_during_execution: Some(vec![WeightedPodAffinityTerm {
                weight: 100,
                pod_affinity_term: term,
            }]),
            ..PodAntiAffinity::default()
        }),
        SpreadPolicy::None => None,
    }
}

fn over_zones(policy: SpreadPolicy, brokers: LabelSelector) -> Option<TopologySpreadConstraint> {
    let (when_unsatisfiable, min_domains) = match policy {
        // Without a minimum, the scheduler counts only the zones that have nodes now, and is content with a single one.
        SpreadPolicy::Required => ("DoNotSchedule", Some(SMALLEST_CLUSTER)),
        SpreadPolicy::Preferred => ("ScheduleAnyway", None),
        SpreadPolicy::None => return None,
    };
    Some(TopologySpreadConstraint {
        label_selector: Some(brokers),
        max_skew: 1,
        min_domains,
        // Otherwise a zone with only tainted nodes counts as an empty one, and keeps the other zones at one broker.
        node_taints_policy: Some("Honor".to_owned()),
        topology_key: ZONE_LABEL.to_owned(),
        when_unsatisfiable: when_unsatisfiable.to_owned(),
        ..TopologySpreadConstraint::default()
    })
}
