//! The part of the catalogue that only a broker with peers has: who the brokers are, and how they come, restart and go.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{CLUSTER_FORMAT, Catalogue, ChangeError, ShardEntry, is_default};
use crate::{SpecError, StreamClass};

/// The level from which brokers replicate and move shards. [`crate::Release::level`] gives the level of a broker.
pub const REPLICATION_LEVEL: u32 = 2;
/// Most brokers that are not silent.
pub const MAX_BROKERS: usize = 9;
/// Most brokers, with those whose volumes were lost and that nobody has removed.
const MAX_MEMBERS: usize = 32;
/// A recovery skips more versions than its broker can have missed, so that no life of a shard comes twice.
const VERSION_JUMP: u64 = 1_000_000_000;
/// It skips terms too, since the logs of other brokers may have seen later ones.
const TERM_JUMP: u32 = 100_000;

/// The brokers of a cluster, each under its key: a number that stands for its id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Cluster {
    #[serde(rename = "founding")]
    bootstrap_id: u64,
    pub(super) members: BTreeMap<u64, Member>,
    removed: BTreeSet<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    level: Option<u32>,
}

/// Who a broker is and where it is reached. All but the id may change with each start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Contact {
    /// The id of its data directory.
    pub id: String,
    /// What people call it.
    pub name: String,
    /// Host and port for clients.
    pub address: String,
    /// The name in its certificate for clients.
    pub tls_name: String,
    /// Host and port for peers.
    pub peer_address: String,
}

/// One broker as the catalogue knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Member {
    /// Who and where it is.
    pub contact: Contact,
    /// The random number of the process that may serve its shards; 0 before its first start.
    #[serde(rename = "run")]
    pub boot_id: u64,
    /// Whether it has been silent for so long that its memory shards went to others.
    pub silent: bool,
    /// The incarnations of deleted streams whose logs it has yet to remove.
    pub deleted: BTreeSet<String>,
    /// The shards that have left it and whose folders it has yet to remove: the incarnation of the stream, and the number.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dropped: BTreeSet<(String, u32)>,
    /// Whether its shards and its vote are being moved to others.
    #[serde(default, skip_serializing_if = "is_default")]
    pub draining: bool,
}

impl Catalogue {
    /// The random number that was drawn when the cluster was founded; 0 for a broker without peers.
    pub fn bootstrap_id(&self) -> u64 {
        self.cluster.as_ref().map_or(0, |cluster| cluster.bootstrap_id)
    }

    /// The level that all brokers have.
    pub fn level(&self) -> u32 {
        self.cluster
            .as_ref()
            .and_then(|cluster| cluster.level)
            .unwrap_or(1)
    }

    /// Notes that all brokers have this level. Older ones cannot read the document from now on.
    pub fn raise_level(&mut self, level: u32) {
        if let Some(cluster) = self
            .cluster
            .as_mut()
            .filter(|cluster| cluster.level.unwrap_or(1) < level)
        {
            cluster.level = Some(level);
            self.version += 1;
        }
    }

    /// The brokers by their keys. A broker without peers is not listed, and has the key 0.
    pub fn members(&self) -> &BTreeMap<u64, Member> {
        const NONE: &BTreeMap<u64, Member> = &BTreeMap::new();
        self.cluster.as_ref().map_or(NONE, |cluster| &cluster.members)
    }

    /// Whether a broker was removed. It is never let in again.
    pub fn has_removed(&self, broker: u64) -> bool {
        self.cluster
            .as_ref()
            .is_some_and(|cluster| cluster.removed.contains(&broker))
    }

    /// Turns the catalogue of a broker without peers into that of a cluster, in which this broker has all shards.
    pub fn bootstrap(&mut self, bootstrap_id: u64, broker: u64, contact: Contact) {
        let first_member = Member {
            contact,
            deleted: std::mem::take(&mut self.deleted),
            ..Member::default()
        };
        self.cluster = Some(Cluster {
            bootstrap_id,
            members: [(broker, first_member)].into(),
            removed: BTreeSet::new(),
            level: None,
        });
        self.shards_mut().for_each(|(_, shard)| shard.broker = broker);
        self.format = CLUSTER_FORMAT;
        self.version += 1;
    }

