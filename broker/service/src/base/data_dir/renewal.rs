//! Resets the data directory of a broker that was removed from its cluster and holds no records, so that it joins as a new broker. All
//! functions block.

use std::{fs, io, path::Path};

use super::{
    CATALOGUE, CLUSTER, DataDir, DataDirError, IDENTITY, LOGS, REMOVED, read_or_create_identity, unusable,
};
use crate::base::files::{self, PRIVATE};

/// Writes the marker file `removed`, unless the directory has logs. Returns whether it did.
pub(crate) fn note_removed(directory: &Path) -> io::Result<bool> {
    if has_logs(directory)? {
        return Ok(false);
    }
    files::write_atomic(&directory.join(REMOVED), b"", PRIVATE).map(|()| true)
}

impl DataDir {
    /// Forgets the cluster and takes a new id, if the broker was removed.
    pub(crate) fn renew_if_removed(&mut self) -> Result<(), DataDirError> {
        if clear(&self.path).map_err(|source| unusable(&self.path, source))? {
            tracing::info!(
                former_id = self.identity.broker_id,
                "the broker was removed from its cluster, and joins as a new one"
            );
            self.identity = read_or_create_identity(&self.path, Some(&self.identity.cluster_id))?;
        }
        Ok(())
    }
}

/// The marker file is removed last, so that the next start continues the reset after a crash.
fn clear(directory: &Path) -> io::Result<bool> {
    if !directory.join(REMOVED).try_exists()? || has_logs(directory)? {
        return Ok(false);
    }
    for path in [LOGS, CLUSTER, CATALOGUE, IDENTITY, REMOVED].map(|name| directory.join(name)) {
        if path.is_dir() {
            fs::remove_dir_all(path)?;
        } else if path.try_exists()? {
            fs::remove_file(path)?;
        }
        fs::File::open(directory)?.sync_all()?;
    }
    Ok(true)
}

/// Each log is a folder. One that a person has renamed counts too.
pub(super) fn has_logs(directory: &Path) -> io::Result<bool> {
    let logs = directory.join(LOGS);
    if logs.try_exists()? {
        for entry in fs::read_dir(logs)? {
            if !entry?.file_type()?.is_file() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
