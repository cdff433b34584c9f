//! The limits of a shard, and the overheads that its memory accounting assumes.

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

/// Limits of one shard. The defaults suit a small pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of cursors that are attached at a time.
    pub max_cursors: usize,
    /// Maximum number of remembered producers that have no open publisher. The one that left first is forgotten first. Each takes
    /// some 300 bytes, and at most 64 runs of 24 bytes. With the default, a fleet that loses its network for a moment is still
    /// known when it comes back, and takes 5 MB.
    pub max_producers: usize,
    /// Maximum number of acks that wait for the log. At this number, publishers wait.
    pub max_pending_acks: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_cursors: 10_000,
            max_producers: 16_384,
            max_pending_acks: 1 << 16,
        }
    }
}
