//! What the copies of quorum shards say about themselves, and what follows from that.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
};

use serde::{Deserialize, Serialize};

use crate::{
    Catalogue, ChangeError, Contact, REPLICATION_FACTOR, Replicas, ShardRef, SpecError, catalogue::MAJORITY,
};

/// What one copy of a quorum shard says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaStatus {
    /// Its id in the shard's group.
    pub id: u64,
    /// The [`crate::Replicas::changed`] that it follows.
    pub changed: u64,
    /// Whether it has lost something, and waits for a new id.
    pub is_lost: bool,
    /// Whether its log has failed or contradicts the leader's, which lasts until its broker is restarted.
    pub has_failed: bool,
    /// Whether it is a learner, and its volume has no space for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_full_learner: bool,
    /// The term of the last batch in its log.
    pub last_term: u64,
    /// The offset at which its log ends.
    pub next_offset: u64,
    /// Its group, if it leads and serves.
    #[serde(rename = "lead")]
    pub leader_status: Option<LeaderStatus>,
    /// The voters that it knows to be committed, if it is a member by its own log. Brokers of 0.2.0 do not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voters: Option<Voters>,
}

/// Who decides in a group. The catalogue cannot tell, because it learns of a change only when all copies have noted it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voters {
    /// The number of the batch that has put them in force.
    pub since: u64,
    /// Their ids.
    pub current: Vec<u64>,
    /// During a joint change, the ids of the former voters.
    pub outgoing: Vec<u64>,
}

/// A group as its leader sees it. The lists hold ids, and only changes of members that are committed count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderStatus {
    /// The voters.
    pub voters: Vec<u64>,
    /// During a joint change, the former voters.
    pub outgoing: Vec<u64>,
    /// The members that do not vote.
    pub learners: Vec<u64>,
    /// The members that are alive, can write and have caught up, the leader included.
    pub caught_up: Vec<u64>,
    /// Whether the members are the wanted copies, and all of them have noted that.
    #[serde(rename = "is_settled")]
    pub is_applied: bool,
    /// How many records the slowest member lacks.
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

/// What one broker says about itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BrokerStatus {
    /// Whether it has begun to stop.
    pub is_stopping: bool,
    /// Its copies of quorum shards.
    #[serde(rename = "copies")]
    pub replicas: Vec<(ShardRef, ReplicaStatus)>,
}

impl BrokerStatus {
    /// The groups that it leads.
    pub fn led_groups(&self) -> impl Iterator<Item = &LeaderStatus> {
        self.replicas
            .iter()
            .filter_map(|(_, status)| status.leader_status.as_ref())
    }

    /// How many of them have all their copies.
    pub fn fully_replicated_shards(&self) -> usize {
        self.led_groups()
            .filter(|leader_status| leader_status.is_fully_replicated())
            .count()
    }
}

/// The statements of the brokers that have answered.
#[derive(Debug, Default)]
pub struct BrokerStatuses {
    /// Those that do not stop.
    running: BTreeSet<u64>,
    /// The reports of each shard, with their brokers.
    by_shard: BTreeMap<ShardRef, Vec<(u64, ReplicaStatus)>>,
}

impl BrokerStatuses {
    /// Takes statements with the keys of their brokers.
    pub fn new(reported: impl IntoIterator<Item = (u64, BrokerStatus)>) -> Self {
        let mut statuses = Self::default();
        for (broker, status) in reported {
            statuses.running.extend((!status.is_stopping).then_some(broker));
            for (at, status) in status.replicas {
                statuses.by_shard.entry(at).or_default().push((broker, status));
            }
        }
        statuses
    }

    /// Says what would have no majority that has caught up if a broker stopped: the catalogue with its `voters`, or a quorum shard
    /// of which that broker has a working copy.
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
            return reason(
                &"the catalogue",
                voters
                    .iter()
                    .copied()
                    .filter(|node_id| !stays(*node_id))
                    .collect(),
            );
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
            // A deposed leader may not know it yet, so all who claim the shard have to agree.
            for leader_status in self.leaders_of(&at) {
                let counts =
                    |id| leader_status.caught_up.contains(&id) && replicas.broker_of(id).is_some_and(stays);
                if !can_decide(&leader_status.voters, &leader_status.outgoing, counts) {
                    return reason(
                        &at,
                        replicas
                            .all()
                            .filter(|replica| !counts(replica.id))
                            .map(|replica| replica.broker)
                            .collect(),
                    );
                }
            }
        }
        None
    }

    /// The quorum shards that have neither a leader nor a majority, each with the broker of its newest log if there is one.
    ///
    /// # Errors
    /// A broker that is not among the `lost` ones has not told of its copy of such a shard, which may be the best one.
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
                    "broker {name} ({id}) says nothing of its copy of {at}; wait until it serves, or list it if its volume is lost"
                );
                return Err(SpecError {
                    field: "lostBrokers",
                    message,
                }
                .into());
            }
            let best = statuses_of()
                .max_by_key(|(_, status)| (status.last_term, status.next_offset, !status.is_lost))
                .map(|(node_id, _)| *node_id);
            seeds.insert(at, best);
        }
        Ok(seeds)
    }

    /// The brokers that have no space for a copy that moves to them.
    pub fn full_targets(&self) -> BTreeSet<u64> {
        let statuses_of = self.by_shard.values().flatten();
        let full = statuses_of.filter(|(_, status)| status.is_full_learner);
        full.map(|(broker, _)| *broker).collect()
    }

    /// Whether the copies that count can decide, by the newest voters that a listed copy knows. `None` if no copy names any.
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

/// During a joint change, a decision needs most of the outgoing voters too.
fn can_decide(voters: &[u64], outgoing: &[u64], counts: impl Fn(u64) -> bool) -> bool {
    has_majority(voters, &counts) && (outgoing.is_empty() || has_majority(outgoing, &counts))
}

fn has_majority(voters: &[u64], counts: impl Fn(u64) -> bool) -> bool {
    voters.iter().filter(|voter| counts(**voter)).count() > voters.len() / 2
}