    /// Makes this document later than any that other brokers have. All brokers then have to note their start again.
    /// Of two recoveries, that with the higher `rank` is the later one.
    pub fn recover(&mut self, rank: u16) {
        self.version += VERSION_JUMP * (1 + u64::from(rank));
        let version = self.version;
        for (_, shard) in self.shards_mut().filter(|(class, _)| class.has_logs()) {
            // The move may have been finished, so the folder of its target stays.
            shard.moving = None;
            match &mut shard.replicas {
                // The group may have followed a change that is lost, and has to be steered back.
                Some(replicas) => replicas.changed = version,
                None => shard.term = shard.term.saturating_add(TERM_JUMP),
            }
        }
        for member in self
            .cluster
            .iter_mut()
            .flat_map(|cluster| cluster.members.values_mut())
        {
            member.boot_id = 0;
        }
    }

    /// Checks that a broker of this level can read the document.
    ///
    /// # Errors
    /// It is older than the cluster.
    pub fn check_can_join(&self, level: u32) -> Result<(), SpecError> {
        let message = "the broker is older than the cluster; run the version of the other brokers".to_owned();
        (level >= self.level()).then_some(()).ok_or(SpecError {
            field: "join",
            message,
        })
    }

    /// Adds a broker, unless it is there already. It gets no shards before its start is noted.
    ///
    /// # Errors
    /// The cluster is full, or the broker was removed from it.
    pub fn admit(&mut self, broker: u64, contact: &Contact) -> Result<(), ChangeError> {
        let cluster = self.cluster.as_mut().ok_or(ChangeError::NotFound)?;
        let known = cluster.members.get(&broker);
        if known.is_some_and(|member| member.contact.id == contact.id) {
            return Ok(());
        }
        let reason = if known.is_some() || cluster.removed.contains(&broker) {
            "this id was used before; move the data directory aside, so that the broker joins as a new one"
                .to_owned()
        } else if cluster.members.values().filter(|member| !member.silent).count() >= MAX_BROKERS {
            format!("the cluster has {MAX_BROKERS} brokers, its limit; stop this one")
        } else if cluster.members.len() >= MAX_MEMBERS {
            format!("the cluster lists {MAX_MEMBERS} brokers; remove those that are gone")
        } else {
            cluster.members.insert(
                broker,
                Member {
                    contact: contact.clone(),
                    ..Member::default()
                },
            );
            self.version += 1;
            return Ok(());
        };
        Err(SpecError {
            field: "join",
            message: reason,
        }
        .into())
    }

    /// Notes that a broker runs. If it is a new process, its memory shards begin a new life and its durable ones a new term.
    pub fn record_running(&mut self, broker: u64, boot_id: u64, contact: &Contact) {
        let Some(member) = self
            .member_mut(broker)
            .filter(|member| member.boot_id != boot_id || member.silent)
        else {
            return;
        };
        let has_restarted = member.boot_id != boot_id;
        (member.boot_id, member.silent, member.contact) = (boot_id, false, contact.clone());
        self.cancel_moves_of(broker);
        self.version += 1;
        let version = self.version;
        for (class, shard) in self
            .shards_mut()
            .filter(|(_, shard)| has_restarted && shard.broker == broker)
        {
            match class {
                StreamClass::Durable => shard.term += 1,
                StreamClass::Memory => shard.incarnation_version = version,
                StreamClass::Quorum => {}
            }
        }
    }

    /// Notes that these runs of these brokers have fallen silent. Their memory shards begin a new life on other brokers.
    pub fn record_silent(&mut self, boot_ids: &[(u64, u64)]) {
        let mut is_new_status = false;
        for (broker, boot_id) in boot_ids {
            if let Some(member) = self
                .member_mut(*broker)
                .filter(|member| member.boot_id == *boot_id && !member.silent)
            {
                (member.silent, is_new_status) = (true, true);
                self.cancel_moves_of(*broker);
            }
        }
        if is_new_status {
            self.version += 1;
            self.place_shards();
        }
    }

    pub(super) fn forget_member(&mut self, broker: u64) {
        if let Some(cluster) = &mut self.cluster {
            cluster.members.remove(&broker);
            cluster.removed.insert(broker);
        }
        self.version += 1;
    }

    pub(super) fn member_mut(&mut self, broker: u64) -> Option<&mut Member> {
        self.cluster.as_mut()?.members.get_mut(&broker)
    }

    fn shards_mut(&mut self) -> impl Iterator<Item = (StreamClass, &mut ShardEntry)> {
        self.streams.values_mut().flat_map(|entry| {
            let class = entry.spec.class;
            entry.shards.iter_mut().map(move |shard| (class, shard))
        })
    }
}

#[cfg(test)]
mod tests;
