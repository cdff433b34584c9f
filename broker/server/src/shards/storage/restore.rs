//! Makes the offsets of a restored volume leap, so that none of those that were given out after the backup is used again.
//!
//! At a start the catalogue first counts a loss for each shard. Then [`Storage::finish_restore`] runs, and only then are logs opened.
//! After a crash in between, all of that is repeated, which only makes the leap longer.

use std::{collections::BTreeMap, io, sync::Arc};

use felix_log::ShardKey;
use felix_quorum::floor_after_restores;
use felix_store::Catalogue;
use felix_wire::{Offset, ShardId};
use tokio::task::spawn_blocking;

use super::{Storage, parse};
use crate::process::data_dir::restores::Restores;

impl Storage {
    /// The number of restores for which offsets have yet to leap.
    pub(crate) fn pending_restores(&self) -> u32 {
        self.restores.load().pending()
    }

    /// The offset that a replica's log must pass before the replica serves.
    pub(crate) fn floor(&self, key: ShardKey) -> Offset {
        let floor = self.restores.load().floors.get(&key.to_string()).copied();
        Offset(floor.unwrap_or(0))
    }

    /// Stores the leaps of a broker's shards, if any are pending. Shards placed after the version `prepared` have no folders yet.
    pub(crate) async fn finish_restore(
        self: &Arc<Self>,
        catalogue: &Arc<Catalogue>,
        broker: u64,
        prepared: u64,
    ) -> io::Result<()> {
        if self.pending_restores() == 0 {
            return Ok(());
        }
        let (this, catalogue) = (Arc::clone(self), Arc::clone(catalogue));
        spawn_blocking(move || this.leap(&catalogue, broker, prepared)).await?
    }

    fn leap(&self, catalogue: &Catalogue, broker: u64, prepared: u64) -> io::Result<()> {
        let (before, mut floors, mut shards) = (self.restores.load_full(), BTreeMap::new(), 0);
        for (at, shard) in catalogue.stored_shards() {
            if shard.placed_on(broker).is_none_or(|placed| placed > prepared) {
                continue;
            }
            let key = ShardKey {
                incarnation: parse(&at.incarnation)?,
                shard: ShardId(at.shard),
            };
            let volume = self.open()?;
            // A missing folder is reported when its log is opened.
            let Some(end) = volume.known_end(key)? else {
                continue;
            };
            if shard.copies.is_some() {
                floors.insert(key.to_string(), floor_after_restores(end, before.pending()).0);
            } else {
                volume.begin_life(key, shard.losses)?;
            }
            shards += 1;
        }
        let after = Restores {
            asked: before.asked,
            done: before.asked,
            floors,
        };
        after.write(&self.data_dir)?;
        self.restores.store(Arc::new(after));
        if shards > 0 {
            tracing::warn!(
                shards,
                restore = before.asked,
                "the volume was restored from a backup; offsets leap, and subscribers get a gap"
            );
        }
        Ok(())
    }
}
