//! The manifest: what one run has found of each stream. It names no object with records; their names say which offsets they have.

use std::collections::{BTreeMap, BTreeSet};

use felix_admin::{GroupKind, GroupNames, GroupUsers, Growth, StreamSpec, UnfinishedJobs};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use twox_hash::XxHash64;

use super::jobs::ListReference;
use crate::Error;

pub(crate) const FOLDER: &str = "manifests";
/// This folder has an empty object with the name of each writer's last manifest, so that a run need not list all manifests.
pub(crate) const LATEST_FOLDER: &str = "latest";
/// All objects have plain batches.
const PLAIN_FORMAT: u32 = 1;
/// An object has a compressed batch.
const COMPRESSED_FORMAT: u32 = 2;
/// The growths of a stream are stored as this field of its spec.
const GROWTHS_IN_SPEC: &str = "growths";
/// Names sort by time. They have no colon, which some file systems refuse.
pub(super) const TIME_IN_NAME: &str = "%Y%m%dT%H%M%S%.3fZ";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Manifest {
    format: u32,
    pub(crate) cluster_id: String,
    /// The time of the run, or a time just after the writer's previous manifest if that is later. So the names sort in the order of
    /// the runs.
    pub(crate) time: Timestamp,
    /// `None` in a manifest of release 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) writer: Option<Writer>,
    pub(crate) streams: Vec<Entry>,
}

/// The cluster that has written a manifest, and what its next run has to know.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Writer {
    /// The writer's id. Unlike the cluster's id, no other cluster has it.
    pub(crate) id: String,
    /// The ids of the cluster's brokers.
    pub(crate) brokers: BTreeSet<String>,
    /// The time of the run by the brokers' clock.
    pub(crate) clock: Timestamp,
    /// The time of the last run that has pruned.
    pub(crate) pruned: Timestamp,
    /// The time of the last run that has looked for missing objects.
    pub(crate) healed: Timestamp,
    /// The time of the last manifest of each other writer. The id is empty for one of 0.4.0.
    pub(crate) others: BTreeMap<String, Timestamp>,
    /// The time of the last run that has found a new manifest of another writer.
    pub(crate) shared: Option<Timestamp>,
    /// Whether other writers may have lines of backups that this one does not continue. The next run then checks that again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_foreign_lines: bool,
}

/// One backup of one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Entry {
    pub(crate) name: String,
    pub(crate) incarnation: String,
    pub(crate) created_at: Timestamp,
    /// The run has read the positions before this time, and the ends after it. If all shards have failed, it is the time of an
    /// earlier run.
    pub(crate) time: Timestamp,
    /// The spec as the admin API shows it, with the fields of newer brokers.
    pub(crate) spec: Value,
    pub(crate) default_retention_bytes: Option<u64>,
    /// Set, though it may be empty, if Kafka's clients own the stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) topic_settings: Option<BTreeMap<String, String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) topic_replicas: Option<u8>,
    /// As the admin API shows them. The last one lacks cuts if the stream was growing during the run. See [`GROWTHS_IN_SPEC`].
    #[serde(skip)]
    pub(crate) growths: Vec<Growth>,
    pub(crate) shards: Vec<Shard>,
    /// The committed offset in each shard.
    pub(crate) subscriptions: BTreeMap<String, Vec<u64>>,
    pub(crate) groups: BTreeMap<String, Group>,
    /// Which namespaces have the names of these groups and subscriptions.
    #[serde(default, skip_serializing_if = "GroupNames::is_empty")]
    pub(crate) group_names: GroupNames,
    /// The settings that the stream stores for its groups.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) group_settings: BTreeMap<String, felix_admin::StoredGroup>,
    /// Set if the positions of the groups do not say which jobs are unfinished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) job_list: Option<ListReference>,
    /// Set if transactions have written to the stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) transactions: Option<Transactions>,
    /// Whether the stream was deleted. Usually the writer's next manifest shows that by lacking the stream. Pruning may delete that
    /// manifest, and therefore sets this field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) deleted: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Shard {
    /// Retention or a deletion has removed the offsets below this one. It never goes back in later manifests.
    pub(crate) first: u64,
    pub(crate) end: u64,
    /// The size of the batches in the objects between the two.
    pub(crate) bytes: u64,
    pub(crate) last_batch: Option<BatchId>,
    /// Set for a compacted stream, whose `first` is 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) full_copy: Option<FullCopy>,
    /// The lowest offset that any backup of the shard has had in an object with records. It is 0 if the stream had lost no volume
    /// before the shard's first backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) first_copied: Option<u64>,
    /// Set while the backup has records that the shard has lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) loss: Option<Loss>,
    /// Set if the shard has failed in this run. The backup then has only what was acknowledged before this time. If the shard has
    /// never been copied, this is the time of the stream's creation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) as_of: Option<Timestamp>,
    /// Set while an object of the backup has a compressed batch. None of them begins at this offset or later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) compressed_below: Option<u64>,
    /// Set while the backup has objects that release 0.4.0 has copied from a stream with a codec. They are plain, and so may be larger
    /// than the log was. None of them begins at this offset or later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unpacked_below: Option<u64>,
    /// Set if the backup may have neither the records below this offset nor their results. See [`crate::plan::work`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) overtaken_below: Option<u64>,
}

