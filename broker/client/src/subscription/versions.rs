//! The versions of keys, which follow from how far a [`Subscription`] has yielded their shards.

use std::sync::Arc;

use felix_wire::{Offset, ShardId, Version};

use super::Subscription;
use super::opening::SubscribeParams;
use super::order::awaited_ancestors;
use super::reader::ShardReader;
use crate::layout::Layout;
use crate::position::{Position, ShardPosition};
use crate::record::Received;

/// The positions of a subscription at one moment. Tables and the Python package keep them next to the records that they have taken.
#[doc(hidden)]
#[derive(Clone)]
pub struct Versions {
    params: Arc<SubscribeParams>,
    /// The shards that are read, in their order.
    positions: Vec<(ShardId, Option<ShardPosition>)>,
}

impl Subscription {
    /// The version with which a key is [published](crate::Publisher::send_if_unchanged) only if it has no record beyond those that were
    /// yielded. Gaps count as yielded, and so does all that lies before the start.
    ///
    /// `None` if this subscription does not read the key.
    pub fn version(&self, key: impl AsRef<[u8]>) -> Option<Version> {
        version_of(&self.params, key.as_ref(), |shard| {
            self.reader(shard).map(ShardReader::position)
        })
    }

    /// The versions of all keys at this moment.
    #[doc(hidden)]
    pub fn versions(&self) -> Versions {
        let mut versions = Versions {
            params: self.params.clone(),
            positions: Vec::new(),
        };
        versions.update(self);
        versions
    }
}

impl Versions {
    /// Like [`Subscription::versions`], without an allocation.
    pub fn update(&mut self, subscription: &Subscription) {
        if !Arc::ptr_eq(&self.params, &subscription.params) {
            self.params = subscription.params.clone();
        }
        self.positions.clear();
        let readers = subscription.shards.iter();
        self.positions
            .extend(readers.map(|reader| (reader.shard, reader.position())));
    }

    /// See [`Subscription::version`].
    pub fn of(&self, key: &[u8]) -> Option<Version> {
        version_of(&self.params, key, |shard| self.in_shard(shard))
    }

    pub(crate) fn layout(&self) -> &Layout {
        &self.params.layout
    }

    /// See [`Subscription::position`].
    pub(crate) fn position(&self) -> Position {
        let positions = (0..self.params.layout.shards()).map(|shard| self.in_shard(ShardId(shard)).flatten());
        Position::new(positions.map(|position| position.unwrap_or_else(|| self.params.beginning())))
    }

    /// Moves the position in the record's shard right behind it.
    pub(crate) fn pass(&mut self, record: &Received) {
        if let Some((_, Some(position))) = self
            .positions
            .iter_mut()
            .find(|(shard, _)| shard.0 == record.shard)
        {
            position.next = Offset(record.offset).plus(1);
        }
    }

    /// Whether all shards have reached the `ends` that another subscription has found. `None` if one is in another incarnation.
    pub(crate) fn have_reached(&self, ends: &Self) -> Option<bool> {
        let mut have_reached = true;
        for (shard, end) in &ends.positions {
            let end = (*end)?;
            let position = self.in_shard(*shard).flatten();
            if position.is_some_and(|position| position.incarnation != end.incarnation) {
                return None;
            }
            have_reached &=
                position.map_or(Offset::ZERO, |position| position.next) >= end.next.max(end.cutoff);
        }
        // A growth may have moved keys away from the shards that are read.
        let shards = |versions: &Self| versions.params.layout.shards();
        Some(have_reached && shards(self) >= shards(ends))
    }

    fn in_shard(&self, shard: ShardId) -> Option<ReadPosition> {
        let index = self.positions.binary_search_by_key(&shard, |(shard, _)| *shard);
        Some(self.positions[index.ok()?].1)
    }
}

impl std::fmt::Debug for Versions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(&self.positions).finish()
    }
}

/// The position in a shard that is read; `None` until it has been open.
type ReadPosition = Option<ShardPosition>;

fn version_of(
    params: &SubscribeParams,
    key: &[u8],
    position: impl Fn(ShardId) -> Option<ReadPosition>,
) -> Option<Version> {
    let layout = &params.layout;
    let is_left_out = params
        .filter
        .as_ref()
        .is_some_and(|filter| !filter.matches(Some(key)));
    if is_left_out {
        return None;
    }
    let mut shard = layout.partitioner.shard_of_key(key, layout.shards());
    if params.only_shard.is_none() {
        // An ancestor may still have unread records of the key. Its version is refused as expired.
        let has_passed_cuts = |shard| {
            params
                .named
                .as_ref()
                .is_some_and(|named| named.has_passed_cuts(shard))
        };
        let awaited =
            awaited_ancestors(layout, shard, |shard| position(shard).flatten(), has_passed_cuts).last();
        shard = awaited.map_or(shard, |parent| parent.shard);
    }
    let position = position(shard)?.unwrap_or_else(|| params.beginning());
    Some(Version {
        incarnation: position.incarnation,
        shard,
        offset: position.next,
    })
}
