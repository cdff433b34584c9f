//! Prepares the disk for a measurement of `durable`: checks its free space, and empties the page cache.

use std::path::Path;

use anyhow::ensure;
use felix_latency::units::memory;

use crate::host::page_cache;

/// Fails unless the given number of bytes is free, since publishers would wait a minute for a full disk.
pub(super) fn check_space(folder: &Path, bytes: u64) -> anyhow::Result<()> {
    let system = rustix::fs::statvfs(folder)?;
    let free = system.f_bavail.saturating_mul(system.f_frsize);
    ensure!(
        free >= bytes,
        "{} has {} free, and the run needs {}: name another --data-dir",
        folder.display(),
        memory(free),
        memory(bytes)
    );
    Ok(())
}

/// Drops all files below a folder from the page cache, so that the next read goes to the device.
pub(super) fn evict(folder: &Path) -> anyhow::Result<()> {
    ensure!(
        cfg!(target_os = "linux"),
        "--from disk needs Linux, to empty the page cache: use --from cache"
    );
    page_cache::evict(folder)?;
    Ok(())
}
