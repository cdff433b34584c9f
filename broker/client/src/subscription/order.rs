//! Decides which shards of a grown stream may deliver. It is pure.
//!
//! A key's earlier records are in the ancestors of its shard, below their cuts. So a shard waits until those have been yielded.

use std::collections::BTreeSet;

use felix_wire::{Offset, Parent, ShardId};

use crate::layout::Layout;
use crate::position::ShardPosition;

/// The ancestors for which `shard` still waits, from its parent on. `position` tells how far a shard has been yielded.
///
/// A named subscription has no position in a shard that it could not open. It then relies on a later shard that `has_passed_cuts`.
pub(super) fn awaited_ancestors(
    layout: &Layout,
    shard: ShardId,
    position: impl Fn(ShardId) -> Option<ShardPosition>,
    has_passed_cuts: impl Fn(ShardId) -> bool,
) -> impl Iterator<Item = Parent> {
    let mut was_passed = has_passed_cuts(shard);
    layout.growths.ancestors(shard).filter(move |parent| {
        let is_passed = position(parent.shard).map_or(was_passed, |at| has_reached(layout, at, parent.cut));
        was_passed |= has_passed_cuts(parent.shard);
        !is_passed
    })
}

pub(super) fn has_reached(layout: &Layout, position: ShardPosition, cut: Option<Offset>) -> bool {
    position.incarnation == layout.metadata.incarnation && cut.is_some_and(|cut| position.next >= cut)
}

/// The offset from which `shard` has no records of the keys that are now in `key_shards`. `None` while it may get more of them.
pub(super) fn last_cut(layout: &Layout, key_shards: &BTreeSet<ShardId>, shard: ShardId) -> Option<Offset> {
    if key_shards.contains(&shard) {
        return None;
    }
    let mut last = None;
    for ancestor in key_shards
        .iter()
        .flat_map(|added| layout.growths.ancestors(*added))
    {
        if ancestor.shard == shard {
            last = last.max(Some(ancestor.cut?));
        }
    }
    last
}

#[cfg(test)]
mod tests {
    use felix_wire::{Growth, Incarnation, Metadata, Partitioner, StreamClass, StreamName, shard_of_key};
    use proptest::prelude::*;

    use super::*;

    /// Each shard's records, as a key and a number that rises.
    type Logs = Vec<Vec<(u8, usize)>>;

    /// A stream that begins with one shard. In each phase it grows by a factor, and then gets records with these keys.
    fn stream(phases: &[(u32, Vec<u8>)]) -> (Layout, Logs) {
        let metadata = Metadata {
            stream: StreamName::new("orders").unwrap(),
            incarnation: Incarnation(1),
            class: StreamClass::Durable,
            shards: 1,
        };
        let mut layout = Layout::new(metadata, Partitioner::Felix);
        let mut logs: Logs = vec![Vec::new()];
        let mut numbers = 1..;
        for (factor, keys) in phases {
            let from = layout.shards();
            let to = from * factor;
            let cuts = logs.iter().map(|log| Some(Offset(log.len() as u64))).collect();
            layout.growths.0.push(Growth { from, to, cuts });
            layout.metadata.shards = to;
            logs.resize(to as usize, Vec::new());
            for (key, number) in keys.iter().zip(&mut numbers) {
                logs[shard_of_key(&[*key], to).0 as usize].push((*key, number));
            }
        }
        (layout, logs)
    }

    fn may_deliver(layout: &Layout, shard: usize, next: &[usize]) -> bool {
        let position = |shard: ShardId| {
            Some(ShardPosition::new(
                Incarnation(1),
                Offset(next[shard.0 as usize] as u64),
            ))
        };
        awaited_ancestors(layout, ShardId(shard as u32), position, |_| false).count() == 0
    }

    proptest! {
        #[test]
        fn all_records_are_read_and_each_key_is_in_order(
            phases in prop::collection::vec((2..4_u32, prop::collection::vec(0..8_u8, 0..12)), 1..5),
            choices in prop::collection::vec(any::<prop::sample::Index>(), 48),
        ) {
            let (layout, logs) = stream(&phases);
            let mut next = vec![0; logs.len()];
            let mut last = [0; 8];
            for choice in &choices[..logs.concat().len()] {
                let is_ready = |shard: &usize| next[*shard] < logs[*shard].len() && may_deliver(&layout, *shard, &next);
                let ready: Vec<_> = (0..logs.len()).filter(is_ready).collect();
                prop_assert!(!ready.is_empty());
                let shard = *choice.get(&ready);
                let (key, number) = logs[shard][next[shard]];
                next[shard] += 1;
                prop_assert!(std::mem::replace(&mut last[key as usize], number) < number);
            }
        }
    }

    #[test]
    fn an_unknown_cut_and_one_of_another_incarnation_are_not_reached() {
        let (mut layout, _) = stream(&[(2, Vec::new())]);
        assert!(may_deliver(&layout, 1, &[9, 0]));
        let mut restored = layout.clone();
        restored.metadata.incarnation = Incarnation(2);
        assert!(!may_deliver(&restored, 1, &[9, 0]));
        layout.growths.0[0].cuts[0] = None;
        assert!(!may_deliver(&layout, 1, &[9, 0]));
        assert!(may_deliver(&layout, 0, &[9, 0]));
    }

    #[test]
    fn a_stored_passage_stands_in_only_for_the_unknown_positions_of_earlier_shards() {
        let (layout, _) = stream(&[(2, (0..8).collect()), (2, Vec::new())]);
        let awaited = |passed, position| {
            let ancestors = awaited_ancestors(&layout, ShardId(3), |_| position, |shard| shard.0 == passed);
            Vec::from_iter(ancestors.map(|parent| parent.shard.0))
        };
        assert_eq!(awaited(2, None), [1, 0]);
        assert_eq!(awaited(1, None), [1]);
        assert!(awaited(3, None).is_empty());
        assert_eq!(
            awaited(3, Some(ShardPosition::new(Incarnation(1), Offset::ZERO))),
            [1]
        );
    }

    #[test]
    fn a_filter_needs_a_shard_until_its_last_key_has_left() {
        let (mut layout, _) = stream(&[(2, Vec::new()), (2, Vec::new())]);
        let of_first =
            |layout: &Layout, shards: [u32; 2]| last_cut(layout, &shards.map(ShardId).into(), ShardId(0));
        for second_cut in [None, Some(Offset(7))] {
            layout.growths.0[1].cuts[0] = second_cut;
            assert_eq!(of_first(&layout, [1, 3]), Some(Offset::ZERO));
            assert_eq!(of_first(&layout, [2, 3]), second_cut);
            assert_eq!(of_first(&layout, [0, 1]), None);
        }
    }
}
