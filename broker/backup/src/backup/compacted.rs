//! Backs up one shard of a compacted stream: as a full copy, to which later runs add every record that has come since.

use super::shard::{Copied, Reads, ShardCopy};
use crate::{
    Error,
    format::{
        manifest::{FullCopy, Shard},
        object::Object,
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
            // No other run goes on with it. If this fails too, pruning removes it.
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
        let mut copied = Copied {
            shard: Shard {
                bytes: previous.bytes,
                last_batch: previous.last_batch,
                full_copy: previous.full_copy,
                ..self.entry.shards[self.number]
            },
            missed: None,
        };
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
        let mut copied = Copied { shard, missed: None };
        // Compaction has removed none of the records that were lost with a volume, so each copy takes them over.
        let lost = shard.loss.zip(previous);
        let objects = match lost {
            Some((loss, previous)) => self.take_over(previous, loss.end, folder).await?,
            None => Vec::new(),
        };
        let reads = Reads {
            folder,
            ranges: Vec::from_iter(Some(lost.map_or(0, |(loss, _)| loss.end)..shard.end)),
            is_full_copy: true,
        };
        self.copy(reads, objects, &mut copied).await?;
        if copied.missed.is_some() {
            return Err(Error::Transient(format!(
                "a deletion of shard {} has expired while the shard was copied; the next run starts over. If this repeats, raise deletionRetention",
                self.number
            )));
        }
        if let Some(copy) = &mut copied.shard.full_copy {
            copy.bytes = copied.shard.bytes;
            copy.horizon = copy
                .horizon
                .max(lost.map_or(0, |(_, previous)| previous.horizon()));
        }
        Ok(copied)
    }

    /// Copies the objects of `previous` for the offsets below `end` into `folder`, and returns them.
    async fn take_over(&self, previous: &Shard, end: u64, folder: &str) -> Result<Vec<Object>, Error> {
        let id = previous.full_copy.map(|copy| copy.id);
        let former = self.entry.folder_of(self.number, id);
        let objects = self.store.objects(&former).await?;
        let mut taken = Vec::new();
        for object in coverage::cover(&objects, 0..end)
            .into_iter()
            .filter_map(|(_, object)| object)
        {
            if let Some(bytes) = self.store.get(&former, &object.name()).await? {
                self.store.put(folder, &object.name(), bytes).await?;
                taken.push(object.clone());
            }
        }
        Ok(taken)
    }
}
