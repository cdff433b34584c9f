//! The manifest: what one run has found of each stream. It names no object; the names of those say which offsets they have.

use std::collections::BTreeMap;

use felix_admin::GroupKind;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use twox_hash::XxHash64;

use crate::Error;

pub(crate) const FOLDER: &str = "manifests";
const FORMAT: u32 = 1;
/// Names sort by time. They have no colon, which some file systems refuse.
const TIME_IN_NAME: &str = "%Y%m%dT%H%M%S%.3fZ";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Manifest {
    format: u32,
    pub(crate) cluster_id: String,
    /// When the run began.
    pub(crate) time: Timestamp,
    pub(crate) streams: Vec<Entry>,
}

/// One backup of one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Entry {
    pub(crate) name: String,
    pub(crate) incarnation: String,
    pub(crate) created_at: Timestamp,
    /// It has all that was acknowledged before this time. That is earlier than the manifest's if the stream has failed in that run.
    pub(crate) time: Timestamp,
    /// As the admin API shows it, with the fields of newer brokers.
    pub(crate) spec: Value,
    pub(crate) default_retention_bytes: Option<u64>,
    pub(crate) shards: Vec<Shard>,
    /// The committed offset in each shard.
    pub(crate) subscriptions: BTreeMap<String, Vec<u64>>,
    pub(crate) groups: BTreeMap<String, Group>,
    /// Set by pruning, which removes the other evidence: other streams have gone on without this one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) deleted: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Shard {
    /// Where the stream's retention began. It never goes back in later manifests.
    pub(crate) first: u64,
    pub(crate) end: u64,
    /// The size of the batches in the objects between the two.
    pub(crate) bytes: u64,
    pub(crate) last_batch: Option<BatchId>,
    /// Set for a compacted stream, whose `first` is 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) full_copy: Option<FullCopy>,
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
}

impl FullCopy {
    /// The id for a run that began at this time.
    pub(crate) fn id_at(time: Timestamp) -> u64 {
        time.as_nanosecond().try_into().unwrap_or(0)
    }
}

impl Shard {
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

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) kind: GroupKind,
    /// For each shard, the offset below which all is acknowledged.
    pub(crate) positions: Vec<u64>,
}

impl Entry {
    pub(crate) fn bytes(&self) -> u64 {
        self.shards.iter().map(|shard| shard.bytes).sum()
    }

    pub(crate) fn is_compacted(&self) -> bool {
        !self.spec["compaction"].is_null()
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
    pub(crate) const fn new(cluster_id: String, time: Timestamp, streams: Vec<Entry>) -> Self {
        Self {
            format: FORMAT,
            cluster_id,
            time,
            streams,
        }
    }

    pub(crate) fn entry(&self, incarnation: &str) -> Option<&Entry> {
        self.streams.iter().find(|entry| entry.incarnation == incarnation)
    }

    /// Its name and its bytes. The name has their checksum.
    pub(crate) fn encode(&self) -> (String, Vec<u8>) {
        let bytes = serde_json::to_vec(self).expect("all keys are strings");
        (
            format!("{}{}", self.time.strftime(TIME_IN_NAME), suffix(&bytes)),
            bytes,
        )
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
            Head { format: FORMAT } => serde_json::from_slice(bytes).map_err(|_| damaged()),
            Head { format } => Err(Error::Permanent(format!(
                "{FOLDER}/{name} has format {format}; use the felix that wrote it, or a newer one"
            ))),
        }
    }
}

/// The time in a name; `None` if that is no manifest's.
pub(crate) fn time_of(name: &str) -> Option<Timestamp> {
    let (time, _) = name.strip_suffix(".json")?.split_once('-')?;
    time.parse().ok()
}

fn suffix(bytes: &[u8]) -> String {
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
    fn a_later_format_is_no_damage() {
        let bytes = br#"{"format":2}"#;
        assert!(matches!(
            Manifest::decode(&suffix(bytes), bytes),
            Err(Error::Permanent(_))
        ));
    }
}
