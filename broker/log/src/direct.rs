//! What a volume knows about *direct segments*, the format of segments for logs with large commits.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use crate::volume::Volume;

/// Each flag is set once, and stays set until the process ends.
#[derive(Debug, Default)]
pub(crate) struct DirectSegments {
    is_wanted: AtomicBool,
    is_allowed: AtomicBool,
    is_direct_io_refused: AtomicBool,
}

impl Volume {
    /// The most memory that a volume's threads hold in aligned buffers for `O_DIRECT`, in bytes.
    pub const DIRECT_BUFFER_BYTES: u64 = 4 << 20;

    /// Whether a log would have begun a direct segment, had that been allowed.
    pub fn wants_direct_segments(&self) -> bool {
        self.disk().direct.is_wanted.load(Relaxed)
    }

    /// Lets logs begin direct segments from now on. Release 0.2.0 cannot read them. Existing ones are read and continued without
    /// this call.
    pub fn allow_direct_segments(&self) {
        self.disk().direct.is_allowed.store(true, Relaxed);
    }

    /// Whether the file system has refused `O_DIRECT`, so that direct segments are written through the page cache.
    pub fn is_direct_io_refused(&self) -> bool {
        self.disk().direct.is_direct_io_refused.load(Relaxed)
    }
}