/// What a run has seen of a stream's transactions. See [`crate::plan::transactions`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Transactions {
    /// By shard, the offset at which one had last begun or ended when the run ended.
    pub(crate) last_offsets: BTreeMap<usize, u64>,
    /// Whether the backup may have only a part of one.
    pub(crate) may_be_partial: bool,
}

/// The last backup of a shard before it lost its volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Loss {
    /// The [`Shard::end`] of that backup.
    pub(crate) end: u64,
    /// The [`Shard::bytes`] of that backup.
    pub(crate) bytes: u64,
    /// When a run noticed the loss. All lost records are older.
    pub(crate) time: Timestamp,
}

/// What one run has read of a compacted shard from its beginning. Later runs add to its folder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct FullCopy {
    /// When that run began, in nanoseconds since 1970. It names the folder.
    pub(crate) id: u64,
    /// Records below this offset may have been compacted away, so they give the right table only together.
    pub(crate) horizon: u64,
    /// Its size without what later runs have added.
    pub(crate) bytes: u64,
    /// Whether this copy has taken records from the previous copy, because the shard has lost them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_lost_records: bool,
}

impl FullCopy {
    /// The id for a run that began at this time.
    pub(crate) fn id_at(time: Timestamp) -> u64 {
        time.as_nanosecond().try_into().unwrap_or(0)
    }
}

impl Shard {
    /// When its last batch was appended; 1970 if it has had none.
    pub(crate) fn last_time(&self) -> Timestamp {
        let nanoseconds = self.last_batch.map_or(0, |last| last.append_time);
        Timestamp::from_nanosecond(nanoseconds.into()).unwrap_or_default()
    }

    /// Whether the backup has records that the shard has lost.
    pub(crate) fn has_lost_records(&self) -> bool {
        self.loss.is_some() || self.full_copy.is_some_and(|copy| copy.has_lost_records)
    }

    /// From this offset on the backup has every record.
    pub(crate) fn horizon(&self) -> u64 {
        self.full_copy.map_or(0, |copy| copy.horizon)
    }
}

/// Tells a batch from another one that has got the same offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BatchId {
    pub(crate) offset: u64,
    pub(crate) append_time: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) kind: GroupKind,
    /// For each shard, the offset below which all is acknowledged.
    pub(crate) positions: Vec<u64>,
    /// By shard, what the group has left to do from its position on. In a shard without an entry, that is every job.
    /// It is empty until the [`Entry::job_list`] is read.
    #[serde(skip)]
    pub(crate) unfinished: BTreeMap<usize, UnfinishedJobs>,
    /// The shards in which a group of Kafka's clients has no commit. Its position there is the shard's first offset.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) uncommitted: BTreeSet<usize>,
    /// Set if share consumers have used the group, or its name has settings for them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) share: Option<ShareGroup>,
}

/// What a shared group has because of Kafka's share consumers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShareGroup {
    pub(crate) users: GroupUsers,
    pub(crate) settings: BTreeMap<String, String>,
}

impl ShareGroup {
    pub(crate) fn of(group: &felix_admin::Group) -> Option<Self> {
        let is_share_group = !group.users.is_felix() || !group.share_settings.is_empty();
        is_share_group.then(|| Self {
            users: group.users,
            settings: group.share_settings.clone(),
        })
    }
}

impl Entry {
    pub(crate) fn bytes(&self) -> u64 {
        self.shards.iter().map(|shard| shard.bytes).sum()
    }

    /// The number of the first shard that no run has copied.
    pub(crate) fn first_uncopied_shard(&self) -> Option<usize> {
        (0..self.shards.len()).find(|number| self.copied(*number).is_none())
    }

    /// Whether any run has copied any shard.
    pub(crate) fn is_copied(&self) -> bool {
        self.shards.iter().any(|shard| self.has_copied(shard))
    }

