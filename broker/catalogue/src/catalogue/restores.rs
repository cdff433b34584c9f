//! Streams that are being restored from a backup. They are placed like others, but are not among the [`Catalogue::streams`] until all
//! their logs are uploaded. So nothing serves, moves or counts them before.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Catalogue, ChangeError, Growth, PutStream, ShardRef, StreamEntry, is_default, teams::prefix_of};
use crate::SpecError;

/// A stream whose logs are being uploaded, each to the broker in [`super::ShardEntry::broker`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Restore {
    /// The entry that the stream will have.
    pub stream: StreamEntry,
    /// The shards whose logs are complete and synced.
    pub uploaded: BTreeSet<u32>,
}

/// What the catalogue keeps about the restore of one shard. With it, the restore does not count as a loss.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RestoredShard {
    /// When its upload was complete, in milliseconds since 1970.
    pub at_ms: u64,
    /// The offsets below this one come from the backup, or were skipped by the restore.
    pub end: u64,
    /// The offset at which the restore's offset jump begins. The log no longer shows it once the batches before it are removed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub jump_from: u64,
    /// The offsets at which the last jumps within the backup begin, in rising order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_jumps_from: Vec<u64>,
    /// The [`super::ShardEntry::losses`] with which the shard has begun.
    pub losses: u32,
    /// In a compacted shard, the backup may lack deletions below this offset, because they had expired.
    #[serde(default, skip_serializing_if = "is_default")]
    pub expired_below: u64,
}

impl StreamEntry {
    /// When the stream was restored from a backup, in milliseconds since 1970.
    pub fn restored_at_ms(&self) -> Option<u64> {
        let restored = self.shards.iter().filter_map(|shard| shard.restored.as_ref());
        restored.map(|restored| restored.at_ms).max()
    }

    /// A restored log may end before its cut, which readers might then never reach. And the backup of a growing stream lacks cuts. In
    /// both cases, the shard's restored records are all that it has of the moved keys.
    fn fit_cuts_to_logs(&mut self) {
        for growth in &mut self.growths {
            for (cut, shard) in growth.cuts.iter_mut().zip(&self.shards) {
                if let Some(restored) = &shard.restored {
                    *cut = Some(restored.jump_from.min(cut.unwrap_or(u64::MAX)));
                }
            }
        }
    }
}

/// A request to begin a restore.
#[derive(Clone, Debug)]
pub struct BeginRestore<'a> {
    /// The stream. It gets no owner, so that a FelixStream or a person can adopt it.
    pub put: PutStream<'a>,
    /// The [`StreamEntry::default_retention_bytes`] that the stream had. This cluster's default could delete restored records.
    pub default_retention_bytes: Option<u64>,
    /// For each shard, the number of the offset epoch in which its backup ends.
    pub epochs: &'a [u32],
    /// The [`StreamEntry::growths`] that the stream had.
    pub growths: &'a [Growth],
}

/// Why a step of a restore is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreRefusal {
    /// The stream exists, and a restore never overwrites a stream.
    #[error("a stream of this name exists; restore under another name, or delete that stream first")]
    Exists,
    /// The name is taken by a restore.
    #[error("the stream is being restored; wait for that, or cancel it with `felix streams delete`")]
    InProgress,
    /// The catalogue lacks this restore.
    #[error(
        "the restore was cancelled, another one has taken over, or the volume of one of its brokers was given up; begin it again unless another one runs"
    )]
    Ended,
    /// The log of this shard is missing.
    #[error("shard {0} is not uploaded, or its broker was removed; begin the restore again")]
    Incomplete(u32),
}

impl Catalogue {
    /// The streams that are being restored, by name.
    pub fn restores(&self) -> &BTreeMap<String, Restore> {
        &self.restores
    }

    /// The restore of a stream, if it has this incarnation.
    ///
    /// # Errors
    /// [`RestoreRefusal::Ended`].
    pub fn restore(&self, name: &str, incarnation: &str) -> Result<&Restore, ChangeError> {
        let found = self.restores.get(name);
        let found = found.filter(|restore| restore.stream.incarnation == incarnation);
        Ok(found.ok_or(RestoreRefusal::Ended)?)
    }

    /// The broker that takes the upload of a shard; `None` if the stream has no such shard.
    ///
    /// # Errors
    /// The restore has ended, or it cannot be finished, because the stored document has lost one of its brokers.
    pub fn upload_target(&self, at: &ShardRef) -> Result<Option<u64>, ChangeError> {
        let shards = &self.restore(&at.stream, &at.incarnation)?.stream.shards;
        for (number, shard) in (0..).zip(shards) {
            if !shard.holders().all(|broker| self.has_broker(broker)) {
                return Err(RestoreRefusal::Incomplete(number).into());
            }
        }
        Ok(shards.get(at.shard as usize).map(|shard| shard.broker))
    }

    /// The names of the streams that are being restored, and have a shard or a replica on this broker.
    pub(super) fn restores_on(&self, broker: u64) -> impl Iterator<Item = &str> {
        let held = self.restores.iter().filter(move |(_, restore)| {
            let mut shards = restore.stream.shards.iter();
            shards.any(|shard| shard.is_held_by(broker))
        });
        held.map(|(name, _)| name.as_str())
    }

