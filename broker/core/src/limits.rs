//! The limits of a shard, and the overheads that its memory accounting assumes.

use felix_wire::{IdWindow, KeyFilter};

/// Maximum size of an entry of the ring, in bytes.
pub(crate) const ENTRY_BYTES: u64 = 96;

/// Bytes that a pinned batch costs each cursor: an entry in a queue whose capacity can be twice its length.
pub(crate) const PIN_OVERHEAD: u64 = 2 * ENTRY_BYTES;

/// Bytes that a batch costs the broker in addition to its own: an entry in the ring, whose capacity can be twice its length, and 64
/// bytes for the buffer's reference count and the allocator. Ring and windows count it. So a ring full of tiny batches stays within
/// its budget, and the budget bounds the number of entries.
pub const BATCH_OVERHEAD: u64 = PIN_OVERHEAD + 64;

/// Maximum number of batches that one poll returns. The shard's lock is then held only for 64 clones of a reference.
pub const MAX_BATCHES_PER_POLL: usize = 64;

/// Bytes that a key or prefix of a filter costs in addition to its own: its place in the filter, and its entry in the index.
const PATTERN_OVERHEAD: usize = 384;

/// Bytes of memory that the keys and prefixes of a subscription take. The caller counts them; [`Shard`](crate::Shard) does not.
pub fn filter_bytes(filter: &KeyFilter) -> u64 {
    let patterns = filter.patterns().iter();
    patterns
        .map(|pattern| (pattern.bytes().len() + PATTERN_OVERHEAD) as u64)
        .sum()
}

/// Limits of one shard. The defaults suit a small pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of cursors that are attached at a time. Parked ones do not count.
    pub max_cursors: usize,
    /// Maximum number of subscriptions with a key filter. One record may wake them all.
    pub max_filters: usize,
    /// Maximum number of remembered producers that have no open publisher. The one that left first is forgotten first. Each takes
    /// some 300 bytes, and at most 64 runs of 24 bytes. With the default, a fleet that loses its network for a moment is still
    /// known when it comes back, and takes 5 MB.
    pub max_producers: usize,
    /// Maximum number of acks that wait for the log. At this number, publishers wait.
    pub max_pending_acks: usize,
    /// How many ids of records are remembered. By default none, and records with an id are refused.
    pub id_window: IdWindow,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_cursors: 10_000,
            max_filters: 20_000,
            max_producers: 16_384,
            max_pending_acks: 1 << 16,
            id_window: IdWindow(0),
        }
    }
}
