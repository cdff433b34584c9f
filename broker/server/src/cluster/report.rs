//! The cluster as one broker sees it at one moment, for the admin API and the metrics.

use felix_store::{Catalogue, StreamClass};
use serde::Serialize;

use super::{Cluster, Standing};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ClusterReport {
    broker_id: String,
    state: Standing,
    problem: Option<String>,
    leader: Option<String>,
    catalogue_version: u64,
    brokers: Vec<MemberReport>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct MemberReport {
    id: String,
    name: String,
    address: String,
    peer_address: String,
    voter: bool,
    up: bool,
    shards: usize,
    durable_shards: usize,
}

impl ClusterReport {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        let (catalogue, status) = (cluster.catalogue(), cluster.keeper.status.borrow().clone());
        let brokers = catalogue.members().iter().map(|(key, member)| MemberReport {
            id: member.contact.id.clone(),
            name: member.contact.name.clone(),
            address: member.contact.address.clone(),
            peer_address: member.contact.peer_address.clone(),
            voter: status.voters.contains(key),
            up: cluster.serves(*key),
            shards: classes_on(&catalogue, *key).count(),
            durable_shards: classes_on(&catalogue, *key)
                .filter(|class| *class == StreamClass::Durable)
                .count(),
        });
        let mut brokers: Vec<_> = brokers.collect();
        brokers.sort_by(|one, other| one.name.cmp(&other.name));
        Self {
            broker_id: cluster.contact.id.clone(),
            state: cluster.standing(),
            problem: cluster.problem(),
            leader: status
                .leader
                .and_then(|key| catalogue.members().get(&key))
                .map(|member| member.contact.id.clone()),
            catalogue_version: catalogue.version(),
            brokers,
        }
    }
}

impl Cluster {
    /// Whether a member is reached and may serve its shards.
    pub(crate) fn serves(&self, broker: u64) -> bool {
        self.catalogue()
            .members()
            .get(&broker)
            .is_some_and(|member| !member.silent && self.run_of(broker) == Some(member.run))
    }

    /// The process that is reached under a key. It serves once the catalogue names it.
    fn run_of(&self, broker: u64) -> Option<u64> {
        if broker == self.key {
            Some(self.started.run)
        } else {
            self.peers.link(broker).map(|link| link.run)
        }
    }
}

/// The class of each shard of a broker.
fn classes_on(catalogue: &Catalogue, broker: u64) -> impl Iterator<Item = StreamClass> {
    catalogue.streams().values().flat_map(move |entry| {
        entry
            .shards
            .iter()
            .filter(move |shard| shard.broker == broker)
            .map(|_| entry.spec.class)
    })
}

/// The values of the gauges.
#[derive(Debug, Default)]
pub(crate) struct ClusterFigures {
    pub(crate) brokers: usize,
    pub(crate) brokers_up: usize,
    pub(crate) leads: bool,
    pub(crate) has_majority: bool,
    pub(crate) shards_led: usize,
    pub(crate) shards_waiting: usize,
    pub(crate) forwarded_streams: usize,
}

impl ClusterFigures {
    /// A broker without peers counts as a cluster of one.
    pub(crate) fn of(cluster: Option<&Cluster>, catalogue: &Catalogue) -> Self {
        let shards_led = classes_on(catalogue, cluster.map_or(0, |cluster| cluster.key)).count();
        let Some(cluster) = cluster else {
            return Self {
                brokers: 1,
                brokers_up: 1,
                leads: true,
                has_majority: true,
                shards_led,
                ..Self::default()
            };
        };
        let report = ClusterReport::of(cluster);
        Self {
            brokers: report.brokers.len(),
            brokers_up: report.brokers.iter().filter(|broker| broker.up).count(),
            leads: report.leader.as_ref() == Some(&report.broker_id),
            has_majority: report.leader.is_some(),
            shards_led,
            shards_waiting: report
                .brokers
                .iter()
                .filter(|broker| !broker.up)
                .map(|broker| broker.shards)
                .sum(),
            forwarded_streams: cluster.forwarded_streams.count(),
        }
    }
}
