//! Computes the condition Spread: whether the loss of one node or one zone can cost a majority. Pure.

use felix_crds::{Finding, Reason, SpreadPolicy};

use super::ClusterState;
use crate::{
    brokers::{ClusterView, SMALLEST_CLUSTER},
    cluster::{
        admin::locations::{self, ENOUGH_DOMAINS, Locations, UnknownZone},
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
    let policy = locations::policy(cluster);
    let ignores_zones = policy == Some(SpreadPolicy::None) && cluster.replicas > SMALLEST_CLUSTER;
    let why_unknown = match &locations.unknown {
        None if zones.len() >= ENOUGH_DOMAINS && !ignores_zones => {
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
    let Some(shared) = shared_node(locations) else {
        return Some(over_nodes(
            "each broker has a node of its own",
            policy,
            &zones,
            why_unknown,
        ));
    };
    Some(
        node_risk(state, &shared, why_unknown.as_deref()).unwrap_or_else(|| {
            let apart = format!(
                "{shared}, but no node has two replicas of a quorum shard or a majority of the catalogue"
            );
            over_nodes(&apart, policy, &zones, why_unknown)
        }),
    )
}

/// The words about two pods that share a node, if there are any.
fn shared_node(locations: &Locations) -> Option<String> {
    locations.nodes.iter().find_map(|(pod, node)| {
        let mut others = locations.nodes.iter();
        let (other, _) = others.find(|(other, there)| *other != pod && *there == node)?;
        Some(format!("pods {pod} and {other} share node {node}"))
    })
}

/// The condition for brokers that share a node, unless the cluster is known to survive the loss of any node.
fn node_risk(state: &ClusterState, shared: &str, why_unknown: Option<&str>) -> Option<Finding> {
    let locations = &state.locations;
    let at_risk = |remedy: &str| {
        let zones = why_unknown
            .map(|why| format!(". Also, {why}"))
            .unwrap_or_default();
        let message =
            format!("{shared}, whose loss can stop quorum shards and the catalogue: {remedy}{zones}");
        Some(Finding::no(SPREAD, Reason::SharedNode, message))
    };
    if locations.distinct_nodes().len() < ENOUGH_DOMAINS {
        return at_risk(&format!(
            "add nodes, and see spec.scheduling.spread.nodes. {STAYS}"
        ));
    }
    let view = match view_of_placement(state) {
        Ok(view) => view,
        Err(finding) => return Some(finding),
    };
    if !view.stores_nodes() {
        return at_risk(
            "the brokers keep replicas on different nodes once all of them run 0.8.0 or later, and spec.holdFormatsAt is removed",
        );
    }
    let has_all_nodes = locations.nodes_not_stored(view).next().is_none()
        && view.brokers.iter().all(|member| member.node.is_some());
    (!has_all_nodes || view.has_node_majority()).then(|| moving("node"))
}

/// The view that says where replicas and votes are, or the condition that says why it does not.
fn view_of_placement(state: &ClusterState) -> Result<&ClusterView, Finding> {
    let Some((_, view)) = state.views.of_majority() else {
        let message = "no majority of the brokers responds; see condition BrokersConnected";
        return Err(Finding::unknown(SPREAD, Reason::NoAnswer, message));
    };
    if let Some(refusal) = &state.outcomes.location_refusal {
        let message = format!(
            "the brokers have not stored their zones or nodes: {}",
            refusal.message
        );
        return Err(Finding::no(SPREAD, Reason::ZonesNotStored, message));
    }
    Ok(view)
}

fn moving(domain: &str) -> Finding {
    let message = format!(
        "a {domain} may still have a majority of a quorum shard or of the catalogue. The brokers repair that once they have their \
         {domain}s; if it lasts, check that all run, that their volumes have space, and that spec.paused is false"
    );
    Finding::no(SPREAD, Reason::Moving, message)
}

/// The cluster survives the loss of a node, as `apart` says. There are too few zones, or they are unknown.
fn over_nodes(
    apart: &str,
    policy: Option<SpreadPolicy>,
    zones: &[&str],
    why_unknown: Option<String>,
) -> Finding {
    let zones = zones.join(" and ");
    let with = |more: &str| format!("{apart}; {more}");
    match (why_unknown, policy) {
        (Some(why), Some(SpreadPolicy::Required | SpreadPolicy::Preferred)) => {
            Finding::unknown(SPREAD, Reason::ZonesUnknown, with(&why))
        }
        (Some(why), Some(SpreadPolicy::None) | None) => Finding::yes(SPREAD, Reason::Nodes, with(&why)),
        (None, Some(SpreadPolicy::None)) => {
            Finding::yes(SPREAD, Reason::Nodes, with(&format!("all are in {zones}")))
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
    let view = match view_of_placement(state) {
        Ok(view) => view,
        Err(finding) => return finding,
    };
    let has_all_zones = state.locations.zones_not_stored(view).is_empty()
        && view.brokers.iter().all(|member| member.zone.is_some());
    if has_all_zones && !view.has_zone_majority() {
        return spread;
    }
    moving("zone")
}
