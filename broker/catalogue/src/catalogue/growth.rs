//! The rules by which a stream gets more shards, and what the catalogue keeps about each growth.
//!
//! Keys are placed by a hash modulo the number of shards. If that number becomes a multiple, all keys of an added shard come from one
//! former shard, its parent. The parent's cut is the offset below which it has their records.

use serde::{Deserialize, Serialize};

use super::{Catalogue, ChangeError, PutStream, ShardEntry, ShardRef, StreamEntry, is_default};
use crate::{MAX_SHARDS, Partitioner, SpecError, StreamClass, StreamSpec};

/// Bytes that an inherited id takes in a log.
const STORED_ID_BYTES: u64 = 32;

/// One rise of a stream's number of shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Growth {
    /// The number of shards before.
    pub from: u16,
    /// The number of shards after.
    pub to: u16,
    /// The first version of the catalogue with that number; 0 if the growth was restored from a backup.
    pub version: u64,
    /// When it began, in milliseconds since 1970.
    pub at_ms: u64,
    /// The cut of each former shard; `None` until its leader has reported it. The list is empty if the growth does not keep the order
    /// of keys.
    pub cuts: Vec<Option<u64>>,
    /// Whether the added shards inherit the ids of their parents.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keeps_ids: bool,
}

/// Why a stream does not get another number of shards.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GrowthRefusal {
    /// The number would fall.
    #[error(
        "spec.shards cannot change from {present} to {wanted}, because it can only rise; keep {present}, or create another stream"
    )]
    Fewer {
        /// The number that the stream has.
        present: u16,
        /// The number in the request.
        wanted: u16,
    },
    /// An added shard would get keys of several others.
    #[error("spec.shards is {wanted}, but must be a multiple of the present {present} to keep each key in order and each id known; {}", nearest_counts(*.present, *.wanted))]
    NoMultiple {
        /// The number that the stream has.
        present: u16,
        /// The number in the request.
        wanted: u16,
    },
    /// The inherited ids, which take this many bytes, would leave an added shard too little room for records.
    #[error(
        "each added shard stores up to {0} bytes of its parent's ids, which is more than half of spec.maxBytes; raise that, or lower spec.deduplicationWindow"
    )]
    IdsExceedMaxBytes(u64),
    /// A compacted stream with Felix's partitioner would have both a growth and deletions that expire.
    #[error(
        "a compacted stream cannot have both added shards and a deletionRetention, because a moved key's old value would come back from its former shard when its deletion expires; keep deletions for ever, or copy the records to a new stream"
    )]
    DeletionsExpire,
    /// The request lacks the consent that a memory stream needs.
    #[error(
        "a memory stream discards its records when spec.shards rises, and its readers get a gap; allow that with discardRecords=true"
    )]
    NeedsConsent,
    /// The last growth lacks a cut.
    #[error(
        "the growth to {to} shards still waits for shard {shard}; try again when that shard has a leader that can write"
    )]
    InProgress {
        /// The number of shards after that growth.
        to: u16,
        /// The first shard without a cut.
        shard: usize,
    },
    /// This shard could not store its fence, so the shards that get its keys would take no records.
    #[error(
        "spec.shards cannot rise while shard {0} has no leader that can write; try again when all brokers run"
    )]
    NoLeader(u32),
    /// The present readers could not open all added shards.
    #[error("spec.shards cannot rise to {wanted}, because the stream's readers would not fit: {lack}")]
    TooManyReaders {
        /// The number in the request.
        wanted: u16,
        /// The sum that is too high, and the remedy.
        lack: String,
    },
    /// The readers would not fit together with those that an earlier growth of this stream has ended.
    #[error(
        "spec.shards cannot rise yet, because the readers of stream {0} need the room for its added shards; try again when they have opened those, or in at most 10 minutes if they were closed"
    )]
    ReadersReopen(String),
    /// Another growth has begun since the check, and may need the same room.
    #[error("spec.shards cannot rise while other streams begin to grow; try again")]
    Overtaken,
    /// The added shards of an ordered group would wait for a stuck key.
    #[error("spec.shards cannot rise, because {reason}")]
    StuckKey {
        /// The group, the key and the remedy.
        reason: String,
        /// Whether the key is unlikely to go on soon.
        is_lasting: bool,
    },
    /// These clients could not go on.
    #[error(
        "spec.shards cannot rise while Kafka's producers send keys to a stream without `partitioner: kafka`; stop {0}"
    )]
    OlderClients(String),
    /// The broker of this name may have such clients.
    #[error("broker {0} has not said which clients use the stream; try again")]
    Unanswered(String),
}

