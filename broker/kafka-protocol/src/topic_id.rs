//! The id by which newer requests name a topic.

use twox_hash::XxHash3_128;

/// The bits of an id that have the time of the topic's creation. The others are a hash of its name.
const TIME_BITS: i128 = (1 << 48) - 1;

/// The UUID of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicId(pub i128);

impl TopicId {
    /// Says that the topic has no id, or is given by its name.
    pub const NONE: Self = Self(0);

    /// The id of the stream that was created under this name at this time, in milliseconds since 1970. Clients take a new id for a
    /// new topic, so every release has to compute the same one.
    pub fn of(name: &str, created_at_ms: u64) -> Self {
        let hash = XxHash3_128::oneshot(name.as_bytes());
        // The id begins with the bits 01. Kafka reserves small ids, and its tools take one whose Base64 begins with `-` for a flag.
        let hash = ((hash >> 2) | (1 << 126)).cast_signed();
        Self((hash & !TIME_BITS) | (i128::from(created_at_ms) & TIME_BITS))
    }

    /// The *name id*, which stays the same when the topic is created again.
    #[must_use]
    pub const fn name_id(self) -> Self {
        Self(self.0 & !TIME_BITS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_changes_only_with_the_name_and_the_time() {
        let id = TopicId::of("orders", 1_800_000_000_000);
        assert_eq!(format!("{:x}", id.0), "6d1f97c9e2c0905474c101a3185c5000");
        assert_ne!(id, TopicId::of("orders", 1_800_000_000_001));
        assert_eq!(id.name_id(), TopicId::of("orders", 1_900_000_000_000).name_id());
        assert_ne!(id.name_id(), TopicId::of("order", 1_800_000_000_000).name_id());
    }
}
