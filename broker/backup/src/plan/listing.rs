//! Decides what a run assumes of the objects that it does not list.

use crate::format::{manifest::Shard, object::Object};

/// One object that stands for all objects of the last backup. Its size is an estimate of what they have from `first` on.
pub(crate) fn as_one_object(previous: &Shard, first: u64) -> Object {
    let all = previous.end.saturating_sub(previous.first).max(1);
    let left = previous.end.saturating_sub(first).min(all);
    let bytes = (u128::from(previous.bytes) * u128::from(left)).div_ceil(all.into());
    Object {
        offsets: 0..previous.end,
        is_gap: false,
        is_compressed: false,
        bytes: bytes as u64,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
