//! The names of the shards' folders, and of the files in them.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use felix_wire::{Batch, Incarnation, Offset, ShardId};

const SPARE: &str = "spare-";

/// Identifies the log of one shard. It is displayed as the name of the log's folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardKey {
    /// The incarnation of the stream.
    pub incarnation: Incarnation,
    /// The shard of that stream.
    pub shard: ShardId,
}

impl ShardKey {
    pub(crate) fn of(batch: &Batch) -> Self {
        let stamp = batch.stamp();
        Self {
            incarnation: stamp.incarnation,
            shard: stamp.shard,
        }
    }

    pub(crate) fn of_folder(name: &str) -> Option<Self> {
        let (incarnation, shard) = name.split_once('-')?;
        let key = Self {
            incarnation: incarnation.parse().ok()?,
            shard: ShardId(shard.parse().ok()?),
        };
        (key.to_string() == name).then_some(key)
    }

    pub(crate) fn folder(self, root: &Path) -> PathBuf {
        root.join(self.to_string())
    }

    pub(crate) fn segment(self, root: &Path, base: Offset) -> PathBuf {
        self.folder(root).join(segment_name(base))
    }

    /// A file that a release up to 0.7.0 has kept for recycling.
    pub(crate) fn spare(self, root: &Path, base: Offset) -> PathBuf {
        self.folder(root).join(format!("{SPARE}{}", base.0))
    }

    pub(crate) fn state_file(self, root: &Path) -> PathBuf {
        self.folder(root).join("state")
    }
}

impl fmt::Display for ShardKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.incarnation, self.shard.0)
    }
}

fn segment_name(base: Offset) -> String {
    format!("{:020}.log", base.0)
}

/// Parses the name of a segment into its first offset. Returns `None` for any other name.
pub(crate) fn segment_base(name: &str) -> Option<Offset> {
    let base = Offset(name.strip_suffix(".log")?.parse().ok()?);
    (segment_name(base) == name).then_some(base)
}

/// Like [`segment_base`], for the name of a spare file.
pub(crate) fn spare_base(name: &str) -> Option<Offset> {
    name.strip_prefix(SPARE)?.parse().ok().map(Offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_the_log_gives_are_taken_for_its_own() {
        let key = ShardKey {
            incarnation: Incarnation(7),
            shard: ShardId(3),
        };
        assert_eq!(ShardKey::of_folder(&key.to_string()), Some(key));
        for other in [
            format!("{key}.copy"),
            format!("{}-03", key.incarnation),
            "journal-0".to_owned(),
        ] {
            assert_eq!(ShardKey::of_folder(&other), None, "{other}");
        }
        assert_eq!(segment_base("00000000000000000012.log"), Some(Offset(12)));
        assert_eq!(segment_base("12.log"), None);
    }
}
