//! The growths of one live stream.

use felix_catalogue::StreamEntry;
use felix_wire::{Growth, Growths, Offset, ShardId, StreamClass};
use tokio::sync::watch;

use super::Stream;

impl Stream {
    /// Its growths with their cuts, the oldest first.
    pub fn all_growths(&self) -> Growths {
        self.growths().all()
    }

    /// The number of shards of the next incarnation, if this is a memory stream that a growth has ended.
    pub fn shards_of_successor(&self) -> Option<u32> {
        self.shards_of_successor.get().copied()
    }

    /// Whether `entry`, which has another incarnation, is this memory stream after a growth.
    pub(super) fn is_outgrown_by(&self, entry: &StreamEntry) -> bool {
        let shards = self.spec().shards;
        let is_memory = self.class() == StreamClass::Memory && !entry.spec.class.has_logs();
        is_memory && entry.growths.iter().any(|growth| growth.from == shards)
    }

    /// Only shard 0 takes the groups, because the other shards ask it.
    pub(super) fn hand_over_to(&self, successor: &Self) {
        self.shards_of_successor.get_or_init(|| successor.shard_count());
        let first = |stream: &Self| stream.location(ShardId(0))?.shard;
        if let Some((former, next)) = first(self).zip(first(successor)) {
            next.inherit_groups(&former);
        }
    }
}

/// The growths as of the last catalogue that was applied.
#[derive(Default)]
pub(crate) struct LiveGrowths(watch::Sender<Growths>);

impl LiveGrowths {
    pub(super) fn follow(&self, entry: &StreamEntry) {
        let growths = entry.growths.iter().map(|growth| Growth {
            from: growth.from.into(),
            to: growth.to.into(),
            cuts: growth.cuts.iter().map(|cut| cut.map(Offset)).collect(),
        });
        let growths = Growths(growths.collect());
        if *self.0.borrow() != growths {
            self.0.send_replace(growths);
        }
    }

    /// All growths, the oldest first.
    pub(crate) fn all(&self) -> Growths {
        self.0.borrow().clone()
    }

    /// The number of shards after the last growth; `None` if there was none.
    pub(crate) fn last_count(&self) -> Option<u32> {
        self.0.borrow().0.last().map(|growth| growth.to)
    }

    pub(crate) fn has_parent(&self, shard: ShardId) -> bool {
        self.0.borrow().parent(shard).is_some()
    }

    /// Whether a growth has cut the shard at this offset.
    pub(crate) fn is_cut(&self, shard: ShardId, offset: Offset) -> bool {
        let has_cut = |growth: &Growth| growth.cuts.get(shard.0 as usize) == Some(&Some(offset));
        self.0.borrow().0.iter().any(has_cut)
    }

    /// Waits until the shard [takes records](Growths::takes_records).
    pub(crate) async fn until_writable(&self, shard: ShardId) {
        let mut growths = self.0.subscribe();
        // This fails only without a sender.
        growths
            .wait_for(|growths| growths.takes_records(shard))
            .await
            .ok();
    }
}
