//! Tells the replay of a stream from consumers that catch up with its publishers. Those would lose records to retention if they waited.

/// A stream is replayed while this many bytes are read for each one that is published. So that many consumers can still keep up.
const READ_PER_PUBLISHED: i64 = 64;
/// Bounds how long former reads and batches count.
const MAX_SURPLUS: i64 = 256 << 20;

/// Compares the bytes that are read from a stream with those that are published to it.
#[derive(Debug, Default)]
pub(super) struct ReplayDetector {
    /// The bytes that were read beyond [`READ_PER_PUBLISHED`].
    surplus: i64,
}

impl ReplayDetector {
    pub(super) const fn is_replay(&self) -> bool {
        self.surplus > 0
    }

    pub(super) fn record_read(&mut self, bytes: u64) {
        self.surplus = MAX_SURPLUS.min(self.surplus + bytes.cast_signed());
    }

    pub(super) fn record_batch(&mut self, bytes: u64) {
        self.surplus = (-MAX_SURPLUS).max(self.surplus - bytes.cast_signed() * READ_PER_PUBLISHED);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replay_ends_and_begins_soon_whatever_came_before() {
        let mut detector = ReplayDetector::default();
        detector.record_read(1 << 40);
        assert!(detector.is_replay());
        detector.record_batch(4 << 20);
        assert!(!detector.is_replay());
        detector.record_batch(1 << 40);
        detector.record_read(257 << 20);
        assert!(detector.is_replay());
    }
}
