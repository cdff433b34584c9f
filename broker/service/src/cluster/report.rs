//! The cluster as one broker sees it at one moment, for the admin API and the metrics.

use std::collections::{BTreeMap, BTreeSet};

use felix_admin::{ClusterStatus, Member};
use felix_catalogue::{Catalogue, Domain, StreamClass, StreamEntry};
use felix_log::ShardKey;
use felix_wire::ShardId;

use super::{Cluster, MemberState};
use crate::{
    cluster::replica_status::{count_fully_replicated_shards, own_status},
    peers::replication::PeerTransport,
    shards::catalogue::CatalogueService,
};

/// Adds what only the leaders of shards know, and the moves that are about to begin.
pub(crate) async fn status(cluster: &Cluster, service: &CatalogueService) -> ClusterStatus {
    let has_replicas = cluster
        .catalogue()
        .shards_of(StreamClass::Quorum)
        .next()
        .is_some();
    let whole = if has_replicas {
        count_fully_replicated_shards(cluster, service).await
    } else {
        0
    };
    let catalogue = cluster.catalogue();
    let mut report = local_status(cluster, &catalogue);
    report.shards_under_replicated = catalogue
        .shards_of(StreamClass::Quorum)
        .count()
        .saturating_sub(whole);
    report.shards_with_zone_majority = Some(catalogue.shards_with_majority_in_one(Domain::Zone));
    report.shards_with_node_majority = catalogue
        .is_finalized()
        .then(|| catalogue.shards_with_majority_in_one(Domain::Node));
    if report.shards_moving == 0 && catalogue.has_logs() {
        let mut next = Catalogue::clone(&catalogue);
        next.plan_moves(&cluster.serving());
        report.shards_moving = next
            .stored_shards()
            .filter(|(at, shard)| catalogue.shard(at) != Some(shard))
            .count();
    }
    report
}

fn local_status(cluster: &Cluster, catalogue: &Catalogue) -> ClusterStatus {
    let status = cluster.raft.status.borrow().clone();
    let quorum_streams = || {
        catalogue
            .streams()
            .values()
            .filter(|entry| entry.spec.class == StreamClass::Quorum)
    };
    let mut leaders = BTreeMap::<_, usize>::new();
    for leader in quorum_streams().flat_map(|entry| cluster.leaders_of(entry)) {
        *leaders.entry(leader).or_default() += 1;
    }
    let led_by = |leader| leaders.get(&leader).copied().unwrap_or(0);
    let held = |class, key| {
        catalogue
            .shards_of(class)
            .filter(|shard| shard.placed_on(key).is_some())
            .count()
    };
    let brokers = catalogue.members().iter().map(|(key, member)| Member {
        id: member.contact.id.clone(),
        name: member.contact.name.clone(),
        address: member.contact.address.clone(),
        peer_address: member.contact.peer_address.clone(),
        zone: member.zone.clone(),
        node: member.node.clone(),
        voter: status.voters.contains(key),
        up: cluster.serves(*key),
        shards: held(StreamClass::Memory, *key) + held(StreamClass::Durable, *key) + led_by(Some(*key)),
        durable_shards: held(StreamClass::Durable, *key),
        replicas: held(StreamClass::Quorum, *key),
        leaders: led_by(Some(*key)),
        draining: member.draining,
        empty: catalogue.is_emptied(*key) && !status.voters.contains(key),
    });
    let mut brokers: Vec<_> = brokers.collect();
    brokers.sort_by(|one, other| one.name.cmp(&other.name));
    ClusterStatus {
        broker_id: cluster.contact.id.clone(),
        state: match cluster.state() {
            MemberState::Waiting => felix_admin::MemberState::Waiting,
            MemberState::Starting => felix_admin::MemberState::Starting,
            MemberState::Serving => felix_admin::MemberState::Serving,
            MemberState::Refused => felix_admin::MemberState::Refused,
            MemberState::Removed => felix_admin::MemberState::Removed,
        },
        problem: cluster.problem(),
        leader: status
            .leader
            .and_then(|key| catalogue.members().get(&key))
            .map(|member| member.contact.id.clone()),
        catalogue_version: catalogue.version(),
        level: catalogue.level(),
        quorum_streams: quorum_streams().count(),
        shards_under_replicated: 0,
        shards_without_leader: led_by(None),
        shards_moving: catalogue.moving_shards(),
        shards_with_zone_majority: None,
        shards_with_node_majority: None,
        brokers,
    }
}

