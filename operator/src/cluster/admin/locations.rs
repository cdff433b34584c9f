//! Finds the node and the zone of each broker's pod, and tells the brokers both.

use std::collections::{BTreeMap, BTreeSet};

use felix_admin::{Member, PatchNodes};
use felix_crds::SpreadPolicy;
use k8s_openapi::api::core::v1::Pod;
use kube::{Client, ResourceExt};

use super::membership::Views;
use crate::{
    brokers::{ClusterView, SMALLEST_CLUSTER, api::BrokerApi},
    cluster::validated::ValidatedCluster,
    k8s::nodes::{self, Lookup, ZONE_LABEL},
};

/// With fewer zones or nodes, one of them has two of a shard's three replicas.
pub(crate) const ENOUGH_DOMAINS: usize = 3;

/// Where the pods of a cluster of several brokers run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Locations {
    /// The node of each pod that has one.
    pub(crate) nodes: BTreeMap<String, String>,
    /// The zone of each pod, as far as it is known.
    pub(crate) zones: BTreeMap<String, String>,
    /// Why the zone of a pod with a node is not known.
    pub(crate) unknown: Option<UnknownZone>,
    /// Whether a start or a rolling restart is under way, so that further pods may change their nodes.
    pub(crate) is_in_flux: bool,
}

/// Why a zone is not known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum UnknownZone {
    /// The operator may not read Nodes.
    Forbidden,
    /// The Node of this name has no zone.
    NoLabel(String),
    /// A Node is gone or could not be read, as this message says.
    Unreadable(String),
}

/// What the catalogue should learn about where its members run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LocationChange {
    /// The nodes of several members.
    Nodes(PatchNodes),
    /// The zone of the member with this broker ID.
    Zone { id: String, zone: String },
}

/// Why the brokers have not stored a zone or a node.
#[derive(Clone, Debug)]
pub(crate) struct LocationRefusal {
    pub(crate) message: String,
    /// Whether it lasts until the hold of the formats is raised.
    pub(crate) awaits_upgrade: bool,
}

impl Locations {
    /// The names of the known zones.
    pub(crate) fn distinct_zones(&self) -> BTreeSet<&str> {
        self.zones.values().map(String::as_str).collect()
    }

    /// The names of the nodes.
    pub(crate) fn distinct_nodes(&self) -> BTreeSet<&str> {
        self.nodes.values().map(String::as_str).collect()
    }

    /// Whether the pods that stay after scaling down are known to break `spread.zones: Required`. A zone would then hold majorities,
    /// or a restarted pod could not be scheduled.
    pub(crate) fn forbids_scale_down(&self, cluster: &ValidatedCluster) -> bool {
        let mut counts = BTreeMap::new();
        for pod in cluster.pods().filter(|pod| cluster.keeps(pod)) {
            let Some(zone) = self.zones.get(&pod) else {
                return false;
            };
            *counts.entry(zone).or_insert(0) += 1;
        }
        let skew = counts.values().max().zip(counts.values().min());
        policy(cluster) == Some(SpreadPolicy::Required)
            && skew.is_some_and(|(most, least)| most - least > 1 || counts.len() < ENOUGH_DOMAINS)
    }

    /// The zones that the catalogue lacks. A zone that is not known stays as it is stored. So does that of a member that is down,
    /// because its pod may have another volume by now.
    pub(crate) fn zones_not_stored(&self, view: &ClusterView) -> Vec<LocationChange> {
        let members = view.brokers.iter().filter(|member| member.up);
        let changes = members.filter_map(|member| {
            let zone = self.zones.get(&member.name)?;
            (member.zone.as_ref() != Some(zone)).then(|| LocationChange::Zone {
                id: member.id.clone(),
                zone: zone.clone(),
            })
        });
        changes.collect()
    }

