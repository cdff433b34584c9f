//! Finds the node and the zone of each broker's pod, and tells the brokers their zones.

use std::collections::{BTreeMap, BTreeSet};

use felix_crds::SpreadPolicy;
use k8s_openapi::api::core::v1::Pod;
use kube::{Client, ResourceExt};

use super::membership::Views;
use crate::{
    brokers::{ClusterView, SMALLEST_CLUSTER, api::BrokerApi},
    cluster::validated::ValidatedCluster,
    k8s::nodes::{self, Lookup, ZONE_LABEL},
};

/// With fewer zones, one of them has two of a shard's three replicas.
pub(crate) const ENOUGH_ZONES: usize = 3;

/// Where the pods of a cluster of several brokers run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Locations {
    /// The node of each pod that has one.
    pub(crate) nodes: BTreeMap<String, String>,
    /// The zone of each pod, as far as it is known.
    pub(crate) zones: BTreeMap<String, String>,
    /// Why the zone of a pod with a node is not known.
    pub(crate) unknown: Option<UnknownZone>,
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

/// The zone that a member should get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ZoneChange {
    /// The member's broker ID.
    id: String,
    zone: String,
}

/// Why the brokers have not stored a zone.
#[derive(Clone, Debug)]
pub(crate) struct ZoneRefusal {
    pub(crate) message: String,
    /// Whether it lasts until the hold of the formats is raised.
    pub(crate) awaits_upgrade: bool,
}

impl Locations {
    /// The names of the known zones.
    pub(crate) fn distinct_zones(&self) -> BTreeSet<&str> {
        self.zones.values().map(String::as_str).collect()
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
            && skew.is_some_and(|(most, least)| most - least > 1 || counts.len() < ENOUGH_ZONES)
    }

    /// The zones that the catalogue lacks. A zone that is not known stays as it is stored. So does that of a member that is down,
    /// because its pod may have another volume by now.
    pub(crate) fn not_stored(&self, view: &ClusterView) -> Vec<ZoneChange> {
        let members = view.brokers.iter().filter(|member| member.up);
        let changes = members.filter_map(|member| {
            let zone = self.zones.get(&member.name)?;
            (member.zone.as_ref() != Some(zone)).then(|| ZoneChange {
                id: member.id.clone(),
                zone: zone.clone(),
            })
        });
        changes.collect()
    }
}

/// The value of `spec.scheduling.spread.zones`.
pub(crate) fn policy(cluster: &ValidatedCluster) -> Option<SpreadPolicy> {
    cluster.scheduling.spread?.zones
}

/// Reads the Nodes of the pods. A single broker needs none.
pub(crate) async fn observe(client: &Client, pods: &[Pod]) -> Locations {
    let mut found = Locations::default();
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

/// The zones to send. None is sent where it could change no placement: three
/// brokers each have every replica, and one zone leaves no choice. None is sent either if the spec says `zones: None`.
pub(crate) fn due(cluster: &ValidatedCluster, locations: &Locations, views: &Views) -> Vec<ZoneChange> {
    let Some((_, view)) = views.of_majority() else {
        return Vec::new();
    };
    let has_stored_zones = view.brokers.iter().any(|member| member.zone.is_some());
    let is_wanted = locations.distinct_zones().len() > 1 && policy(cluster) != Some(SpreadPolicy::None);
    let can_matter = is_wanted || has_stored_zones;
    if cluster.replicas > SMALLEST_CLUSTER && can_matter {
        locations.not_stored(view)
    } else {
        Vec::new()
    }
}

/// Sends zones until one is refused.
pub(crate) async fn send(broker: &BrokerApi, changes: &[ZoneChange]) -> Result<(), ZoneRefusal> {
    for ZoneChange { id, zone } in changes {
        broker.set_zone(id, zone).await.map_err(|error| ZoneRefusal {
            message: error.to_string(),
            awaits_upgrade: error.code() == Some("UpgradeInProgress"),
        })?;
    }
    Ok(())
}
