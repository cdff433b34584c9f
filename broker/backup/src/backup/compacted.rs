//! Backs up one shard of a compacted stream: as a full copy, to which later runs add every record that has come since.

use std::ops::Range;

use bytes::Bytes;

use super::shard::{Copied, Reads, ShardCopy};
use crate::{
    Error,
    format::{
        manifest::{FullCopy, Shard},
        object::{Filling, Object},
    },
    plan::{coverage, full_copy},
};

impl ShardCopy<'_> {
    /// `previous` is the shard in the last manifest.
    pub(super) async fn run_compacted(&self, previous: Option<&Shard>) -> Result<Copied, Error> {
        let id = FullCopy::id_at(self.entry.time);
        if let Some(previous) = previous {
            self.check_continues(previous).await?;
            if !full_copy::is_due(previous, id)
                && let Some(copied) = self.extend(previous).await?
            {
                return Ok(copied);
            }
        }
        let folder = self.entry.folder_of(self.number, Some(id));
        let copied = self.copy_all(id, &folder, previous).await;
        if copied.is_err() {
            // No other run continues an unfinished copy. If its deletion fails too, pruning removes it.
            self.store.clear(&folder).await.ok();
        }
        copied
    }

    /// `None` if the shard no longer has every record that the copy lacks.
    async fn extend(&self, previous: &Shard) -> Result<Option<Copied>, Error> {
        let end = self.entry.shards[self.number].end;
        let folder = self
            .entry
            .folder_of(self.number, previous.full_copy.map(|copy| copy.id));
        let objects = self.stored(&folder, Some(previous)).await?;
        let ranges = coverage::lacking(&objects, 0..end);
        if ranges.iter().any(|offsets| offsets.start < previous.horizon()) {
            return Ok(None);
        }
        let mut copied = Copied::of(Shard {
            bytes: previous.bytes,
            last_batch: previous.last_batch,
            full_copy: previous.full_copy,
            ..self.entry.shards[self.number]
        });
        let reads = Reads {
            folder: &folder,
            ranges,
            is_full_copy: false,
        };
        self.copy(reads, objects, &mut copied).await?;
        Ok(copied.missed.is_none().then_some(copied))
    }

    async fn copy_all(&self, id: u64, folder: &str, previous: Option<&Shard>) -> Result<Copied, Error> {
        let shard = Shard {
            full_copy: Some(FullCopy {
                id,
                ..FullCopy::default()
            }),
            ..self.entry.shards[self.number]
        };
        let mut copied = Copied::of(shard);
        let reads = Reads {
            folder,
            ranges: Vec::from_iter(Some(0..shard.end)),
            is_full_copy: true,
        };
        self.copy(reads, Vec::new(), &mut copied).await?;
        if copied.missed.is_some() {
            return Err(Error::Transient(format!(
                "a deletion of shard {} has expired while the shard was copied; the next run starts over. If this repeats, raise deletionRetention",
                self.number
            )));
        }
        if let Some(previous) = previous {
            self.take_over(previous, folder, &mut copied).await?;
        }
        if let Some(copy) = &mut copied.shard.full_copy {
            copy.bytes = copied.shard.bytes;
        }
        Ok(copied)
    }

    /// Fills the gaps of a new copy in `folder` with the records of the `previous` one. The shard has lost those records through
    /// damage or a lost volume, and not through compaction. Records at other offsets stay out, because their keys may have been
    /// deleted.
    async fn take_over(&self, previous: &Shard, folder: &str, copied: &mut Copied) -> Result<(), Error> {
        if copied.lost.is_empty() {
            return Ok(());
        }
        let id = previous.full_copy.map(|copy| copy.id);
        let former = self.entry.folder_of(self.number, id);
        let objects = self.store.objects(&former).await?;
        let mut taken_bytes = 0;
        for lost in &copied.lost {
            for (offsets, object) in coverage::cover(&objects, lost.start..lost.end.min(previous.end)) {
                if let Some(object) = object.filter(|object| !object.is_gap)
                    && let Some((part, bytes)) = self.part_of(&former, object, offsets).await?
                {
                    self.store.put(folder, &part.name(), bytes).await?;
                    taken_bytes += part.bytes;
                }
            }
        }
        let shard = &mut copied.shard;
        if taken_bytes > 0
            && let Some(copy) = &mut shard.full_copy
        {
            copy.has_lost_records = true;
            copy.horizon = copy.horizon.max(previous.horizon());
            shard.bytes += taken_bytes;
            shard.last_batch = shard.last_batch.max(previous.last_batch);
        }
        Ok(())
    }

    /// An object with the records that `object` has at these offsets. `None` if it has been removed.
    async fn part_of(
        &self,
        folder: &str,
        object: &Object,
        offsets: Range<u64>,
    ) -> Result<Option<(Object, Bytes)>, Error> {
        let Some(bytes) = self.store.get(folder, &object.name()).await? else {
            return Ok(None);
        };
        let batches = object.decode(&self.entry.incarnation, self.number, bytes);
        let batches =
            batches.ok_or_else(|| Error::Damaged(format!("{folder}/{} is damaged", object.name())))?;
        let mut filling = Filling::new(offsets.start);
        for batch in &batches {
            filling.push_below(batch, offsets.end)?;
        }
        Ok(filling.seal(offsets.end))
    }
}
