//! The methods of a [`Volume`] that allow direct segments, and report on them.

use std::sync::atomic::Ordering::Relaxed;

use super::Volume;
use crate::files::disk::direct;

impl Volume {
    /// The most memory that a volume's threads hold in aligned buffers for `O_DIRECT`, in bytes.
    pub const DIRECT_BUFFER_BYTES: u64 = direct::MAX_BUFFER_BYTES;

    /// Whether the threads hold those buffers. They also need them for a direct segment that an earlier process has begun.
    pub fn has_direct_buffers(&self) -> bool {
        self.disk().direct.has_buffers.load(Relaxed)
    }

    /// Whether a log would have begun a direct segment, had that been allowed.
    pub fn wants_direct_segments(&self) -> bool {
        self.disk().direct.is_wanted.load(Relaxed)
    }

    /// Lets logs begin direct segments from now on. Existing ones are read and continued without this call.
    pub fn allow_direct_segments(&self) {
        self.disk().direct.is_allowed.store(true, Relaxed);
    }

    /// How many direct segments this process has begun: in new files, and in recycled ones.
    pub fn direct_segments_begun(&self) -> (u64, u64) {
        let direct = &self.disk().direct;
        (
            direct.begun_new.load(Relaxed),
            direct.begun_recycled.load(Relaxed),
        )
    }

    /// Whether the file system has refused `O_DIRECT`, so that direct segments are written through the page cache.
    pub fn is_direct_io_refused(&self) -> bool {
        self.disk().direct.is_direct_io_refused.load(Relaxed)
    }
}
