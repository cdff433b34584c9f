//! The status that brokers report for their replicas of quorum shards, and the decisions that are based on it: whether a broker
//! may stop, and from which replica a shard is recovered.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
};

use serde::{Deserialize, Serialize};

use crate::{
    Catalogue, ChangeError, Contact, REPLICATION_FACTOR, Replicas, ShardRef, SpecError, catalogue::MAJORITY,
};

/// The status that one replica of a quorum shard reports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaStatus {
    /// Its id in the shard's Raft group.
    pub id: u64,
    /// The [`crate::Replicas::changed`] that it follows.
    pub changed: u64,
    /// Whether it has lost data, and waits for a new id.
    pub is_lost: bool,
    /// Whether its log has failed or has diverged from the leader's. This lasts until its broker is restarted.
    pub has_failed: bool,
    /// Whether it is a learner, and its volume has no space for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_full_learner: bool,
    /// The term of the last batch in its log.
    pub last_term: u64,
    /// The offset at which its log ends.
    pub next_offset: u64,
    /// The status of its Raft group, if it is the leader and serves clients.
    #[serde(rename = "lead")]
    pub leader_status: Option<LeaderStatus>,
    /// The voters that it knows to be committed, if its own log lists it as a member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voters: Option<Voters>,
}

/// The voters of a Raft group. The catalogue does not know them during a change, because it learns of one only when all replicas
/// have persisted it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voters {
    /// The log index of the batch that established them.
    pub since: u64,
    /// Their ids.
    pub current: Vec<u64>,
    /// During joint consensus, the ids of the former voters.
    pub outgoing: Vec<u64>,
}

/// A Raft group as its leader sees it. The lists hold replica ids, and reflect only committed changes of membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderStatus {
    /// The voters.
    pub voters: Vec<u64>,
    /// During joint consensus, the former voters.
    pub outgoing: Vec<u64>,
    /// The members that do not vote.
    pub learners: Vec<u64>,
    /// The members that are alive, can write and have caught up, the leader included.
    pub caught_up: Vec<u64>,
    /// Whether the members are the wanted replicas, and all of them have persisted that.
    #[serde(rename = "is_settled")]
    pub is_applied: bool,
    /// The lag of the slowest member, in records.
    pub lag_records: u64,
}

impl LeaderStatus {
    /// Whether three voters have caught up.
    pub fn is_fully_replicated(&self) -> bool {
        self.voters
            .iter()
            .filter(|id| self.caught_up.contains(id))
            .count()
            >= REPLICATION_FACTOR
    }
}

/// The status that one broker reports.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BrokerStatus {
    /// Whether it has begun to stop.
    pub is_stopping: bool,
    /// Its replicas of quorum shards.
    #[serde(rename = "copies")]
    pub replicas: Vec<(ShardRef, ReplicaStatus)>,
}

impl BrokerStatus {
    /// The Raft groups that it leads.
    pub fn led_groups(&self) -> impl Iterator<Item = &LeaderStatus> {
        self.replicas
            .iter()
            .filter_map(|(_, status)| status.leader_status.as_ref())
    }

    /// The number of those groups in which three voters have caught up.
    pub fn fully_replicated_shards(&self) -> usize {
        self.led_groups()
            .filter(|leader_status| leader_status.is_fully_replicated())
            .count()
    }
}

/// The statuses of all brokers that have responded.
#[derive(Debug, Default)]
pub struct BrokerStatuses {
    /// The brokers that are not stopping.
    running: BTreeSet<u64>,
    /// The replica statuses of each shard, with the node ids of their brokers.
    by_shard: BTreeMap<ShardRef, Vec<(u64, ReplicaStatus)>>,
}

impl BrokerStatuses {
    /// Collects statuses, each with the node id of its broker.
    pub fn new(reported: impl IntoIterator<Item = (u64, BrokerStatus)>) -> Self {
        let mut statuses = Self::default();
        for (broker, status) in reported {
            if !status.is_stopping {
                statuses.running.insert(broker);
            }
            for (at, status) in status.replicas {
                statuses.by_shard.entry(at).or_default().push((broker, status));
            }
        }
        statuses
    }

    /// Returns why a broker must not stop now: the catalogue with its `voters`, or a quorum shard of which the broker has a
    /// working replica, would be left without a majority that has caught up.
    pub fn reason_not_to_stop(&self, catalogue: &Catalogue, voters: &[u64], broker: u64) -> Option<String> {
        let stays = |node_id: u64| node_id != broker && self.running.contains(&node_id);
        let reason = |what: &dyn Display, missing: Vec<u64>| {
            let others = catalogue
                .members()
                .iter()
                .filter(|(node_id, _)| **node_id != broker && missing.contains(node_id));
            let names: Vec<_> = others.map(|(_, member)| member.contact.name.as_str()).collect();
            let remedy = if names.is_empty() {
                "more brokers to vote".to_owned()
            } else {
                format!("{} to run and catch up", names.join(" and "))
            };
            Some(format!("{what} would have no majority; wait for {remedy}"))
        };
        if !has_majority(voters, stays) {
            let missing = voters.iter().copied().filter(|node_id| !stays(*node_id));
            return reason(&"the catalogue", missing.collect());
        }
        for (at, shard) in catalogue
            .stored_shards()
            .filter(|(_, shard)| shard.is_held_by(broker))
        {
            let Some(replicas) = &shard.replicas else { continue };
            if self
                .statuses_of(&at)
                .any(|(node_id, own)| *node_id == broker && (own.has_failed || own.is_lost))
            {
                continue;
            }
            if self.leaders_of(&at).next().is_none() {
                return Some(format!(
                    "{at} has no leader; wait for its election, and start the brokers that are down"
                ));
            }
            // A deposed leader may not know it yet, so check the view of every replica that claims to lead.
            for leader_status in self.leaders_of(&at) {
                let counts =
                    |id| leader_status.caught_up.contains(&id) && replicas.broker_of(id).is_some_and(stays);
                if !can_decide(&leader_status.voters, &leader_status.outgoing, counts) {
                    let missing = replicas.all().filter(|replica| !counts(replica.id));
                    return reason(&at, missing.map(|replica| replica.broker).collect());
                }
            }
        }
        None
    }

