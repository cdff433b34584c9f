//! The folder in which a measurement keeps what it writes to the disk.

use std::fs::File;
use std::path::Path;

use anyhow::{Context, ensure};
use felix_latency::units::memory;
use felix_logging::eprintln;
use tempfile::TempDir;

/// Where data is written unless the user names a folder. Unlike `/tmp`, it is on a disk on nearly every system.
pub(crate) const USUAL_FOLDER: &str = "/var/tmp";

/// Makes a folder in `parent`. It is removed with all that it holds when it is dropped.
pub(crate) fn folder_in(parent: &Path) -> anyhow::Result<TempDir> {
    let shown = parent.display();
    let folder = TempDir::with_prefix_in("felix-bench-", parent)
        .with_context(|| format!("--data-dir {shown} must be a folder that this user can write to"))?;
    if is_in_memory(parent) {
        eprintln!(
            "warning: --data-dir {shown} is in memory, where a sync costs nothing: name a folder on a disk"
        );
    }
    // Otherwise the first sync that is measured pays for removing the files of the run before.
    File::open(folder.path())?.sync_all()?;
    Ok(folder)
}

/// Fails unless a run that writes this many bytes below `folder` leaves a quarter of the free space to other programs.
pub(crate) fn check_room(folder: &Path, bytes: u64) -> anyhow::Result<()> {
    let shown = folder.display();
    let system = rustix::fs::statvfs(folder)
        .with_context(|| format!("--data-dir {shown} must be a folder that this user can write to"))?;
    let allowed = system.f_bavail.saturating_mul(system.f_frsize) / 4 * 3;
    ensure!(
        bytes <= allowed,
        "the run needs up to {} in {shown}, but may take only {}, which is three quarters of the free space: name another --data-dir, or measure less",
        memory(bytes),
        memory(allowed)
    );
    Ok(())
}

/// Whether a folder is on a tmpfs.
pub(crate) fn is_in_memory(folder: &Path) -> bool {
    const TMPFS_MAGIC: i128 = 0x0102_1994;
    rustix::fs::statfs(folder).is_ok_and(|system| i128::from(system.f_type) == TMPFS_MAGIC)
}
