//! Drops files from the page cache, so that they are read from the disk. It needs no root, and leaves other files alone.

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Drops all files below a folder, in which a broker may be writing and deleting.
pub(crate) fn evict(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        match evict_entry(&entry?) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            evicted => evicted?,
        }
    }
    Ok(())
}

fn evict_entry(entry: &fs::DirEntry) -> io::Result<()> {
    let kind = entry.file_type()?;
    if kind.is_dir() {
        return evict(&entry.path());
    }
    if kind.is_file() {
        let file = File::open(entry.path())?;
        // The kernel keeps dirty pages.
        file.sync_data()?;
        #[cfg(target_os = "linux")]
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
    }
    Ok(())
}

/// Whether [`evict`] has an effect on this folder.
pub(crate) fn can_evict(folder: &Path) -> bool {
    cfg!(target_os = "linux") && !super::disk::is_in_memory(folder)
}