    /// The quorum shards that have neither a leader nor a majority, and so need disaster recovery. Each comes with its seed: the
    /// broker that has its newest log, if there is one.
    ///
    /// # Errors
    /// A broker that is not among the `lost` ones has not reported its replica of such a shard, which may be the newest.
    pub fn seeds(
        &self,
        catalogue: &Catalogue,
        lost: &[u64],
    ) -> Result<BTreeMap<ShardRef, Option<u64>>, ChangeError> {
        let mut seeds = BTreeMap::new();
        for (at, shard) in catalogue
            .stored_shards()
            .filter(|(at, _)| self.leaders_of(at).next().is_none())
        {
            let Some(replicas) = &shard.replicas else { continue };
            let statuses_of = || {
                self.statuses_of(&at)
                    .filter(|(node_id, _)| shard.is_held_by(*node_id))
            };
            let is_intact = |id| statuses_of().any(|(_, status)| status.id == id && !status.is_lost);
            let by_catalogue = || {
                let voters = replicas
                    .wanted
                    .iter()
                    .filter(|replica| replicas.has_voted(**replica) && is_intact(replica.id));
                voters.count() >= MAJORITY || is_intact(replicas.seed)
            };
            if self
                .are_majority(&at, replicas, is_intact)
                .unwrap_or_else(by_catalogue)
            {
                continue;
            }
            if let Some(unreported) = shard
                .holders()
                .find(|holder| !lost.contains(holder) && statuses_of().all(|(node_id, _)| node_id != holder))
            {
                let Contact { name, id, .. } = &catalogue.members()[&unreported].contact;
                let message = format!(
                    "broker {name} ({id}) has not reported its replica of {at}; wait until it serves, or list it if its volume is lost"
                );
                return Err(SpecError::new("lostBrokers", message).into());
            }
            let best = statuses_of()
                .max_by_key(|(_, status)| (status.last_term, status.next_offset, !status.is_lost))
                .map(|(node_id, _)| *node_id);
            seeds.insert(at, best);
        }
        Ok(seeds)
    }

    /// The brokers that have no space for a replica that is moving to them.
    pub fn full_targets(&self) -> BTreeSet<u64> {
        let statuses = self.by_shard.values().flatten();
        let full = statuses.filter(|(_, status)| status.is_full_learner);
        full.map(|(broker, _)| *broker).collect()
    }

    /// Whether the intact replicas for which `counts` holds are a majority of the newest voters that any listed replica knows.
    /// `None` if no replica reports voters.
    pub(crate) fn are_majority(
        &self,
        at: &ShardRef,
        replicas: &Replicas,
        counts: impl Fn(u64) -> bool,
    ) -> Option<bool> {
        let listed = || {
            self.statuses_of(at)
                .map(|(_, status)| status)
                .filter(|status| replicas.broker_of(status.id).is_some())
        };
        let newest = listed()
            .filter(|status| !status.is_lost)
            .filter_map(|status| status.voters.as_ref())
            .max_by_key(|voters| voters.since)?;
        let is_lost = |id| listed().any(|status| status.id == id && status.is_lost);
        Some(can_decide(&newest.current, &newest.outgoing, |id| {
            counts(id) && !is_lost(id)
        }))
    }

    fn statuses_of(&self, at: &ShardRef) -> impl Iterator<Item = &(u64, ReplicaStatus)> {
        self.by_shard.get(at).into_iter().flatten()
    }

    fn leaders_of(&self, at: &ShardRef) -> impl Iterator<Item = &LeaderStatus> {
        self.statuses_of(at)
            .filter_map(|(_, status)| status.leader_status.as_ref())
    }
}

/// Whether the voters for which `counts` holds are a quorum. During joint consensus, that needs a majority of the outgoing voters
/// too.
fn can_decide(voters: &[u64], outgoing: &[u64], counts: impl Fn(u64) -> bool) -> bool {
    has_majority(voters, &counts) && (outgoing.is_empty() || has_majority(outgoing, &counts))
}

fn has_majority(voters: &[u64], counts: impl Fn(u64) -> bool) -> bool {
    voters.iter().filter(|voter| counts(**voter)).count() > voters.len() / 2
}
