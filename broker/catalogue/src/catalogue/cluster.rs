//! The cluster's membership in the catalogue: which brokers there are, and how they join, restart and fall silent. A broker
//! without peers has no such part.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Catalogue, ChangeError, ShardEntry, is_default};
use crate::{SpecError, StreamClass};

/// Maximum number of brokers that are not silent.
pub const MAX_BROKERS: usize = 9;
/// Maximum number of listed brokers, including those whose volumes were lost and that nobody has removed.
const MAX_MEMBERS: usize = 32;
/// The number of versions that a disaster recovery skips. It is more than the recovering broker can have missed, so that no
/// incarnation of a shard is used twice.
const VERSION_JUMP: u64 = 1_000_000_000;
/// The number of terms that a disaster recovery skips, because the logs of other brokers may have seen later terms.
const TERM_JUMP: u32 = 100_000;

/// The brokers of a cluster, each under its node id: a number that is derived from the id of its data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Cluster {
    #[serde(rename = "founding")]
    bootstrap_id: u64,
    pub(super) members: BTreeMap<u64, Member>,
    removed: BTreeSet<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) level: Option<u32>,
}

/// A broker's identity and addresses. Everything but the id may change with each start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Contact {
    /// The id of its data directory.
    pub id: String,
    /// The name that is shown to users.
    pub name: String,
    /// Host and port for clients.
    pub address: String,
    /// The name in its certificate for clients.
    pub tls_name: String,
    /// Host and port for peers.
    pub peer_address: String,
}

/// The catalogue's entry for one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Member {
    /// Its identity and addresses.
    pub contact: Contact,
    /// The random boot id of the process that may serve its shards; 0 before its first start.
    #[serde(rename = "run")]
    pub boot_id: u64,
    /// Whether it has been unreachable for so long that its memory shards were given to other brokers.
    pub silent: bool,
    /// The incarnations of deleted streams whose logs it has yet to remove.
    pub deleted: BTreeSet<String>,
    /// The shards that have moved away and whose folders it has yet to remove: the incarnation of the stream, and the shard's
    /// number.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dropped: BTreeSet<(String, u32)>,
    /// Whether its shards and its vote are being moved to others.
    #[serde(default, skip_serializing_if = "is_default")]
    pub draining: bool,
    /// The zone that it runs in, if that is known.
    #[serde(default, skip_serializing_if = "is_default")]
    pub zone: Option<String>,
    /// The name of the machine that it runs on, if that is known. It needs level 8.
    #[serde(default, skip_serializing_if = "is_default")]
    pub node: Option<String>,
}

/// The id by which Kafka's clients know the broker with this node id. No two members have the same.
pub const fn kafka_node_id(broker: u64) -> i32 {
    (broker & 0x7fff_ffff) as i32
}

impl Catalogue {
    /// The random number that was drawn when the cluster was bootstrapped; 0 for a broker without peers.
    pub fn bootstrap_id(&self) -> u64 {
        self.cluster.as_ref().map_or(0, |cluster| cluster.bootstrap_id)
    }

    /// The feature level that the cluster has finalized.
    pub fn level(&self) -> u32 {
        self.cluster
            .as_ref()
            .and_then(|cluster| cluster.level)
            .unwrap_or(1)
    }

    /// The brokers by their node ids. A broker without peers is not listed, and has the node id 0.
    pub fn members(&self) -> &BTreeMap<u64, Member> {
        const NONE: &BTreeMap<u64, Member> = &BTreeMap::new();
        self.cluster.as_ref().map_or(NONE, |cluster| &cluster.members)
    }