impl Cluster {
    /// Whether a member is reached and may serve its shards.
    pub fn serves(&self, broker: u64) -> bool {
        self.catalogue()
            .members()
            .get(&broker)
            .is_some_and(|member| !member.silent && self.linked_boot_id(broker) == Some(member.boot_id))
    }

    /// All members that serve.
    pub(super) fn serving(&self) -> BTreeSet<u64> {
        self.catalogue()
            .members()
            .keys()
            .copied()
            .filter(|key| self.serves(*key))
            .collect()
    }

    /// The voters of the catalogue.
    pub(crate) fn voters(&self) -> Vec<u64> {
        self.raft.status.borrow().voters.clone()
    }

    /// The leader of each shard of a stream. A memory or durable shard keeps its leader while that is down.
    pub fn leaders_of(&self, entry: &StreamEntry) -> impl Iterator<Item = Option<u64>> {
        let incarnation = entry.incarnation.parse().ok();
        (0..).zip(&entry.shards).map(move |(number, shard)| {
            if shard.replicas.is_none() {
                return Some(shard.broker);
            }
            let key = ShardKey {
                incarnation: incarnation?,
                shard: ShardId(number),
            };
            self.replication.leaders.of(key).map(|leader| leader.broker)
        })
    }

    /// The boot id of the process to which there is a link. That process serves once the catalogue names it.
    fn linked_boot_id(&self, broker: u64) -> Option<u64> {
        if broker == self.node_id {
            Some(self.started.boot_id)
        } else {
            self.peers.link(broker).map(|link| link.boot_id)
        }
    }
}

/// The values of the gauges.
#[derive(Debug, Default)]
pub(crate) struct ClusterGauges {
    pub(crate) brokers: usize,
    pub(crate) brokers_up: usize,
    pub(crate) leads: bool,
    pub(crate) has_majority: bool,
    pub(crate) shards_led: usize,
    pub(crate) shards_waiting: usize,
    pub(crate) forwarded_streams: usize,
    pub(crate) replicas: usize,
    pub(crate) leaders: usize,
    pub(crate) under_replicated: usize,
    pub(crate) without_leader: usize,
    pub(crate) moving: usize,
    pub(crate) lag_records: u64,
    pub(crate) transports: Vec<PeerTransport>,
}

impl ClusterGauges {
    /// A broker without peers counts as a cluster of one.
    pub(crate) fn of(cluster: Option<&Cluster>, service: &CatalogueService, catalogue: &Catalogue) -> Self {
        let Some(cluster) = cluster else {
            return Self {
                brokers: 1,
                brokers_up: 1,
                leads: true,
                has_majority: true,
                shards_led: catalogue.streams().values().map(|entry| entry.shards.len()).sum(),
                ..Self::default()
            };
        };
        let report = local_status(cluster, catalogue);
        let own = own_status(cluster, service);
        Self {
            brokers: report.brokers.len(),
            brokers_up: report.brokers.iter().filter(|broker| broker.up).count(),
            leads: report.leader.as_ref() == Some(&report.broker_id),
            has_majority: report.leader.is_some(),
            shards_led: report
                .brokers
                .iter()
                .find(|member| member.id == report.broker_id)
                .map_or(0, |member| member.shards),
            replicas: own.replicas.len(),
            leaders: own.led_groups().count(),
            under_replicated: own
                .led_groups()
                .filter(|lead| !lead.is_fully_replicated())
                .count(),
            without_leader: report.shards_without_leader,
            moving: report.shards_moving,
            lag_records: own.led_groups().map(|lead| lead.lag_records).max().unwrap_or(0),
            shards_waiting: report
                .brokers
                .iter()
                .filter(|broker| !broker.up)
                .map(|broker| broker.shards - broker.leaders)
                .sum(),
            forwarded_streams: 0,
            transports: cluster.replication.transports(),
        }
    }
}
