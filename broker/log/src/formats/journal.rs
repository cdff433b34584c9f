//! The formats of the journal: the header and the entries that all its files have, and the files that releases up to 0.7.0 wrote.

pub(crate) mod entry;
pub(crate) mod header;
pub(crate) mod read;

use crate::formats::shared::name::FileName;

/// The two files that the commits of those releases alternated between.
pub(crate) const FILES: [&str; 2] = ["journal-0", "journal-1"];
/// The prefix of files with entries that could not be written to their segments. The next start tries again.
pub(crate) const KEPT: &str = "journal-kept-";
/// Maximum length of such a file. No more than this is read.
pub(crate) const MAX_LEN: u64 = 64 << 20;

/// Whether this is a file that a start has to replay into the segments.
pub(crate) fn is_replayed(name: &str) -> bool {
    FILES.contains(&name) || (name.starts_with(KEPT) && FileName::parse(name).is_none())
}
