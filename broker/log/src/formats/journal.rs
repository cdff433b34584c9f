//! The names of the journal's files, and the format of such a file.

pub(crate) mod entry;
pub(crate) mod header;
pub(crate) mod read;

/// The two files that commits alternate between.
pub(crate) const FILES: [&str; 2] = ["journal-0", "journal-1"];
/// The prefix of files with entries that could not be written to their segments. The next start tries again.
pub(crate) const KEPT: &str = "journal-kept-";
/// Maximum length of a journal file. No more than this is read.
pub(crate) const MAX_LEN: u64 = 64 << 20;

pub(crate) fn is_journal(name: &str) -> bool {
    FILES.contains(&name) || name.starts_with(KEPT)
}
