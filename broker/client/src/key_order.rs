//! Decides which of a key's records is the later one if they are in different shards. Gets and tables share it. It is pure.
//!
//! Producers choose the timestamps of records, so those never decide alone.

use felix_wire::{Growths, Nanos, Offset, ShardId};

/// Where and when a record was stored.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Place {
    pub(crate) shard: ShardId,
    pub(crate) offset: Offset,
    /// The append time of its batch.
    pub(crate) stored: Nanos,
    /// The record's own time.
    pub(crate) timestamp: Nanos,
    /// Compaction has put it into a batch with later records, so it may have been stored earlier than `stored` says.
    pub(crate) is_compacted: bool,
}

impl Place {
    /// Whether it is known to be older than a record in another shard. Of two records, neither may be. `path` is
    /// [that of the key](Growths::path_of).
    pub(crate) fn is_before(&self, other: &Self, growths: &Growths, path: &[ShardId]) -> bool {
        if other.is_below_cut_of(self.shard, growths) {
            return false;
        }
        self.is_below_cut_of(other.shard, growths)
            || self.was_stored_before(other)
            || (other.is_compacted && !other.was_stored_before(self) && self.has_moved_to(other, path))
    }

    fn was_stored_before(&self, other: &Self) -> bool {
        self.stored < other.stored && !other.is_compacted
    }

    /// Whether a growth has moved the key from this record's shard to the other's, and the timestamps agree with that order.
    fn has_moved_to(&self, other: &Self, path: &[ShardId]) -> bool {
        // A path may pass a shard twice.
        let mut from_other = path.iter().skip_while(|shard| **shard != other.shard);
        from_other.any(|shard| *shard == self.shard) && self.timestamp < other.timestamp
    }

    /// Whether a growth has added `shard` after this record was stored.
    pub(crate) fn is_below_cut_of(&self, shard: ShardId, growths: &Growths) -> bool {
        let mut ancestors = growths.ancestors(shard);
        ancestors.any(|parent| parent.shard == self.shard && parent.cut.is_some_and(|cut| self.offset < cut))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use felix_wire::Growth;

    use super::*;

    /// A record whose offset is its time.
    pub(crate) const fn exact(shard: u32, time: u64) -> Place {
        Place {
            shard: ShardId(shard),
            offset: Offset(time),
            stored: Nanos(time),
            timestamp: Nanos(time),
            is_compacted: false,
        }
    }

    pub(crate) const fn compacted(shard: u32, time: u64) -> Place {
        Place {
            is_compacted: true,
            ..exact(shard, time)
        }
    }

    fn order(one: Place, other: Place, growths: &Growths) -> [bool; 2] {
        [
            one.is_before(&other, growths, &[]),
            other.is_before(&one, growths, &[]),
        ]
    }

    #[test]
    fn only_an_exact_time_proves_that_a_record_is_the_later_one() {
        let growths = Growths::default();
        assert_eq!(order(exact(0, 1), exact(1, 2), &growths), [true, false]);
        assert_eq!(order(compacted(0, 1), exact(1, 2), &growths), [true, false]);
        assert_eq!(order(exact(0, 1), compacted(1, 2), &growths), [false, false]);
        assert_eq!(order(exact(0, 2), exact(1, 2), &growths), [false, false]);
    }

    #[test]
    fn compacted_records_have_the_order_of_their_keys_path_if_nothing_contradicts_it() {
        let (growths, path) = (Growths::default(), [ShardId(2), ShardId(0)]);
        let order = |one: Place, other: Place| {
            [
                one.is_before(&other, &growths, &path),
                other.is_before(&one, &growths, &path),
            ]
        };
        assert_eq!(order(compacted(0, 1), compacted(2, 2)), [true, false]);
        assert_eq!(order(compacted(0, 3), compacted(2, 2)), [false, false]);
        assert_eq!(order(compacted(0, 2), compacted(2, 2)), [false, false]);
        assert_eq!(order(compacted(1, 1), compacted(2, 2)), [false, false]);
        let backdated = Place {
            timestamp: Nanos(1),
            ..exact(0, 3)
        };
        assert_eq!(order(backdated, compacted(2, 2)), [false, true]);
    }

    #[test]
    fn a_cut_orders_the_records_below_it_whatever_their_times() {
        let cuts = vec![Some(Offset(10))];
        let growths = Growths(vec![Growth { from: 1, to: 2, cuts }]);
        assert_eq!(order(exact(0, 9), compacted(1, 2), &growths), [true, false]);
        assert_eq!(order(exact(0, 10), exact(1, 2), &growths), [false, true]);
    }
}
