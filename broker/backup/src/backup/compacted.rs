//! Backs up one shard of a compacted stream: as a full copy, to which later runs add every record that has come since.

use super::shard::{Copied, Reads, ShardCopy};
use crate::{
    Error,
    format::manifest::{FullCopy, Shard},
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
        let copied = self.copy_all(id, &folder).await;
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
            shard: Shard { end, ..*previous },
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

    async fn copy_all(&self, id: u64, folder: &str) -> Result<Copied, Error> {
        let shard = Shard {
            full_copy: Some(FullCopy {
                id,
                ..FullCopy::default()
            }),
            ..self.entry.shards[self.number]
        };
        let mut copied = Copied { shard, missed: None };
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
        let bytes = copied.shard.bytes;
        copied.shard.full_copy = copied.shard.full_copy.map(|copy| FullCopy { bytes, ..copy });
        Ok(copied)
    }
}