    /// Whether a broker was removed. It can never join again.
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
            level: self.finalized_level.map(|level| level.0),
        });
        self.shards_mut().for_each(|(_, shard)| shard.broker = broker);
        if let Some(size) = self.volumes.remove(&0) {
            self.volumes.insert(broker, size);
        }
        self.update_format();
        self.version += 1;
    }

    /// Disaster recovery: makes this document newer than any that other brokers have. All brokers then have to record their start
    /// again. Of two recoveries, the one with the higher `rank` is the newer.
    pub fn recover(&mut self, rank: u16) {
        self.version += VERSION_JUMP * (1 + u64::from(rank));
        let version = self.version;
        for (_, shard) in self.shards_mut().filter(|(class, _)| class.has_logs()) {
            // Cancel the move, but keep the target's folder: the move may have been finished in a version that is lost.
            shard.moving = None;
            match &mut shard.replicas {
                // The Raft group may have followed a change that is lost, so its leader has to apply `wanted` again.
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
    /// The broker is older than the cluster.
    pub fn check_can_join(&self, level: u32) -> Result<(), SpecError> {
        if level >= self.level() {
            return Ok(());
        }
        let message = "the broker is older than the cluster; run the version of the other brokers, without hold_formats_at";
        Err(SpecError::new("join", message))
    }

    /// Adds a broker, unless it is already listed. It gets no shards before its start is recorded.
    ///
    /// # Errors
    /// The cluster is full, or the broker was removed from it.
    pub fn admit(&mut self, broker: u64, contact: &Contact) -> Result<(), ChangeError> {
        let cluster = self.cluster.as_mut().ok_or(ChangeError::NotFound)?;
        let known = cluster.members.get(&broker);
        if known.is_some_and(|member| member.contact.id == contact.id) {
            return Ok(());
        }
        let is_taken = cluster
            .members
            .keys()
            .any(|member| kafka_node_id(*member) == kafka_node_id(broker));
        let refuse = |message: &str| Err(SpecError::new("join", message).into());
        if is_taken || cluster.removed.contains(&broker) {
            return refuse(
                "this id was used before; move the data directory aside, so that the broker joins as a new one",
            );
        }
        if cluster.members.values().filter(|member| !member.silent).count() >= MAX_BROKERS {
            return refuse(&format!(
                "the cluster has reached its limit of {MAX_BROKERS} brokers; stop this one"
            ));
        }
        if cluster.members.len() >= MAX_MEMBERS {
            return refuse(&format!(
                "the cluster lists {MAX_MEMBERS} brokers; remove those that are gone"
            ));
        }
        let member = Member {
            contact: contact.clone(),
            ..Member::default()
        };
        cluster.members.insert(broker, member);
        self.version += 1;
        Ok(())
    }

    /// Records that a broker is running. If it is a new process, its memory shards get a new incarnation and its durable shards a
    /// new term.
    pub fn record_running(&mut self, broker: u64, boot_id: u64, contact: &Contact) {
        let Some(member) = self
            .member_mut(broker)
            .filter(|member| member.boot_id != boot_id || member.silent)
        else {
            return;
        };
        let has_restarted = member.boot_id != boot_id;
        member.boot_id = boot_id;
        member.silent = false;
        member.contact = contact.clone();
        self.cancel_moves_of(broker);
        self.version += 1;
        let version = self.version;
        if !has_restarted {
            return;
        }
        for (class, shard) in self.shards_mut().filter(|(_, shard)| shard.broker == broker) {
            match class {
                StreamClass::Durable => shard.term += 1,
                StreamClass::Memory => shard.incarnation_version = version,
                StreamClass::Quorum => {}
            }
        }
    }

    /// Records that these processes (node id and boot id) have fallen silent. Their memory shards go to other brokers, with a new
    /// incarnation.
    pub fn record_silent(&mut self, boot_ids: &[(u64, u64)]) {
        let mut has_changed = false;
        for (broker, boot_id) in boot_ids {
            if let Some(member) = self
                .member_mut(*broker)
                .filter(|member| member.boot_id == *boot_id && !member.silent)
            {
                member.silent = true;
                has_changed = true;
                self.cancel_moves_of(*broker);
            }
        }
        if has_changed {
            self.version += 1;
            self.place_shards();
        }
    }

    pub(super) fn forget_member(&mut self, broker: u64) {
        if let Some(cluster) = &mut self.cluster {
            cluster.members.remove(&broker);
            cluster.removed.insert(broker);
        }
        self.volumes.remove(&broker);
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
