//! The keys and prefixes of a subscription: how they are set and checked, and which shards they need.

use std::collections::BTreeSet;

use bytes::Bytes;
use felix_wire::{FilterError, KeyFilter, KeyPattern, Offset, Partitioner, ShardId, shard_of_key};

use super::{SubscribeBuilder, opening::SubscribeParams, order};
use crate::cursor::Cursor;
use crate::error::SubscribeError;
use crate::position::ShardPosition;

impl SubscribeBuilder {
    /// Delivers only the records with this key. Further calls of this method and of [`prefix`](Self::prefix) add to the filter,
    /// which has at most 64 keys and prefixes of 2 KiB in all. The broker filters, and records without a key match nothing. The
    /// number of lost records in a gap is an upper limit, because it includes other keys.
    ///
    /// A filter without prefixes reads only the shards that have or had its keys, unless the stream has Kafka's partitioner.
    /// A [named](Self::name) subscription takes no filter.
    #[must_use]
    pub fn key(mut self, key: impl AsRef<[u8]>) -> Self {
        let key = Bytes::copy_from_slice(key.as_ref());
        self.patterns.push(KeyPattern::Key(key));
        self
    }

    /// Delivers only the records whose key begins with these bytes; see [`key`](Self::key). `*` is an ordinary byte.
    #[must_use]
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        let prefix = Bytes::copy_from_slice(prefix.as_ref());
        self.patterns.push(KeyPattern::Prefix(prefix));
        self
    }

    pub(super) fn checked_filter(&self) -> Result<Option<KeyFilter>, FilterError> {
        match (&self.patterns[..], &self.name) {
            ([], _) => Ok(None),
            (_, Some(_)) => Err(FilterError::NotAllowed),
            (patterns, None) => KeyFilter::new(patterns.iter().cloned()).map(Some),
        }
    }
}

/// The shards that get the filter's keys now; `None` if any shard may get a matching record.
pub(super) fn shards_of_keys(params: &SubscribeParams) -> Option<BTreeSet<ShardId>> {
    let layout = &params.layout;
    let keys = params.filter.as_ref()?.patterns();
    if layout.partitioner != Partitioner::Felix || keys.iter().any(KeyPattern::is_prefix) {
        return None;
    }
    let shards = keys.iter().map(|key| shard_of_key(key.bytes(), layout.shards()));
    Some(shards.collect())
}

/// See [`order::last_cut`]. A shard that the program has chosen stays open.
pub(super) fn last_cut(params: &SubscribeParams, shard: ShardId) -> Option<Offset> {
    if params.only_shard.is_some() || !params.layout.has_grown() {
        return None;
    }
    order::last_cut(&params.layout, &shards_of_keys(params)?, shard)
}

/// The end of a shard that the filter's keys have left. It is known without the shard's leader.
pub(super) fn at_last_cut(params: &SubscribeParams, shard: ShardId) -> Option<Cursor> {
    let cut = last_cut(params, shard)?;
    Some(Cursor::at(ShardPosition::new(params.incarnation, cut)))
}

/// The shards to read, in ascending order: those that can have a matching record, or the one of them that the program has chosen.
pub(super) fn shards_to_read(params: &SubscribeParams) -> Result<BTreeSet<u32>, SubscribeError> {
    let layout = &params.layout;
    let mut needed = BTreeSet::new();
    match shards_of_keys(params) {
        Some(shards) => {
            for shard in shards {
                needed.insert(shard.0);
                needed.extend(layout.growths.ancestors(shard).map(|parent| parent.shard.0));
            }
        }
        None => needed.extend(0..layout.shards()),
    }
    match params.only_shard {
        None => Ok(needed),
        Some(shard) if needed.contains(&shard) => Ok([shard].into()),
        Some(shard) => Err(SubscribeError::KeysInOtherShards { shard }),
    }
}
