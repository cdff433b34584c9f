//! Decides when a run lists all objects of a shard, and what it assumes of those that it does not list.

use jiff::Timestamp;

use crate::format::{manifest::Shard, object::Object};

const SECONDS_PER_DAY: i64 = 86_400;

/// Whether the run at `now` is the first of its day, in UTC, to back up a stream that was last backed up at `previous`.
pub(crate) fn is_due(previous: Timestamp, now: Timestamp) -> bool {
    previous.as_second().div_euclid(SECONDS_PER_DAY) != now.as_second().div_euclid(SECONDS_PER_DAY)
}

/// Stands for all objects of the last backup. Its size is an estimate of what they have from `first` on.
pub(crate) fn as_one_object(previous: &Shard, first: u64) -> Object {
    let all = previous.end.saturating_sub(previous.first).max(1);
    let left = previous.end.saturating_sub(first).min(all);
    let bytes = (u128::from(previous.bytes) * u128::from(left)).div_ceil(all.into());
    Object {
        offsets: 0..previous.end,
        is_gap: false,
        bytes: bytes as u64,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_run_of_each_day_lists_all() {
        let due = |previous: &str, now: &str| is_due(previous.parse().unwrap(), now.parse().unwrap());
        assert!(!due("2026-05-04T00:00Z", "2026-05-04T23:59Z"));
        assert!(due("2026-05-04T23:59Z", "2026-05-05T00:00Z"));
        assert!(due("2026-05-05T12:00Z", "2026-05-04T12:00Z"));
    }

    #[test]
    fn the_size_shrinks_with_the_offsets_that_retention_has_left() {
        let previous = Shard {
            first: 100,
            end: 200,
            bytes: 50,
            ..Shard::default()
        };
        let sizes = [0, 100, 150, 199, 200, 300].map(|first| as_one_object(&previous, first).bytes);
        assert_eq!(sizes, [50, 50, 25, 1, 0, 0]);
        assert_eq!(as_one_object(&Shard::default(), 0).bytes, 0);
    }
}
