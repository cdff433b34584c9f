//! The kinds of damage that tests do to a file while no broker runs.

use std::ops::Range;

use memchr::memmem;

use crate::{
    dice::Dice,
    file_system::{BLOCK, FileSystem},
};

#[derive(Clone, Debug)]
pub(crate) enum Corruption {
    Zeros(Range<usize>),
    TruncatedAt(usize),
    Missing,
}

/// Whether a file has an intact copy of a direct segment's header.
pub(crate) fn is_direct_segment(file: &[u8]) -> bool {
    let is_copy = |at: usize| file.len() >= at + 28 && file[at..].starts_with(&[3, 0, 0, 0, 8, 0, 0, 0]);
    is_copy(0) || is_copy(BLOCK)
}

/// Whether this is the path of one of the journal's files.
pub(crate) fn is_journal(path: &str) -> bool {
    path.contains("/journal-") || path.contains("/shared-")
}

/// Picks a random file. Each kind of file is about equally likely, however many segments there are.
pub(crate) fn pick_file(files: &FileSystem, dice: &mut Dice) -> Option<String> {
    let kind = dice.pick(&[
        "/journal-",
        "/shared-",
        "/shared-",
        ".log",
        ".log",
        "/state",
        "/notes",
        "",
    ]);
    let is_file =
        |path: &&String| path.matches('/').count() == 2 || !path.starts_with("logs/0") && *path != "logs";
    let paths = files
        .names
        .keys()
        .filter(is_file)
        .filter(|path| path.contains(kind));
    let paths: Vec<String> = paths.cloned().collect();
    (!paths.is_empty()).then(|| dice.pick(&paths))
}

impl Corruption {
    /// Picks a random damage, such as zeros in one block or in a run of blocks. Files are tiny here, so most blocks are too. The
    /// beginning is preferred, because the end of a journal file is often unused.
    pub(crate) fn pick(dice: &mut Dice, length: usize) -> Self {
        let length = dice.pick(&[length, length.min(1600)]);
        let position = dice.index(length.max(1));
        let block = dice.pick(&[128, 128, 512, 1024, 4096]);
        let start = position - position % block;
        let run_start = dice.pick(&[0, start]);
        let blocks = dice.pick(&[2, 2, 3, 5, 16]);
        dice.pick(&[
            Self::Zeros(start..start + block),
            Self::Zeros(start..start + block),
            Self::Zeros(run_start..run_start + blocks * block),
            Self::Zeros(run_start..run_start + blocks * 4096),
            Self::TruncatedAt(position),
            Self::Missing,
        ])
    }

    /// Whether this hits the last commit of a journal file and spares its header. Such damage may look like a torn write.
    pub(crate) fn hits_last_commit(&self, journal: &[u8]) -> bool {
        let Self::Zeros(block) = self else { return false };
        let marker: Vec<u8> = journal[512..520].iter().map(|byte| !byte).collect();
        block.start > 512 && memmem::rfind(journal, &marker).is_none_or(|last| last < block.end)
    }

    /// Damages the file. The cache of the file system must hold no unsynced changes.
    pub(crate) fn apply(&self, files: &mut FileSystem, path: &str) {
        let inode = &mut files.inodes[files.names[path]];
        match self {
            Self::Zeros(block) => {
                let zeros = block.end.min(inode.cached.len()).saturating_sub(block.start);
                inode.write(block.start, &vec![0; zeros]);
            }
            Self::TruncatedAt(length) => inode.cut(*length),
            Self::Missing => files.change(vec![(path.to_owned(), None)]),
        }
        files.sync_all();
    }
}
