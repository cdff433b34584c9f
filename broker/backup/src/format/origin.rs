//! How a restored stream remembers its backup: in the second half of its incarnation.
//!
//! A restore only reads its store. The incarnation is stored anyway, and its
//! first 64 bits are enough to tell it from others.

use jiff::Timestamp;
use twox_hash::XxHash64;

use super::manifest::Entry;

/// The second half of the incarnation of a stream that is restored as `origin` was at this time. It has the first 32 bits of the
/// origin's incarnation, and 32 bits that tell this backup from the origin's others.
pub(crate) fn tag(origin: &Entry, time: Timestamp) -> u64 {
    let stream = origin.incarnation.get(..8);
    let stream = stream.and_then(|digits| u64::from_str_radix(digits, 16).ok());
    let backup = format!("{} {}", origin.incarnation, time.as_nanosecond());
    (stream.unwrap_or(0) << 32) | (XxHash64::oneshot(0, backup.as_bytes()) >> 32)
}

/// Whether the stream with this incarnation was restored from any backup of `origin`.
pub(crate) fn is_from(incarnation: &str, origin: &Entry) -> bool {
    let named = incarnation.get(16..24);
    incarnation != origin.incarnation && named.is_some_and(|digits| origin.incarnation.starts_with(digits))
}

/// Whether the stream with this incarnation was restored with all records and positions of `newest`, while that was its origin's newest backup.
pub(crate) fn continues(incarnation: &str, newest: &Entry) -> bool {
    is_from(incarnation, newest) && has_tag(incarnation, tag(newest, newest.time))
}

/// Whether this is the second half of the incarnation.
pub(crate) fn has_tag(incarnation: &str, tag: u64) -> bool {
    incarnation.ends_with(&format!("{tag:016x}"))
}
