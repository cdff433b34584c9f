//! Tells which letters an ordered group cannot take back, because a growth has moved their keys. It is pure.
//!
//! A group keeps the order in each shard by itself. A job in the key's former shard would run beside its jobs in the new one.

use std::time::Duration;

use felix_admin::{GroupKind, Growth, Partitioner, Stream};
use felix_wire::{ShardId, shard_of_key};

use crate::letter::DeadLetter;

/// Kafka's producers learn of added partitions after this time at the latest, with the default of `metadata.max.age.ms`.
const METADATA_MAX_AGE: Duration = Duration::from_secs(300);

/// Whether the group may now get the letter's key from another shard than that of its record.
pub(crate) fn has_moved(letter: &DeadLetter, stream: &Stream, kind: GroupKind) -> bool {
    let Some(key) = letter.record.key.as_ref().filter(|_| kind == GroupKind::Ordered) else {
        return false;
    };
    let origin = &letter.origin;
    if stream.spec.partitioner == Partitioner::Felix {
        return !stream.growths.is_empty() && shard_of_key(key, stream.spec.shards) != ShardId(origin.shard);
    }
    // Each of Kafka's producers has its own hash, so any key from before a cut may have moved.
    let precedes = |growth: &Growth| {
        // A growth that is no multiple has no cuts, so only the record's time tells.
        if growth.cuts.is_empty() {
            let known_at = Duration::from_millis(growth.at_ms) + METADATA_MAX_AGE;
            return origin.shard < growth.from && Duration::from_nanos(letter.record.timestamp.0) < known_at;
        }
        let cut = growth.cuts.get(origin.shard as usize);
        cut.is_some_and(|cut| cut.is_none_or(|cut| origin.offset < cut))
    };
    stream.growths.iter().any(precedes)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    /// A stream that has grown from one shard to two, at offset 10.
    fn grown(partitioner: Partitioner) -> Stream {
        let mut stream: Stream = Stream::default();
        stream.spec.shards = 2;
        stream.spec.partitioner = partitioner;
        stream.growths.push(Growth {
            from: 1,
            to: 2,
            cuts: vec![Some(10)],
            ..Growth::default()
        });
        stream
    }

    /// The letter of a record in shard 0, whose key Felix's partitioner now sends to `shard`.
    fn letter(offset: u64, shard: u32) -> DeadLetter {
        let mut keys = (0..=u8::MAX).map(|byte| Bytes::from(vec![byte]));
        let mut letter = DeadLetter::at(0, 0);
        letter.origin.offset = offset;
        letter.record.key = keys.find(|key| shard_of_key(key, 2) == ShardId(shard));
        letter
    }

    #[test]
    fn only_an_ordered_group_minds_a_key_that_has_moved() {
        let stream = grown(Partitioner::Felix);
        assert!(has_moved(&letter(3, 1), &stream, GroupKind::Ordered));
        assert!(!has_moved(&letter(3, 1), &stream, GroupKind::Shared));
        assert!(!has_moved(&letter(3, 0), &stream, GroupKind::Ordered));
        assert!(!has_moved(&DeadLetter::at(0, 0), &stream, GroupKind::Ordered));
    }

    #[test]
    fn with_kafkas_partitioner_any_key_before_the_cut_may_have_moved() {
        let mut stream = grown(Partitioner::Kafka);
        assert!(has_moved(&letter(9, 0), &stream, GroupKind::Ordered));
        assert!(!has_moved(&letter(10, 1), &stream, GroupKind::Ordered));
        stream.growths[0].cuts[0] = None;
        assert!(has_moved(&letter(10, 1), &stream, GroupKind::Ordered));
    }

    #[test]
    fn without_cuts_any_key_from_before_the_growth_may_have_moved() {
        let mut stream = grown(Partitioner::Kafka);
        stream.growths[0].cuts.clear();
        stream.growths[0].at_ms = 1_000_000;
        for (shard, seconds, may_have_moved) in [
            (0, 999, true),
            (0, 1299, true),
            (0, 1300, false),
            (1, 1001, false),
        ] {
            let mut letter = letter(0, 0);
            letter.origin.shard = shard;
            letter.record.timestamp.0 = seconds * 1_000_000_000;
            assert_eq!(
                has_moved(&letter, &stream, GroupKind::Ordered),
                may_have_moved,
                "{seconds}"
            );
        }
    }
}
