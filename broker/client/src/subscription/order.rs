//! Decides which shards of a grown stream may deliver. It is pure.
//!
//! A key's earlier records are in the ancestors of its shard, below their cuts. So a shard waits until those have been yielded.

use felix_wire::{Parent, ShardId};

use crate::layout::Layout;
use crate::position::ShardPosition;

/// The ancestors for which `shard` still waits. `position` tells how far a shard has been yielded.
pub(super) fn awaited_ancestors(
    layout: &Layout,
    shard: ShardId,
    position: impl Fn(ShardId) -> Option<ShardPosition>,
) -> impl Iterator<Item = Parent> {
    layout.growths.ancestors(shard).filter(move |parent| {
        let (Some(position), Some(cut)) = (position(parent.shard), parent.cut) else {
            return true;
        };
        position.incarnation != layout.metadata.incarnation || position.next < cut
    })
}

#[cfg(test)]
mod tests {
    use felix_wire::{
        Growth, Incarnation, Metadata, Offset, Partitioner, StreamClass, StreamName, shard_of_key,
    };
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
        awaited_ancestors(layout, ShardId(shard as u32), position).count() == 0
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
}