    /// Places a stream for its restore. It cancels an earlier restore of that name, whose program may have been killed.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn begin_restore(
        &mut self,
        mut begin: BeginRestore<'_>,
        unreachable: &[u64],
    ) -> Result<(), ChangeError> {
        let name = begin.put.name;
        // A copy outside its team's prefix belongs to the cluster's owner.
        begin.put.spec.team.take_if(|team| prefix_of(name) != Some(team));
        let spec = begin.put.spec.clone();
        let invalid = |field, message: &str| Err(SpecError::new(field, message).into());
        if self.streams.contains_key(name) {
            return Err(RestoreRefusal::Exists.into());
        } else if !spec.class.has_logs() {
            return invalid("spec.class", "must be durable or quorum");
        } else if begin.epochs.len() != usize::from(spec.shards) {
            return invalid("ends", "must have one offset for each shard");
        }
        let mut next = self.clone();
        next.cancel_restore(name);
        next.write_stream(begin.put, unreachable)?;
        let mut stream = next.streams.remove(name).ok_or(ChangeError::NotFound)?;
        stream.owner = None;
        stream.default_retention_bytes = begin.default_retention_bytes;
        stream.set_spec(spec);
        stream.spec.check()?;
        next.give_default_max_bytes(&mut stream, None)?;
        // A restore prefers volumes with room, but neither they nor a budget may prevent it.
        next.find_room(&mut stream, None, unreachable).ok();
        stream.set_restored_growths(begin.growths.to_vec())?;
        for (shard, epoch) in stream.shards.iter_mut().zip(begin.epochs) {
            if let Some(replicas) = &shard.replicas {
                // The upload needs a broker that runs.
                let runs = |broker: &u64| {
                    !unreachable.contains(broker)
                        && self.members().get(broker).is_some_and(|member| !member.silent)
                };
                shard.broker = [shard.broker]
                    .into_iter()
                    .chain(replicas.brokers())
                    .find(runs)
                    .unwrap_or(shard.broker);
            } else {
                // The shard continues in the epoch after that of its backup. `placed` is 0, so that the broker creates no empty
                // folder, which would hide the loss of the uploaded log.
                shard.losses = epoch.saturating_add(1);
                shard.placed = 0;
            }
        }
        let uploaded = BTreeSet::new();
        next.restores
            .insert(name.to_owned(), Restore { stream, uploaded });
        *self = next;
        Ok(())
    }

    /// Records that the upload of a shard begins, or that it is complete. The version always rises, so that a delayed change
    /// cannot mark a log as complete while it is being uploaded again.
    ///
    /// # Errors
    /// [`RestoreRefusal::Ended`].
    pub fn record_upload(&mut self, at: &ShardRef, is_complete: bool) -> Result<(), ChangeError> {
        self.restore(&at.stream, &at.incarnation)?;
        if let Some(restore) = self.restores.get_mut(&at.stream) {
            if is_complete {
                restore.uploaded.insert(at.shard);
            } else {
                restore.uploaded.remove(&at.shard);
            }
        }
        self.version += 1;
        Ok(())
    }

    /// Records that the upload of a shard is complete.
    ///
    /// # Errors
    /// [`RestoreRefusal::Ended`].
    pub fn complete_upload(&mut self, at: &ShardRef, restored: RestoredShard) -> Result<(), ChangeError> {
        self.record_upload(at, true)?;
        if let Some(restore) = self.restores.get_mut(&at.stream)
            && let Some(shard) = restore.stream.shards.get_mut(at.shard as usize)
        {
            shard.restored = Some(restored);
        }
        Ok(())
    }

    /// Makes a restored stream one of the streams. A quorum shard bootstraps its group from the uploaded log. A repeat changes nothing.
    ///
    /// # Errors
    /// See [`RestoreRefusal`]; the document is then unchanged.
    pub fn finish_restore(&mut self, name: &str, incarnation: &str) -> Result<(), ChangeError> {
        if self
            .streams
            .get(name)
            .is_some_and(|entry| entry.incarnation == incarnation)
        {
            return Ok(());
        }
        let Restore { mut stream, uploaded } = self.restore(name, incarnation)?.clone();
        for (number, shard) in (0..).zip(&stream.shards) {
            if !uploaded.contains(&number) || !shard.holders().all(|broker| self.has_broker(broker)) {
                return Err(RestoreRefusal::Incomplete(number).into());
            }
        }
        stream.fit_cuts_to_logs();
        self.restores.remove(name);
        self.streams.insert(name.to_owned(), stream.clone());
        self.version += 1;
        for (number, shard) in (0..).zip(&stream.shards) {
            if shard.replicas.is_some() {
                self.reseed(&ShardRef::new(name, &stream, number), Some(shard.broker));
            }
        }
        Ok(())
    }

    /// Ends a restore, and has its logs removed. Returns whether there was one.
    pub fn cancel_restore(&mut self, name: &str) -> bool {
        let Some(Restore { stream, .. }) = self.restores.remove(name) else {
            return false;
        };
        for shard in &stream.shards {
            if self.has_broker(shard.broker) {
                self.deleted_mut(shard.broker).insert(stream.incarnation.clone());
            }
        }
        self.version += 1;
        true
    }

    /// The entry of a stream, also while it is being restored.
    pub fn stream_or_restore(&self, name: &str) -> Option<&StreamEntry> {
        let restored = || self.restores.get(name).map(|restore| &restore.stream);
        self.streams.get(name).or_else(restored)
    }

    pub(super) fn has_broker(&self, broker: u64) -> bool {
        self.cluster.is_none() || self.members().contains_key(&broker)
    }
}

#[cfg(test)]
mod tests;
