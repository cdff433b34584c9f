//! Looks at the files of a broker, which may remove them meanwhile.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use memchr::memmem;

/// All files in a folder and below it, in the order of their paths.
pub(crate) fn below(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            files.extend(below(&path));
        } else {
            files.push(path);
        }
    }
    files.sort();
    files
}

/// The files of the logs whose names begin with `prefix`, apart from temporary ones.
pub(crate) fn named(data_dir: &Path, prefix: &str) -> Vec<PathBuf> {
    let mut files = below(&data_dir.join("logs"));
    files.retain(|file| file.file_name().unwrap().to_str().unwrap().starts_with(prefix));
    files.retain(|file| file.extension() != Some("tmp".as_ref()));
    files
}

/// The shared files, oldest first.
pub(crate) fn shared(data_dir: &Path) -> Vec<PathBuf> {
    named(data_dir, "shared-")
}

pub(crate) fn is_segment(file: &Path) -> bool {
    file.extension() == Some("log".as_ref())
}

/// The files that contain a text, each with its first position there.
pub(crate) fn containing(data_dir: &Path, text: &str) -> Vec<(PathBuf, u64)> {
    let find = |file: PathBuf| {
        let position = memmem::find(&fs::read(&file).ok()?, text.as_bytes())?;
        Some((file, position as u64))
    };
    below(data_dir).into_iter().filter_map(find).collect()
}

/// The size of the blocks that the files of the logs take.
pub(crate) fn bytes_of_logs(data_dir: &Path) -> u64 {
    let files = below(&data_dir.join("logs"));
    let blocks = files.iter().flat_map(fs::metadata).map(|file| file.blocks());
    blocks.sum::<u64>() * 512
}