    /// Whether both have the same consumers, with the same positions and jobs.
    pub(crate) fn has_same_consumers(&self, other: &Self) -> bool {
        self.subscriptions == other.subscriptions
            && self.groups == other.groups
            && self.job_list == other.job_list
    }

    /// The sum of the shards' ends. It grows with each record of the stream, so it orders two backups without a clock.
    pub(crate) fn progress(&self) -> u128 {
        self.shards.iter().map(|shard| u128::from(shard.end)).sum()
    }

    /// All shards have what was acknowledged before this time.
    pub(crate) fn complete_time(&self) -> Timestamp {
        let failed = self.shards.iter().filter_map(|shard| shard.as_of);
        failed.fold(self.time, Timestamp::min)
    }

    /// A shard, unless it has failed in all runs so far.
    pub(crate) fn copied(&self, number: usize) -> Option<&Shard> {
        let shard = self.shards.get(number);
        shard.filter(|shard| self.has_copied(shard))
    }

    /// Whether any run has copied this shard of the entry.
    pub(crate) fn has_copied(&self, shard: &Shard) -> bool {
        shard.as_of != Some(self.created_at)
    }

    /// For how many seconds the stream keeps a record. `None` if it is compacted, or if its spec cannot be read.
    pub(crate) fn retention_age(&self) -> Option<u64> {
        let spec = StreamSpec::deserialize(&self.spec).ok()?;
        spec.compaction.is_none().then(|| spec.retention_age())
    }

    /// How much each shard keeps. `None` if there is no limit, or if the stream is compacted.
    pub(crate) fn retention_bytes(&self) -> Option<u64> {
        if self.is_compacted() {
            return None;
        }
        let limit = self.spec["retention"]["bytes"].as_u64();
        limit.or(self.default_retention_bytes)
    }

    /// A copy for which [`Self::retention_bytes`] is `None`.
    pub(crate) fn without_retention_bytes(&self) -> Self {
        let mut entry = self.clone();
        entry.default_retention_bytes = None;
        if let Some(limit) = entry.spec.pointer_mut("/retention/bytes") {
            limit.take();
        }
        entry
    }

    /// Whether the stream's retention removes at the time `now` a record that was stored at the time `stored`.
    pub(crate) fn has_expired(&self, stored: Timestamp, now: Timestamp) -> bool {
        let age = u64::try_from(now.duration_since(stored).as_secs());
        age.is_ok_and(|age| self.retention_age().is_some_and(|limit| age >= limit))
    }

    pub(crate) fn is_compacted(&self) -> bool {
        !self.spec["compaction"].is_null()
    }

    pub(crate) fn has_codec(&self) -> bool {
        !self.spec["compression"].is_null()
    }

    pub(crate) fn has_sync_interval(&self) -> bool {
        !self.spec["syncIntervalSeconds"].is_null()
    }

    fn has_compressed_batches(&self) -> bool {
        self.shards.iter().any(|shard| shard.compressed_below.is_some())
    }

    /// The folder of a shard's objects.
    pub(crate) fn folder(&self, shard: usize) -> String {
        self.folder_of(shard, self.shards[shard].full_copy.map(|copy| copy.id))
    }

    /// The folder of a shard, or that of one of its full copies.
    pub(crate) fn folder_of(&self, shard: usize, full_copy: Option<u64>) -> String {
        let copy = full_copy.map(|id| format!("/{id}")).unwrap_or_default();
        format!("streams/{}/{}/{shard}{copy}", self.name, self.incarnation)
    }
}

impl Manifest {
    pub(crate) fn new(cluster_id: String, time: Timestamp, streams: Vec<Entry>) -> Self {
        let is_plain = !streams.iter().any(Entry::has_compressed_batches);
        Self {
            format: if is_plain { PLAIN_FORMAT } else { COMPRESSED_FORMAT },
            cluster_id,
            time,
            writer: None,
            streams,
        }
    }

    /// The time of its run by the clock.
    pub(crate) fn clock(&self) -> Timestamp {
        self.writer.as_ref().map_or(self.time, |writer| writer.clock)
    }

    /// Whether the two manifests have a stream in common, which proves that one cluster has written both.
    pub(crate) fn shares_a_stream(&self, other: &Self) -> bool {
        let own = BTreeSet::from_iter(self.streams.iter().map(|entry| &entry.incarnation));
        other.streams.iter().any(|entry| own.contains(&entry.incarnation))
    }

    pub(crate) fn entry(&self, incarnation: &str) -> Option<&Entry> {
        self.streams.iter().find(|entry| entry.incarnation == incarnation)
    }

