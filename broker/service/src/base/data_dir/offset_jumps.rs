//! The file `restores`: how often the cluster was started from volume snapshots, and whether the offsets have jumped for that yet.
//!
//! People give the number, because a volume snapshot cannot know what came after it. If the same volume snapshot is used twice, the second
//! offset jump has to be longer than the first. All functions block.

use std::{collections::BTreeMap, fs, io, path::Path};

use anyhow::{Context, ensure};
use felix_catalogue::with_reserve;
use serde::{Deserialize, Serialize};

use super::{DataDirError, lock, read_identity, unusable};
use crate::base::{
    files::{self, PRIVATE},
    settings::RESTORE_RANGE,
};

pub(super) const FILE: &str = "restores";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OffsetJumps {
    /// The highest number of a restore that a person has given.
    #[serde(rename = "asked")]
    pub(crate) requested_restore: u32,
    /// The highest number of a restore whose offset jump is stored.
    #[serde(rename = "done")]
    pub(crate) completed_restore: u32,
    /// For each replica, by the name of its folder: the offset that its log must pass before it serves as the leader.
    #[serde(rename = "floors")]
    pub(crate) jump_targets: BTreeMap<String, u64>,
    /// While an offset jump is pending, for each shard by the name of its folder: its offset epoch in the volume snapshot.
    #[serde(default, rename = "losses")]
    pub(crate) snapshot_epochs: BTreeMap<String, u32>,
}

impl OffsetJumps {
    /// Reads the file, which exists only after a start from a volume snapshot. `requested` is the setting `restores`.
    pub(crate) fn read(data_dir: &Path, requested: Option<u32>) -> Result<Self, DataDirError> {
        let path = data_dir.join(FILE);
        let mut jumps: Self = match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|_| DataDirError::Damaged {
                path,
                reason: "it is damaged; restore it from a copy, or remove it and run `felix-broker restored` with the last number".to_owned(),
            })?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::default(),
            Err(source) => return Err(unusable(&path, source)),
        };
        jumps.requested_restore = jumps.requested_restore.max(requested.unwrap_or(0));
        Ok(jumps)
    }

    /// The number of offset jumps that are still due.
    pub(crate) const fn pending(&self) -> u32 {
        self.requested_restore.saturating_sub(self.completed_restore)
    }

    pub(crate) fn write(&self, data_dir: &Path) -> io::Result<()> {
        let path = data_dir.join(FILE);
        let bytes = serde_json::to_vec(self)?;
        with_reserve(data_dir, || files::write_atomic(&path, &bytes, PRIVATE))
    }
}

/// Marks the data directory of a stopped broker as an older copy, so that its offsets jump at the next start. `number` is 1
/// for a cluster's first restore, and rises with each further one.
///
/// # Errors
/// The directory is in use, is no data directory or cannot be written, or the number was used before the backup was taken.
pub fn mark_restored(data_dir: &Path, number: u32) -> anyhow::Result<()> {
    ensure!(
        RESTORE_RANGE.contains(&number),
        "NUMBER must be {} to {}: 1 for the cluster's first restore, and one more for each further one",
        RESTORE_RANGE.start(),
        RESTORE_RANGE.end()
    );
    read_identity(data_dir)
        .with_context(|| format!("{} is not the data directory of a broker", data_dir.display()))?;
    let _no_broker_starts = lock(data_dir)?;
    let jumps = OffsetJumps::read(data_dir, Some(number))?;
    ensure!(
        number > jumps.completed_restore,
        "this backup was taken after restore number {}; give a higher number",
        jumps.completed_restore
    );
    jumps
        .write(data_dir)
        .with_context(|| format!("writing {}", data_dir.join(FILE).display()))
}