    /// The members that are up and whose node the catalogue lacks, each with that node.
    pub(crate) fn nodes_not_stored<'a>(
        &'a self,
        view: &'a ClusterView,
    ) -> impl Iterator<Item = (&'a Member, &'a String)> {
        let members = view.brokers.iter().filter(|member| member.up);
        let with_nodes = members.filter_map(|member| Some((member, self.nodes.get(&member.name)?)));
        with_nodes.filter(|(member, node)| member.node.as_ref() != Some(node))
    }

    /// The nodes to send, if the brokers can store them. Three brokers need none, because each has every replica. A changed node
    /// waits for the end of a restart, or replicas would move after each pod.
    pub(crate) fn nodes_due(&self, cluster: &ValidatedCluster, view: &ClusterView) -> Option<LocationChange> {
        let has_stored_nodes = view.brokers.iter().any(|member| member.node.is_some());
        if !view.stores_nodes() || (cluster.replicas <= SMALLEST_CLUSTER && !has_stored_nodes) {
            return None;
        }
        let nodes: BTreeMap<_, _> = self
            .nodes_not_stored(view)
            .filter(|(member, _)| member.node.is_none() || !self.is_in_flux)
            .map(|(member, node)| (member.id.clone(), Some(node.clone())))
            .collect();
        (!nodes.is_empty()).then_some(LocationChange::Nodes(PatchNodes { nodes }))
    }
}

/// The value of `spec.scheduling.spread.zones`.
pub(crate) fn policy(cluster: &ValidatedCluster) -> Option<SpreadPolicy> {
    cluster.scheduling.spread?.zones
}

/// Reads the Nodes of the pods. A single broker needs none.
pub(crate) async fn observe(client: &Client, pods: &[Pod], is_in_flux: bool) -> Locations {
    let mut found = Locations {
        is_in_flux,
        ..Locations::default()
    };
    if pods.len() < 2 {
        return found;
    }
    let node_of = |pod: &Pod| Some((pod.name_any(), pod.spec.as_ref()?.node_name.clone()?));
    found.nodes = pods.iter().filter_map(node_of).collect();
    for node in found.nodes.values().collect::<BTreeSet<_>>() {
        match zone_of(client, node).await {
            Ok(zone) => {
                let there = found.nodes.iter().filter(|(_, other)| *other == node);
                found
                    .zones
                    .extend(there.map(|(pod, _)| (pod.clone(), zone.clone())));
            }
            Err(UnknownZone::Forbidden) => {
                found.unknown = Some(UnknownZone::Forbidden);
                break;
            }
            Err(why) => found.unknown = Some(why),
        }
    }
    found
}

async fn zone_of(client: &Client, node: &str) -> Result<String, UnknownZone> {
    match nodes::by_name(client, node).await {
        Lookup::Found(metadata) => {
            let zone = metadata.labels.unwrap_or_default().remove(ZONE_LABEL);
            zone.filter(|zone| !zone.is_empty())
                .ok_or_else(|| UnknownZone::NoLabel(node.to_owned()))
        }
        Lookup::Forbidden => Err(UnknownZone::Forbidden),
        Lookup::Absent => Err(UnknownZone::Unreadable(format!("node {node} does not exist"))),
        Lookup::Failed(error) => Err(UnknownZone::Unreadable(format!(
            "node {node} cannot be read: {error}"
        ))),
    }
}

/// The nodes and zones to send. No zone is sent where it could change no placement: three
/// brokers each have every replica, and one zone leaves no choice. None is sent either if the spec says `zones: None`.
pub(crate) fn due(cluster: &ValidatedCluster, locations: &Locations, views: &Views) -> Vec<LocationChange> {
    let Some((_, view)) = views.of_majority() else {
        return Vec::new();
    };
    let has_stored_zones = view.brokers.iter().any(|member| member.zone.is_some());
    let is_wanted = locations.distinct_zones().len() > 1 && policy(cluster) != Some(SpreadPolicy::None);
    let can_matter = is_wanted || has_stored_zones;
    let mut changes = Vec::from_iter(locations.nodes_due(cluster, view));
    if cluster.replicas > SMALLEST_CLUSTER && can_matter {
        changes.extend(locations.zones_not_stored(view));
    }
    changes
}

/// Sends changes until one is refused.
pub(crate) async fn send(broker: &BrokerApi, changes: &[LocationChange]) -> Result<(), LocationRefusal> {
    for change in changes {
        let response = match change {
            LocationChange::Nodes(nodes) => broker.set_nodes(nodes).await,
            LocationChange::Zone { id, zone } => broker.set_zone(id, zone).await,
        };
        response.map_err(|error| LocationRefusal {
            message: error.to_string(),
            awaits_upgrade: error.code() == Some("UpgradeInProgress"),
        })?;
    }
    Ok(())
}
