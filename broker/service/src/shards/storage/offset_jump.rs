//! Makes offsets jump when a broker starts from a volume snapshot. Clients may have seen offsets that were assigned after that snapshot,
//! and those must never be given to other records.
//!
//! A durable shard continues in a later *offset epoch*, a range of 10^15 offsets. The catalogue has the number of that epoch in the field
//! `losses`. Only Raft may change the log of a quorum shard, so its replica gets a *jump target*, which it skips to when it leads.
//!
//! A start takes three steps before it opens any log:
//!
//! 1. [`Storage::begin_offset_jump`] saves the epochs that the shards have in the volume snapshot.
//! 2. [`Storage::count_offset_jumps`] raises the epochs in the catalogue, counting from the saved ones.
//! 3. [`Storage::finish_offset_jump`] moves the logs to those epochs, and saves the jump targets.
//!
//! The first step makes the others idempotent. A jump that is repeated after a crash must not be longer, or it could overlap the jump of a
//! later start from the same volume snapshot.

use std::{collections::BTreeMap, io, sync::Arc};

use felix_catalogue::{Catalogue, ShardRef};
use felix_log::{ShardKey, losses_before};
use felix_replication::floor_after_jumps;
use felix_wire::{Offset, ShardId};
use tokio::task::spawn_blocking;

use super::{Storage, parse};
use crate::base::data_dir::offset_jumps::OffsetJumps;

impl Storage {
    /// Saves the offset epoch that each shard has in the volume snapshot, if an offset jump is pending and that is not done yet.
    pub(crate) async fn begin_offset_jump(self: &Arc<Self>, catalogue: Arc<Catalogue>) -> io::Result<()> {
        let this = Arc::clone(self);
        let mut jumps = OffsetJumps::clone(&self.offset_jumps.load());
        if jumps.pending() == 0 || !jumps.snapshot_epochs.is_empty() {
            return Ok(());
        }
        spawn_blocking(move || {
            for (at, shard) in catalogue.stored_shards() {
                let key = key_of(&at)?;
                let is_replicated = shard.replicas.is_some();
                // At a start the catalogue may lack its last change, so the end of the log is consulted too.
                let epoch = match this.open()?.known_end(key)? {
                    Some(end) if !is_replicated => shard.losses.max(losses_before(end)),
                    Some(_) | None => shard.losses,
                };
                jumps.snapshot_epochs.insert(key.to_string(), epoch);
            }
            this.store_offset_jumps(jumps)
        })
        .await?
    }

    /// Raises the offset epochs of a broker's shards in the catalogue `next`, by one for each pending jump.
    pub(crate) fn count_offset_jumps(&self, next: &mut Catalogue, broker: u64) {
        let jumps = self.offset_jumps.load();
        next.record_offset_jumps(broker, jumps.pending(), |at| {
            let folder = key_of(at).ok()?.to_string();
            jumps.snapshot_epochs.get(&folder).copied()
        });
    }

    /// The offset that a replica's log must pass before the replica serves; 0 if it needs no jump.
    pub(crate) fn jump_target(&self, key: ShardKey) -> Offset {
        let jumps = self.offset_jumps.load();
        let target = jumps.jump_targets.get(&key.to_string()).copied();
        Offset(target.unwrap_or(0))
    }

    /// Carries out the pending offset jumps of a broker's shards. `folders_version` is the last version of the catalogue for which the
    /// broker has created the shards' folders. Shards that were placed later have no log yet.
    pub(crate) async fn finish_offset_jump(
        self: &Arc<Self>,
        catalogue: &Arc<Catalogue>,
        broker: u64,
        folders_version: u64,
    ) -> io::Result<()> {
        if self.offset_jumps.load().pending() == 0 {
            return Ok(());
        }
        let this = Arc::clone(self);
        let catalogue = Arc::clone(catalogue);
        spawn_blocking(move || this.jump_offsets(&catalogue, broker, folders_version)).await?
    }

    fn jump_offsets(&self, catalogue: &Catalogue, broker: u64, folders_version: u64) -> io::Result<()> {
        let jumps = self.offset_jumps.load_full();
        let mut jump_targets = BTreeMap::new();
        let mut jumped_shards = 0;
        for (at, shard) in catalogue.stored_shards() {
            let has_folder = shard
                .placed_on(broker)
                .is_some_and(|version| version <= folders_version);
            if !has_folder {
                continue;
            }
            let key = key_of(&at)?;
            let volume = self.open()?;
            // A missing folder is reported when its log is opened.
            let Some(end) = volume.known_end(key)? else {
                continue;
            };
            if shard.replicas.is_some() {
                let target = floor_after_jumps(end, jumps.pending());
                jump_targets.insert(key.to_string(), target.0);
            } else {
                volume.begin_offset_epoch(key, shard.losses)?;
            }
            jumped_shards += 1;
        }
        self.store_offset_jumps(OffsetJumps {
            requested_restore: jumps.requested_restore,
            completed_restore: jumps.requested_restore,
            jump_targets,
            snapshot_epochs: BTreeMap::new(),
        })?;
        if jumped_shards > 0 {
            tracing::warn!(
                shards = jumped_shards,
                restore = jumps.requested_restore,
                "the volume comes from a volume snapshot; offsets jump, and subscribers get a gap"
            );
        }
        Ok(())
    }

    fn store_offset_jumps(&self, jumps: OffsetJumps) -> io::Result<()> {
        jumps.write(&self.data_dir)?;
        self.offset_jumps.store(Arc::new(jumps));
        Ok(())
    }
}

fn key_of(at: &ShardRef) -> io::Result<ShardKey> {
    Ok(ShardKey {
        incarnation: parse(&at.incarnation)?,
        shard: ShardId(at.shard),
    })
}