impl GrowthRefusal {
    /// Whether the same request may succeed later.
    pub const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::InProgress { .. }
                | Self::NoLeader(_)
                | Self::ReadersReopen(_)
                | Self::Overtaken
                | Self::StuckKey {
                    is_lasting: false,
                    ..
                }
                | Self::OlderClients(_)
                | Self::Unanswered(_)
        )
    }
}

fn nearest_counts(present: u16, wanted: u16) -> String {
    let below = wanted - wanted % present;
    let above = below + present;
    match (below > present, above <= MAX_SHARDS) {
        (true, true) => format!("use {below} or {above}"),
        (true, false) => format!("use {below}"),
        (false, true) => format!("keep {present}, or use {above}"),
        (false, false) => format!(
            "no multiple is within the limit of {MAX_SHARDS}, so keep {present}, or create another stream"
        ),
    }
}

/// How many cuts a growth has.
fn cut_count(class: StreamClass, from: u16, to: u16) -> usize {
    if class.has_logs() && to.is_multiple_of(from) {
        from.into()
    } else {
        0
    }
}

const fn keeps_ids(spec: &StreamSpec) -> bool {
    spec.class.has_logs() && spec.deduplication_window.is_some()
}

impl StreamEntry {
    /// The number of shards that the stream had at a version of the catalogue.
    pub fn shards_at(&self, version: u64) -> u16 {
        let later = self.growths.iter().find(|growth| growth.version > version);
        later.map_or(self.spec.shards, |growth| growth.from)
    }

    /// The shards whose cuts the last growth lacks.
    pub fn uncut_shards(&self) -> impl Iterator<Item = usize> {
        let cuts = self.growths.last().into_iter().flat_map(|growth| &growth.cuts);
        cuts.enumerate()
            .filter_map(|(shard, cut)| cut.is_none().then_some(shard))
    }

    /// Whether the last growth lacks a cut.
    pub fn is_growing(&self) -> bool {
        self.uncut_shards().next().is_some()
    }

    /// The growth that has added a shard, if one has.
    pub fn growth_of(&self, shard: u32) -> Option<&Growth> {
        let has_added = |growth: &&Growth| (u32::from(growth.from)..u32::from(growth.to)).contains(&shard);
        self.growths.iter().find(has_added)
    }

    /// Whether a shard needs the ids of its parent before it takes publishers.
    pub fn inherits_ids(&self, shard: u32) -> bool {
        keeps_ids(&self.spec) && self.growth_of(shard).is_some_and(|growth| growth.keeps_ids)
    }

    /// Gives a stream that is being restored the growths of its backup.
    ///
    /// # Errors
    /// No stream with this spec can have had them.
    pub fn set_restored_growths(&mut self, mut growths: Vec<Growth>) -> Result<(), SpecError> {
        let invalid = |message: &str| Err(SpecError::new("growths", message));
        let mut count = self.spec.shards;
        for growth in growths.iter_mut().rev() {
            if growth.to != count || !(1..growth.to).contains(&growth.from) {
                return invalid(
                    "must rise, each from the end of the one before, and the last to spec.shards",
                );
            }
            if growth.cuts.len() != cut_count(self.spec.class, growth.from, growth.to) {
                return invalid(
                    "must have a cut for each former shard if `to` is a multiple of `from`, and otherwise none",
                );
            }
            if growth.to < self.spec.shards && growth.cuts.contains(&None) {
                return invalid("may lack cuts only in the last growth");
            }
            if growth.keeps_ids && growth.cuts.is_empty() {
                return invalid("may have `keepsIds` only together with cuts");
            }
            growth.version = 0;
            count = growth.from;
        }
        self.growths = growths;
        Ok(())
    }