    /// Its name and its bytes. The name has its time, its writer and their checksum.
    pub(crate) fn encode(&self) -> (String, Vec<u8>) {
        let mut stored = self.clone();
        for entry in stored
            .streams
            .iter_mut()
            .filter(|entry| !entry.growths.is_empty())
        {
            entry.spec[GROWTHS_IN_SPEC] = json!(entry.growths);
        }
        let bytes = serde_json::to_vec(&stored).expect("all keys are strings");
        let time = self.time.strftime(TIME_IN_NAME);
        let name = match &self.writer {
            Some(writer) => format!("{time}-{}{}", writer.id, suffix(&bytes)),
            None => format!("{time}{}", suffix(&bytes)),
        };
        (name, bytes)
    }

    fn from_json(bytes: &[u8]) -> Result<Self, serde_json::Error> {
        let mut manifest: Self = serde_json::from_slice(bytes)?;
        for entry in &mut manifest.streams {
            if let Some(spec) = entry.spec.as_object_mut()
                && let Some(growths) = spec.remove(GROWTHS_IN_SPEC)
            {
                entry.growths = serde_json::from_value(growths)?;
            }
        }
        Ok(manifest)
    }

    pub(crate) fn decode(name: &str, bytes: &[u8]) -> Result<Self, Error> {
        #[derive(Deserialize)]
        struct Head {
            format: u32,
        }
        let damaged = || Error::Damaged(format!("{FOLDER}/{name} is damaged"));
        if !name.ends_with(&suffix(bytes)) {
            return Err(damaged());
        }
        match serde_json::from_slice(bytes).map_err(|_| damaged())? {
            Head {
                format: PLAIN_FORMAT | COMPRESSED_FORMAT,
            } => Self::from_json(bytes).map_err(|_| damaged()),
            Head { format } => Err(Error::Permanent(format!(
                "{FOLDER}/{name} has format {format}; use the felix that wrote it, or a newer one"
            ))),
        }
    }
}

/// Whether a run may have written a manifest with this name. File managers and sync tools leave copies with longer names.
pub(crate) fn is_name(name: &str) -> bool {
    let is_id = |part: &str| part.len() == 16 && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    let stem = name.strip_suffix(".json").unwrap_or_default();
    time_of(name).is_some() && stem.split('-').skip(1).all(is_id)
}

/// The time in a name; `None` if that is no manifest's.
pub(crate) fn time_of(name: &str) -> Option<Timestamp> {
    let (time, _) = name.strip_suffix(".json")?.split_once('-')?;
    time.parse().ok()
}

/// The id of the writer in a name. It is empty in a name of 0.4.0.
pub(crate) fn writer_of(name: &str) -> &str {
    let rest = name.split_once('-').and_then(|(_, rest)| rest.split_once('-'));
    rest.map_or("", |(writer, _)| writer)
}

/// The id of a new writer, from something random that only its cluster has.
pub(crate) fn writer_id(random: &str) -> String {
    format!("{:016x}", XxHash64::oneshot(0, random.as_bytes()))
}

pub(super) fn suffix(bytes: &[u8]) -> String {
    format!("-{:016x}.json", XxHash64::oneshot(0, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_comes_back_only_unchanged() {
        let time = "2026-12-27T09:00:00.25Z".parse().unwrap();
        let manifest = Manifest::new("c".into(), time, vec![Entry::default()]);
        let (name, bytes) = manifest.encode();
        assert!(name.starts_with("20261227T090000.250Z-"), "{name}");
        assert_eq!((time_of(&name), time_of("notes-1.json")), (Some(time), None));
        assert_eq!(Manifest::decode(&name, &bytes).unwrap(), manifest);
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert!(matches!(
                Manifest::decode(&name, &flipped),
                Err(Error::Damaged(_))
            ));
        }
    }

    #[test]
    fn a_name_tells_its_writer() {
        let mut manifest = Manifest::new("c".into(), Timestamp::UNIX_EPOCH, Vec::new());
        assert_eq!(writer_of(&manifest.encode().0), "");
        manifest.writer = Some(Writer {
            id: "ab12".into(),
            ..Writer::default()
        });
        let (name, bytes) = manifest.encode();
        assert_eq!((writer_of(&name), time_of(&name)), ("ab12", Some(manifest.time)));
        assert_eq!(Manifest::decode(&name, &bytes).unwrap(), manifest);
    }

    #[test]
    fn a_later_format_is_no_damage() {
        let bytes = br#"{"format":3}"#;
        assert!(matches!(
            Manifest::decode(&suffix(bytes), bytes),
            Err(Error::Permanent(_))
        ));
    }
}
