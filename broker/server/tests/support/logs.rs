//! Looks at the folder `logs` of a data directory, and damages it. A batch is in a shared file, in its segment's file, or in both.

use std::{
    fs,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
};

use memchr::memmem;

use super::{metric, process::Process};

/// The bytes of the live batches in the shared files.
pub(crate) const SHARED_BYTES: &str = "felix_log_journal_bytes{state=\"live\"}";

/// All files, sorted. Those of the shards come first, and the newest shared file is the last.
pub(crate) fn files(volume: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(volume.join("logs")).unwrap().flatten() {
        match fs::read_dir(entry.path()) {
            Ok(folder) => files.extend(folder.flatten().map(|file| file.path())),
            Err(_) => files.push(entry.path()),
        }
    }
    files.sort();
    files
}

/// The sorted names that begin with `prefix`.
pub(crate) fn names(volume: &Path, prefix: &str) -> Vec<String> {
    let name = |path: PathBuf| Some(path.file_name()?.to_str()?.to_owned());
    let names = files(volume).into_iter().filter_map(name);
    names.filter(|name| name.starts_with(prefix)).collect()
}

/// Where the first segment begins, in a volume that has one log.
pub(crate) fn first_offset(volume: &Path) -> u64 {
    let markers = names(volume, "first-");
    let offsets = markers.iter().map(|name| name["first-".len()..].parse().unwrap());
    offsets.max().unwrap_or(0)
}

/// The bytes of all segments of a running broker, wherever they are. That leaves out dead bytes and reserved space.
pub(crate) async fn live_bytes(broker: &Process) -> u64 {
    let is_segment = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "log");
    let segments = files(broker.data_dir()).into_iter().filter(is_segment);
    // Retention may remove a file at any moment. A file has holes where the shared files have its batches.
    let segments = segments.filter_map(|path| fs::metadata(path).ok());
    let settled: u64 = segments.map(|file| file.len().min(512 * file.blocks())).sum();
    settled + metric(&broker.metrics_text().await, SHARED_BYTES).unwrap()
}

/// The file and the position of each copy of `text`, in the order of [`files`].
pub(crate) fn find(volume: &Path, text: &[u8]) -> Vec<(PathBuf, u64)> {
    let mut copies = Vec::new();
    for path in files(volume) {
        let bytes = fs::read(&path).unwrap_or_default();
        copies.extend(memmem::find_iter(&bytes, text).map(|at| (path.clone(), at as u64)));
    }
    copies
}

/// Changes the byte at a position.
pub(crate) fn damage(path: &Path, at: u64) {
    let file = fs::File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 1], at).unwrap();
}
