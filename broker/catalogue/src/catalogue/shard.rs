//! The catalogue's entry for one shard, and the reference by which changes identify a shard.

use serde::{Deserialize, Serialize};

use super::{Catalogue, Move, Replicas, RestoredShard, StreamEntry, is_default};

/// The catalogue's entry for one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ShardEntry {
    /// The leader's term, which rises each time the log is opened within one incarnation. A quorum shard has Raft's terms
    /// instead.
    pub term: u32,
    /// The node id of the shard's leader, which has its only replica. For a quorum shard, this is the node id of the preferred
    /// leader.
    #[serde(default, skip_serializing_if = "is_default")]
    pub broker: u64,
    /// The catalogue version that placed the shard on its brokers, and so told them to create empty folders for its log. 0 means
    /// that no folder may be created: after a move, for example, an empty folder would hide the loss of the copied log.
    #[serde(default, skip_serializing_if = "is_default")]
    pub placed: u64,
    /// The catalogue version with which the shard's current incarnation began; 0 for the first. The shard's incarnation is the
    /// stream's XOR this number.
    #[serde(rename = "life", default, skip_serializing_if = "is_default")]
    pub incarnation_version: u64,
    /// How often the shard has continued after the loss of a volume, from a volume snapshot or from a backup. Its offsets jump each
    /// time, so none is used twice.
    #[serde(default, skip_serializing_if = "is_default")]
    pub losses: u32,
    /// The replicas of a quorum shard.
    #[serde(rename = "copies", default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<Replicas>,
    /// The move of a durable shard that is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moving: Option<Move>,
    /// Set if the shard was restored from a backup. A restore below level 5 has not recorded that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored: Option<RestoredShard>,
}

impl ShardEntry {
    pub(super) const NEW: Self = Self {
        term: 1,
        broker: 0,
        placed: 0,
        incarnation_version: 0,
        losses: 0,
        replicas: None,
        moving: None,
        restored: None,
    };

    /// The [`Self::losses`] without those that stand for its restore from a backup.
    pub fn losses_since_restore(&self) -> u32 {
        let of_restore = self.restored.as_ref().map_or(0, |restored| restored.losses);
        self.losses.saturating_sub(of_restore)
    }

    /// The catalogue version that placed a replica of the shard on this broker; `None` if the broker has no replica.
    pub fn placed_on(&self, broker: u64) -> Option<u64> {
        match &self.replicas {
            Some(replicas) => replicas.on(broker).map(|replica| replica.id.max(self.placed)),
            None => (self.broker == broker).then_some(self.placed),
        }
    }

    /// The brokers that have a replica or are receiving one.
    pub fn holders(&self) -> impl Iterator<Item = u64> {
        let only = self.replicas.is_none().then_some(self.broker);
        let replicas = self
            .replicas
            .iter()
            .flat_map(Replicas::all)
            .map(|replica| replica.broker);
        replicas.chain(only).chain(self.moving.map(|moving| moving.to))
    }

    /// Whether a broker is one of the [`Self::holders`].
    pub fn is_held_by(&self, broker: u64) -> bool {
        self.holders().any(|holder| holder == broker)
    }

    /// Whether a replica is being moved or replaced.
    pub fn is_moving(&self) -> bool {
        self.moving.is_some()
            || self
                .replicas
                .as_ref()
                .is_some_and(|replicas| !replicas.is_applied())
    }
}

/// Identifies a shard. It never matches a shard of a later stream with the same name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ShardRef {
    /// The name of the stream.
    pub stream: String,
    /// The incarnation of the stream.
    pub incarnation: String,
    /// The number of the shard.
    pub shard: u32,
}

impl ShardRef {
    /// Creates a reference to a shard of a stream.
    pub fn new(stream: &str, entry: &StreamEntry, shard: u32) -> Self {
        Self {
            stream: stream.to_owned(),
            incarnation: entry.incarnation.clone(),
            shard,
        }
    }
}

impl std::fmt::Display for ShardRef {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "shard {} of {}", self.shard, self.stream)
    }
}

impl Catalogue {
    /// A shard, unless its stream was deleted.
    pub fn shard(&self, at: &ShardRef) -> Option<&ShardEntry> {
        let entry = self
            .streams
            .get(&at.stream)
            .filter(|entry| entry.incarnation == at.incarnation)?;
        entry.shards.get(at.shard as usize)
    }

    /// The shards of all durable and quorum streams.
    pub fn stored_shards(&self) -> impl Iterator<Item = (ShardRef, &ShardEntry)> {
        self.durable_streams().flat_map(|(name, entry)| {
            (0..)
                .zip(&entry.shards)
                .map(|(number, shard)| (ShardRef::new(name, entry, number), shard))
        })
    }

    /// Changes a shard in a new catalogue version, unless `change` returns `None`. `change` is given the number of that version.
    /// If a broker no longer holds the shard afterwards, the shard is added to its `dropped` list, so that it removes the folder.
    pub(super) fn change_shard(
        &mut self,
        at: &ShardRef,
        change: impl FnOnce(&mut ShardEntry, u64) -> Option<()>,
    ) -> Option<()> {
        let before = self.shard(at)?.clone();
        let mut after = before.clone();
        change(&mut after, self.version + 1)?;
        for broker in before.holders().filter(|broker| !after.is_held_by(*broker)) {
            if let Some(member) = self.member_mut(broker) {
                member.dropped.insert((at.incarnation.clone(), at.shard));
            }
        }
        self.streams.get_mut(&at.stream)?.shards[at.shard as usize] = after;
        self.version += 1;
        Some(())
    }

    /// Records that a broker has removed one of its [`super::Member::dropped`] folders.
    pub fn forget_dropped(&mut self, broker: u64, folder: &(String, u32)) {
        let was_listed = self
            .member_mut(broker)
            .is_some_and(|member| member.dropped.remove(folder));
        self.version += u64::from(was_listed);
    }

    /// Whether a broker has no folder of a shard, not even one that it has yet to remove.
    pub(super) fn is_free_of(&self, broker: u64, entry: &StreamEntry, number: u32) -> bool {
        let has_dropped = |member: &super::Member| {
            !member.dropped.is_empty() && member.dropped.contains(&(entry.incarnation.clone(), number))
        };
        !entry.shards[number as usize].is_held_by(broker)
            && !self.members().get(&broker).is_some_and(has_dropped)
    }
}
