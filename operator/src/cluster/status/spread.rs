//! Computes the condition Spread: whether the loss of one node or one zone can cost a majority. Pure.

use felix_crds::{Finding, Reason, SpreadPolicy};

use super::ClusterState;
use crate::{
    brokers::SMALLEST_CLUSTER,
    cluster::{
        admin::zones::{self, ENOUGH_ZONES, Locations, UnknownZone},
        validated::ValidatedCluster,
    },
    k8s::nodes::ZONE_LABEL,
};

const SPREAD: &str = "Spread";
const STAYS: &str = "A broker whose volume is tied to its node or zone can move only with a new volume. With Required, its pod \
    would stay pending";

/// The condition, if there are several brokers. It never affects Ready.
pub(super) fn finding(cluster: &ValidatedCluster, state: &ClusterState) -> Option<Finding> {
    if cluster.replicas < 2 {
        return None;
    }
    let locations = &state.locations;
    if !cluster.pods().all(|pod| locations.nodes.contains_key(&pod)) {
        let message = "not every broker has a node yet; if that lasts, condition Ready says why";
        return Some(Finding::unknown(SPREAD, Reason::Unscheduled, message));
    }
    let zones = Vec::from_iter(locations.distinct_zones());
    let policy = zones::policy(cluster);
    let ignores_zones = policy == Some(SpreadPolicy::None) && cluster.replicas > SMALLEST_CLUSTER;
    let why_unknown = match &locations.unknown {
        None if zones.len() >= ENOUGH_ZONES && !ignores_zones => {
            return Some(over_zones(cluster, state, &zones.join(", ")));
        }
        None => None,
        Some(UnknownZone::Unreadable(why)) => {
            return Some(Finding::unknown(SPREAD, Reason::ZonesUnknown, why));
        }
        Some(UnknownZone::Forbidden) => Some(
            "zones are unknown, because the operator may not read Nodes: set the chart's rbac.readNodes"
                .to_owned(),
        ),
        Some(UnknownZone::NoLabel(node)) => Some(format!(
            "zones are unknown, because node {node} lacks the label {ZONE_LABEL}: add it"
        )),
    };
    let finding = shared_node(locations, why_unknown.as_deref());
    Some(finding.unwrap_or_else(|| on_own_nodes(policy, &zones.join(" and "), why_unknown)))
}

fn shared_node(locations: &Locations, why_unknown: Option<&str>) -> Option<Finding> {
    let (pod, other, node) = locations.nodes.iter().find_map(|(pod, node)| {
        let mut others = locations.nodes.iter();
        let (other, _) = others.find(|(other, there)| *other != pod && *there == node)?;
        Some((pod, other, node))
    })?;
    let zones = why_unknown
        .map(|why| format!(". Also, {why}"))
        .unwrap_or_default();
    let message = format!(
        "pods {pod} and {other} share node {node}, whose loss can stop quorum shards and the catalogue: add nodes, and \
         see spec.scheduling.spread.nodes. {STAYS}{zones}"
    );
    Some(Finding::no(SPREAD, Reason::SharedNode, message))
}

/// Each broker has a node of its own, and there are too few zones or they are unknown.
fn on_own_nodes(policy: Option<SpreadPolicy>, zones: &str, why_unknown: Option<String>) -> Finding {
    let own_nodes = |more: &str| format!("each broker has a node of its own; {more}");
    match (why_unknown, policy) {
        (Some(why), Some(SpreadPolicy::Required | SpreadPolicy::Preferred)) => {
            Finding::unknown(SPREAD, Reason::ZonesUnknown, own_nodes(&why))
        }
        (Some(why), Some(SpreadPolicy::None) | None) => Finding::yes(SPREAD, Reason::Nodes, own_nodes(&why)),
        (None, Some(SpreadPolicy::None)) => {
            Finding::yes(SPREAD, Reason::Nodes, own_nodes(&format!("all are in {zones}")))
        }
        (None, Some(SpreadPolicy::Required | SpreadPolicy::Preferred) | None) => {
            let message = format!(
                "all brokers are in {zones}, so the loss of a zone can stop quorum shards and the catalogue: add nodes in three \
                 zones and set spec.scheduling.spread.zones to Preferred, or set it to None to accept this. {STAYS}"
            );
            Finding::no(SPREAD, Reason::TooFewZones, message)
        }
    }
}

/// There are enough zones. With more than three brokers, it also matters which of them have a shard's replicas and the votes.
fn over_zones(cluster: &ValidatedCluster, state: &ClusterState, zones: &str) -> Finding {
    let message = format!(
        "the brokers are in {zones}, and no zone has a majority of a quorum shard or of the catalogue"
    );
    let spread = Finding::yes(SPREAD, Reason::Zones, message);
    if cluster.replicas <= SMALLEST_CLUSTER {
        return spread;
    }
    let Some((_, view)) = state.views.of_majority() else {
        let message = "no majority of the brokers responds; see condition BrokersConnected";
        return Finding::unknown(SPREAD, Reason::NoAnswer, message);
    };
    if let Some(refusal) = &state.outcomes.zone_refusal {
        let message = format!("replicas are placed without regard to zones: {}", refusal.message);
        return Finding::no(SPREAD, Reason::ZonesNotStored, message);
    }
    let has_all_zones = state.locations.not_stored(view).is_empty()
        && view.brokers.iter().all(|member| member.zone.is_some());
    if has_all_zones && !view.has_zone_majority() {
        return spread;
    }
    let message = "a zone may still have a majority of a quorum shard or of the catalogue. The brokers repair that once they have \
                   their zones; if it lasts, check that all run, that their volumes have space, and that spec.paused is false";
    Finding::no(SPREAD, Reason::Moving, message)
}
