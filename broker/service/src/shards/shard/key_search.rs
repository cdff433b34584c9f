//! What a search for a key needs of a shard.

use std::sync::Arc;

use felix_core::{Shard, Snapshot};
use felix_wire::{Batch, Offset};

use super::{Ended, ShardHandle};
use crate::shards::key_searches::{KeySearches, ShardSpans};

/// The offsets that a shard has at one moment.
pub(crate) struct ShardOffsets {
    /// Its records below this offset are removed.
    pub(crate) first: Offset,
    pub(crate) stable: Offset,
    pub(crate) tail: Offset,
    pub(crate) snapshot: Option<Arc<Snapshot>>,
}

impl ShardOffsets {
    /// The snapshot stands for the log below this offset.
    pub(crate) fn horizon(&self) -> Offset {
        self.snapshot
            .as_ref()
            .map_or(Offset::ZERO, |snapshot| snapshot.horizon())
    }
}

impl ShardHandle {
    /// Fails once this broker no longer serves the shard.
    pub(crate) fn offsets(&self) -> Result<ShardOffsets, Ended> {
        let first_in_log = self.disk_log().map(|log| log.first_offset());
        let locked = self.lock_served()?;
        let core = locked.core();
        let first = match first_in_log {
            // Its snapshot replaces what retention has removed.
            Some(_) if self.is_compacted() => Offset::ZERO,
            Some(first) => first.max(core.deleted().below),
            None => core
                .oldest_in_ring()
                .map_or_else(|| core.tail(), Batch::base_offset),
        };
        Ok(ShardOffsets {
            first,
            stable: core.stable_offset(),
            tail: core.tail(),
            snapshot: core.snapshot().cloned(),
        })
    }

    /// Whether retention or a deletion has removed records from `from` on. `first` is that of its [offsets](Self::offsets).
    pub(crate) fn lacks_records(&self, from: Offset, first: Offset) -> bool {
        from < first && from < self.start_of_control_before(first)
    }

    /// Waits until `is_reached` holds for the core. It is checked after each sync.
    pub(crate) async fn until_synced(&self, is_reached: impl Fn(&Shard) -> bool) -> Result<(), Ended> {
        loop {
            let synced = self.readers().notified();
            if is_reached(self.lock_served()?.core()) {
                return Ok(());
            }
            synced.await;
        }
    }

    /// What searches have read of the shard in this term.
    pub(crate) fn key_spans(&self, searches: &KeySearches) -> &ShardSpans {
        self.key_spans.get_or_init(|| searches.add_shard())
    }
}
