//! The id by which newer requests name a topic.

use twox_hash::XxHash3_128;

/// The UUID of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicId(pub i128);

impl TopicId {
    /// Says that the topic has no id, or is given by its name.
    pub const NONE: Self = Self(0);

    /// The id of the stream that was created under this name at this time, in milliseconds since 1970. Clients take a new id for a
    /// new topic, so every release has to compute the same one.
    pub fn of(name: &str, created_at_ms: u64) -> Self {
        let hash = XxHash3_128::oneshot(&[&created_at_ms.to_be_bytes(), name.as_bytes()].concat());
        // The id begins with the bits 01. Kafka reserves small ids, and its tools take one whose Base64 begins with `-` for a flag.
        Self(((hash >> 2) | (1 << 126)).cast_signed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_changes_only_with_the_name_and_the_time() {
        let id = TopicId::of("orders", 1_800_000_000_000);
        assert_eq!(format!("{:x}", id.0), "45f6164f035a77eae30137557cf453d8");
        assert_ne!(id, TopicId::of("orders", 1_800_000_000_001));
        assert_ne!(id, TopicId::of("order", 1_800_000_000_000));
    }
}
