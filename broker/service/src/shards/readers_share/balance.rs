//! Tells the replay of a stream from consumers that catch up with its publishers. Those would lose records to retention if they waited.

/// A stream is replayed while this many bytes are read for each one that is published. So that many consumers can still keep up.
const READ_PER_PUBLISHED: i64 = 64;
/// Bounds how long former reads and batches count.
const MAX_SURPLUS: i64 = 256 << 20;

/// The reads of a stream's logs against its batches.
#[derive(Debug, Default)]
pub(super) struct Balance {
    /// The bytes that were read beyond [`READ_PER_PUBLISHED`].
    surplus: i64,
}

impl Balance {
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
        let mut balance = Balance::default();
        balance.record_read(1 << 40);
        assert!(balance.is_replay());
        balance.record_batch(4 << 20);
        assert!(!balance.is_replay());
        balance.record_batch(1 << 40);
        balance.record_read(257 << 20);
        assert!(balance.is_replay());
    }
}