    /// Checks the rules of growth for the stream's next spec.
    pub(super) fn check_growth(&self, next: &StreamSpec) -> Result<(), GrowthRefusal> {
        let present = self.spec.shards;
        let wanted = next.shards;
        if wanted < present {
            return Err(GrowthRefusal::Fewer { present, wanted });
        }
        // Kafka's tools expect Kafka's rules.
        let is_felix = next.partitioner == Partitioner::Felix;
        let expires_deletions = next.deletion_expiry().is_some();
        if is_felix && expires_deletions && (wanted > present || !self.growths.is_empty()) {
            return Err(GrowthRefusal::DeletionsExpire);
        }
        // A memory stream begins anew, so it has no order and no ids to keep.
        if wanted > present && next.class.has_logs() {
            if (is_felix || keeps_ids(next)) && !wanted.is_multiple_of(present) {
                return Err(GrowthRefusal::NoMultiple { present, wanted });
            }
            let id_bytes = u64::from(next.deduplication_window.unwrap_or(0)) * STORED_ID_BYTES;
            if next.max_bytes.is_some_and(|max_bytes| id_bytes > max_bytes / 2) {
                return Err(GrowthRefusal::IdsExceedMaxBytes(id_bytes));
            }
        }
        // A shard without a cut still takes keys that are about to move, and their ids would stay behind.
        let gets_window = self.spec.deduplication_window.is_none() && next.deduplication_window.is_some();
        match self.uncut_shards().next() {
            Some(shard) if wanted > present || gets_window => {
                Err(GrowthRefusal::InProgress { to: present, shard })
            }
            Some(_) | None => Ok(()),
        }
    }
}

impl Catalogue {
    /// Whether any stream has begun a growth after this version.
    pub fn has_growth_after(&self, version: u64) -> bool {
        let mut last = self.streams.values().filter_map(|entry| entry.growths.last());
        last.any(|growth| growth.version > version)
    }

    /// Replaces a stream's `entry` by one with the spec of `put`, which has more shards and was checked.
    pub(super) fn grow(
        &mut self,
        mut entry: StreamEntry,
        put: PutStream<'_>,
        unreachable: &[u64],
    ) -> Result<(), ChangeError> {
        let version = self.version + 1;
        let class = entry.spec.class;
        let from = entry.spec.shards;
        let to = put.spec.shards;
        if class == StreamClass::Memory {
            put.incarnation.clone_into(&mut entry.incarnation);
            // Shard 0 stays on its broker, which hands the stream's groups to the new incarnation.
            entry.shards.truncate(1);
            entry.shards[0].incarnation_version = 0;
        }
        entry.shards.resize(to.into(), ShardEntry::NEW);
        if class == StreamClass::Quorum {
            self.place_replicas(&mut entry.shards, version, unreachable)?;
        }
        let growth = Growth {
            from,
            to,
            version,
            at_ms: put.now_ms,
            cuts: vec![None; cut_count(class, from, to)],
            keeps_ids: keeps_ids(&put.spec),
        };
        entry.growths.push(growth);
        entry.owner = Some(put.owner.to_owned());
        entry.set_spec(put.spec);
        self.streams.insert(put.name.to_owned(), entry);
        self.version = version;
        self.place_shards_avoiding(unreachable);
        Ok(())
    }

    /// Records a shard's cut in the growth to `shards`. A cut that is known stays, because readers rely on it.
    pub fn record_cut(&mut self, at: &ShardRef, shards: u16, offset: u64) {
        if let Some(entry) = self.streams.get_mut(&at.stream)
            && entry.incarnation == at.incarnation
            && let Some(growth) = entry.growths.last_mut()
            && growth.to == shards
            && let Some(cut @ None) = growth.cuts.get_mut(at.shard as usize)
        {
            *cut = Some(offset);
            self.version += 1;
        }
    }
}

#[cfg(test)]
mod tests;
