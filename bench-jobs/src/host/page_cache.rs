//! Drops files from the page cache, so that they are read from the disk. It needs no root, and leaves other files alone.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

/// Drops all files below a folder, in which a broker may be writing and deleting. Returns their bytes.
pub(crate) fn evict(folder: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(folder)? {
        match evict_entry(&entry?) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            evicted => bytes += evicted?,
        }
    }
    Ok(bytes)
}

fn evict_entry(entry: &fs::DirEntry) -> io::Result<u64> {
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
        return Ok(file.metadata()?.len());
    }
    Ok(0)
}

/// Whether [`evict`] has an effect on this folder.
pub(crate) fn can_evict(folder: &Path) -> bool {
    cfg!(target_os = "linux") && !super::disk::is_in_memory(folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_show_whether_a_folder_has_the_data() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("shard")).unwrap();
        assert_eq!(evict(folder.path()).unwrap(), 0);
        fs::write(folder.path().join("shard/segment"), [1; 100]).unwrap();
        assert_eq!(evict(folder.path()).unwrap(), 100);
    }
}
